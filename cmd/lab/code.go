package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
	"strings"
)

// A messageCode is the code that belongs to a type of message, say T.
type messageCode struct {
	Rule     string    // the comment at T
	Senders  []excerpt // the functions that create a T[E]{...}
	Receiver []excerpt // the function that has a case T[E]
}

// An excerpt is a function or, if that has a type switch, one of its cases.
type excerpt struct {
	Name, Comment, Code string
	First, Line         int  // of the code, and of the T[E]
	Argument            bool // the T[E]{...} is passed to a function that sends it at once
}

// streamCode returns the code in stream.go that belongs to each type of message.
func streamCode() (map[string]*messageCode, error) {
	path, err := streamFile()
	if err != nil {
		return nil, err
	}
	return readCode(path)
}

// readCode returns the code that belongs to each type of message, by the type's name.
func readCode(path string) (map[string]*messageCode, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	code := map[string]*messageCode{}
	ast.Inspect(file, func(n ast.Node) bool {
		if t, ok := n.(*ast.TypeSpec); ok && t.TypeParams != nil {
			code[t.Name.Name] = &messageCode{Rule: t.Doc.Text()}
		}
		return true
	})
	// excerptAt returns the code around a T[E].
	excerptAt := func(f *ast.FuncDecl, t ast.Expr, parents []ast.Node) excerpt {
		var part ast.Node = f
		for i, n := range parents {
			if c, ok := n.(*ast.CaseClause); ok {
				if _, ok := parents[i-2].(*ast.TypeSwitchStmt); ok { // parents[i-1] is its body
					part = c
				}
			}
		}
		first, last := files.Position(part.Pos()).Line, files.Position(part.End()).Line
		lines := strings.Split(string(source), "\n")[first-1 : last]
		indent := lines[0][:len(lines[0])-len(strings.TrimLeft(lines[0], "\t"))]
		for i := range lines {
			lines[i] = strings.TrimPrefix(lines[i], indent)
		}
		_, isArgument := parents[len(parents)-1].(*ast.CallExpr)
		return excerpt{f.Name.Name, f.Doc.Text(), strings.Join(lines, "\n"), first, files.Position(t.Pos()).Line, isArgument}
	}
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Name.Name == "registerStream" { // which only shows gob the types
			continue
		}
		ast.PreorderStack(f, nil, func(n ast.Node, parents []ast.Node) bool {
			switch n := n.(type) {
			case *ast.CompositeLit:
				if c := code[genericName(n.Type)]; c != nil {
					c.Senders = append(c.Senders, excerptAt(f, n.Type, parents))
				}
			case *ast.CaseClause:
				for _, t := range n.List {
					if c := code[genericName(t)]; c != nil {
						c.Receiver = append(c.Receiver, excerptAt(f, t, append(slices.Clone(parents), n)))
					}
				}
			}
			return true
		})
	}
	return code, nil
}

// genericName returns the T of a T[E], or "".
func genericName(t ast.Expr) string {
	if index, ok := t.(*ast.IndexExpr); ok {
		if name, ok := index.X.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}
