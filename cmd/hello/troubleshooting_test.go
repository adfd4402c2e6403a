package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strings"
	"testing"

	"casty/cmd/simtest"
)

const troubleshooting = "cmd/TROUBLESHOOTING.md"

func TestTroubleshootingLinks(t *testing.T) { wantLinks(t, troubleshooting) }

// What the page puts in quotation marks, outside code, is a text from the package's errors or log.
func TestTroubleshootingQuotes(t *testing.T) {
	inSource := map[string]string{ // the package fills in "seed" or "node"
		"a seed does not answer": " does not answer",
		"a node does not answer": " does not answer",
	}
	page := regexp.MustCompile("`[^`]*`").ReplaceAllString(prose(t, troubleshooting), "")
	quotes := regexp.MustCompile(`"([^"]*)"`).FindAllStringSubmatch(page, -1)
	if len(quotes) == 0 {
		t.Error("the page quotes nothing")
	}
	literals := stringLiterals(t)
	for _, quote := range quotes {
		text := strings.Join(strings.Fields(quote[1]), " ") // it may span two lines
		if text == "name not registered for interface" {
			continue // gob says this
		}
		if !strings.Contains(literals, cmp.Or(inSource[text], text)) {
			t.Errorf("the package does not say %q", text)
		}
	}
}

// stringLiterals returns the strings in the package's code, one on each line. A text in a comment does not count.
func stringLiterals(t *testing.T) string {
	var literals []string
	for _, name := range packageFiles {
		file, err := parser.ParseFile(token.NewFileSet(), name, read(t, name), 0)
		simtest.NoError(t, err)
		for node := range ast.Preorder(file) {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				literals = append(literals, literal.Value)
			}
		}
	}
	return strings.Join(literals, "\n")
}

// The test and the subtest that the page runs in a debugger exist.
func TestTroubleshootingDebugger(t *testing.T) {
	_, name, _ := strings.Cut(read(t, troubleshooting), "`dlv test -- -test.run ")
	name, _, _ = strings.Cut(name, "`")
	test, subtest, _ := strings.Cut(name, "/")
	if !strings.Contains(read(t, "casty_test.go"), "\nfunc "+test+"(t *testing.T)") {
		t.Errorf("casty_test.go has no test %q", test)
	}
	if !strings.Contains(read(t, "cmd/simtest/world.go"), `t.Run("`+strings.ReplaceAll(subtest, "_", " ")+`"`) {
		t.Errorf("cmd/simtest/world.go runs no subtest %q", subtest)
	}
}
