package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// A tenant's regular expression can need gigabytes, so only package regex, which measures it first, may parse
// or compile one. Other packages compile their own expressions in the declaration of a package-level variable.

const regexFolder = "internal/model/regex"

// afterValidation lists the folders that see only the expressions that package translate has accepted.
var afterValidation = []string{"internal/model/budget/", "internal/dataplane/", "internal/model/lb/"}

func checkExpressions(out io.Writer, root string) error {
	files := os.DirFS(root)
	violations := 0
	err := fs.WalkDir(files, "internal", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Dir(name) == regexFolder || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}

		found, err := findUnmeasuredExpressions(name, string(text))
		for _, position := range found {
			fmt.Fprintf(out, "%s: the expression is not measured; use regex.Set, or a package-level variable\n", position)
		}
		violations += len(found)
		return err
	})
	if err == nil && violations > 0 {
		err = fmt.Errorf("found %d unmeasured regular expressions; see hack/lint/expressions.go", violations)
	}
	return err
}

// findUnmeasuredExpressions checks one Go file. name is relative to the repository.
func findUnmeasuredExpressions(name, text string) (found []token.Position, err error) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	forbidden := forbiddenFunctions(name, file)
	ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok || isCalledAtStartup(selector, parents) {
			return true
		}
		pkg, ok := selector.X.(*ast.Ident)
		if selector.Sel.Name == "Simplify" || (ok && slices.Contains(forbidden[pkg.Name], selector.Sel.Name)) {
			found = append(found, set.Position(n.Pos()))
		}
		return true
	})
	return found, nil
}

// forbiddenFunctions is keyed by the name that a package has in file.
func forbiddenFunctions(name string, file *ast.File) map[string][]string {
	byPath := map[string][]string{
		"regexp":        {"Compile", "CompilePOSIX", "MustCompile", "MustCompilePOSIX", "Match", "MatchReader", "MatchString"},
		"regexp/syntax": {"Compile", "Parse"},
	}
	if !slices.ContainsFunc(afterValidation, func(folder string) bool { return strings.HasPrefix(name, folder) }) {
		byPath["fairlead.dev/fairlead/"+regexFolder] = []string{"CompileAccepted", "ParseAccepted"}
	}

	byName := map[string][]string{}
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		local := path.Base(imported)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		byName[local] = byPath[imported]
	}
	return byName
}

// isCalledAtStartup reports whether function is called outside the body of any function.
func isCalledAtStartup(function ast.Expr, parents []ast.Node) bool {
	for _, parent := range parents {
		if _, isBody := parent.(*ast.BlockStmt); isBody {
			return false
		}
	}
	call, ok := parents[len(parents)-1].(*ast.CallExpr)
	return ok && call.Fun == function
}
