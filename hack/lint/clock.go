package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Wall clocks can jump, and they differ between machines. Code that makes decisions must therefore
// measure durations with time.Time, which is monotonic, and must not compare timestamps in API
// objects with the local clock.

// exempt lists the folders that may use the wall clock, because they only display times. To exempt
// a single line, end it with "//wallclock:" and a reason.
var exempt = []string{"internal/cli"}

// timestampFields are API fields that are set from another machine's clock.
var timestampFields = []string{"RenewTime", "AcquireTime", "CreationTimestamp", "DeletionTimestamp", "LastTransitionTime"}

func checkClock(out io.Writer, root string) error {
	violations := 0
	err := filepath.WalkDir(filepath.Join(root, "internal"), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		switch {
		case d.IsDir() && slices.Contains(exempt, name):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		lines := strings.Split(string(text), "\n")
		found, err := findClockViolations(path, text)
		for _, b := range found {
			if !strings.Contains(lines[b.line-1], "//wallclock:") {
				fmt.Fprintf(out, "%s:%d: %s\n", name, b.line, b.message)
				violations++
			}
		}
		return err
	})
	if err == nil && violations > 0 {
		err = fmt.Errorf("found %d unsafe uses of the wall clock; see hack/lint/clock.go", violations)
	}
	return err
}

type clockViolation struct {
	line int
	// subject names the time.Time method or the timestamp fields involved.
	subject, message string
}

// findClockViolations checks one Go file. text is its source, or nil to read it from path.
func findClockViolations(path string, text any) ([]clockViolation, error) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var out []clockViolation
	ast.Inspect(file, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		if subject, message := checkCall(call); subject != "" {
			out = append(out, clockViolation{set.Position(call.Pos()).Line, subject, message})
		}
		return true
	})
	return out, nil
}

// checkCall checks whether a call depends on the wall clock. If so, it returns the offending method
// or fields and an explanation. Otherwise it returns empty strings.
func checkCall(call *ast.CallExpr) (subject, message string) {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	switch name := f.Sel.Name; name {
	case "Unix", "UnixNano", "UnixMicro", "UnixMilli":
		if now, ok := f.X.(*ast.CallExpr); ok && isTime(now.Fun, "Now") {
			return name, "time.Now()." + name + " jumps when the system clock is set; store the time.Time instead"
		}
	case "Since", "Until", "Sub", "Before", "After", "Compare":
		receiverFields := fieldsIn(f.X)
		argFields := map[string]bool{}
		for _, a := range call.Args {
			maps.Copy(argFields, fieldsIn(a))
		}
		if !maps.Equal(receiverFields, argFields) {
			maps.Copy(receiverFields, argFields)
			subject = strings.Join(slices.Sorted(maps.Keys(receiverFields)), ", ")
			return subject, subject + " is compared with a time from a different clock; record the local time at which the field changes instead"
		}
	}
	return "", ""
}

func isTime(e ast.Expr, name string) bool {
	s, ok := e.(*ast.SelectorExpr)
	if !ok || s.Sel.Name != name {
		return false
	}
	x, ok := s.X.(*ast.Ident)
	return ok && x.Name == "time"
}

// fieldsIn returns the timestampFields that an expression reads.
func fieldsIn(e ast.Expr) map[string]bool {
	out := map[string]bool{}
	ast.Inspect(e, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(timestampFields, s.Sel.Name) {
			out[s.Sel.Name] = true
		}
		return true
	})
	return out
}
