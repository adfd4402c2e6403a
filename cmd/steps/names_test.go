package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// namesInPackage returns what the steps can point to in casty: its files, the titles of their sections, and its types,
// functions and methods, the last as Type.method.
func namesInPackage(t *testing.T) map[string]bool {
	names := map[string]bool{}
	titles := regexp.MustCompile(`(?m)^// ---- (.+)$`)
	paths, _ := filepath.Glob("../../*.go")
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		names[filepath.Base(path)] = true
		text := readFile(t, path)
		for _, title := range titles.FindAllStringSubmatch(text, -1) {
			names[title[1]] = true
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.FuncDecl:
				names[receiverPrefix(node)+node.Name.Name] = true
			case *ast.TypeSpec:
				names[node.Name.Name] = true
			}
		}
	}
	return names
}

func receiverPrefix(f *ast.FuncDecl) string {
	if f.Recv != nil {
		for node := range ast.Preorder(f.Recv.List[0].Type) {
			if name, ok := node.(*ast.Ident); ok { // the first name in a type such as *producer[E]
				return name.Name + "."
			}
		}
	}
	return ""
}

func TestNamedFunctionsExist(t *testing.T) {
	names := namesInPackage(t)
	check := func(path, text string, marked *regexp.Regexp) {
		matches := marked.FindAllStringSubmatch(strings.ReplaceAll(text, "\n", " "), -1)
		if len(matches) == 0 {
			t.Errorf("%s names nothing in the package", path)
		}
		for _, match := range matches {
			if !names[match[1]] {
				t.Errorf("%s names %q, which the package does not have", path, match[1])
			}
		}
	}

	inBrackets := regexp.MustCompile(` \[([\w.]+)\]`)
	for _, path := range []string{"step1.go", "step2.go", "step3.go", "step4.go", "step5.go"} {
		text := readFile(t, path)
		if !strings.HasSuffix(text, "].\n") {
			t.Errorf("%s does not end with functions of the package", path)
		}
		check(path, text, inBrackets)
	}

	inQuotes := regexp.MustCompile("[`\"](.+?)[`\"]")
	pointers := regexp.MustCompile(`(?s)\*\*In the package\*\*.*?\n\n`).FindAllString(readFile(t, "README.md"), -1)
	if len(pointers) != 6 {
		t.Errorf("%d answers in README.md point into the package, want 6", len(pointers))
	}
	for _, paragraph := range pointers {
		check("README.md", paragraph, inQuotes)
	}
}
