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

// namesIn returns what the steps can point to in some files of casty: the files, the titles of their sections, and
// their types, functions and methods, the last as Type.method.
func namesIn(t *testing.T, files ...string) map[string]bool {
	names := map[string]bool{}
	titles := regexp.MustCompile(`(?m)^// ---- (.+)$`)
	for _, name := range files {
		names[name] = true
		text := readFile(t, filepath.Join("..", "..", name))
		for _, title := range titles.FindAllStringSubmatch(text, -1) {
			names[title[1]] = true
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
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

func TestStepsPointIntoThePackage(t *testing.T) {
	names := namesIn(t, "casty.go", "stream.go", "remote.go", "receptionist.go", "client.go")
	inBrackets := regexp.MustCompile(` \[([\w.]+)\]`)
	for _, path := range []string{"step1.go", "step2.go", "step3.go", "step4.go", "step5.go", "step6.go"} {
		text := readFile(t, path)
		if !strings.HasSuffix(text, "].\n") {
			t.Errorf("%s does not end with functions of the package", path)
		}
		for _, match := range inBrackets.FindAllStringSubmatch(text, -1) {
			if !names[match[1]] {
				t.Errorf("%s names %q, which the package does not have", path, match[1])
			}
		}
	}
}

// Each answer and each row of the last table names a file, and that file has the sections and functions named with it.
func TestREADMEPointsIntoThePackage(t *testing.T) {
	readme := readFile(t, "README.md")
	places := regexp.MustCompile(`(?s)\*\*In the package\*\*.*?\n\n`).FindAllString(readme, -1)
	if len(places) != 7 {
		t.Errorf("%d answers point into the package, want 7", len(places))
	}
	_, table, _ := strings.Cut(readme, "| section |\n|---|---|---|\n")
	for _, row := range strings.Split(strings.TrimSuffix(table, " |\n"), " |\n") {
		places = append(places, row[strings.LastIndex(row, "|")+1:])
	}
	fileName, inQuotes := regexp.MustCompile(`\w+\.go\b`), regexp.MustCompile("[`\"](.+?)[`\"]")
	for _, place := range places {
		file := fileName.FindString(place)
		if file == "" {
			t.Fatalf("%q names no file", place)
		}
		names := namesIn(t, file)
		for _, match := range inQuotes.FindAllStringSubmatch(strings.ReplaceAll(place, "\n", " "), -1) {
			if !names[match[1]] {
				t.Errorf("README.md names %q, which %s does not have", match[1], file)
			}
		}
	}
}
