package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"sigs.k8s.io/yaml"
)

const tableFile = "test/parts.yaml"

// part is a row of tableFile, which describes its fields.
type part struct {
	Name     string   `json:"name"`
	About    string   `json:"about"`
	Needs    []string `json:"needs"`
	Packages []string `json:"packages"`
	Tests    string   `json:"tests"`
	Function string   `json:"function"`
	Covers   []string `json:"covers"`

	EstimatedMinutes int  `json:"estimatedMinutes"`
	SharesMachine    bool `json:"sharesMachine"`

	// own has the part's tests, and others those that other parts run from the same packages.
	own, others []test
	// frameworks lists the test helpers that its packages import, and the paths that may build its prerequisites.
	frameworks []string
}

// defaultEstimatedMinutes is more than most parts take.
const defaultEstimatedMinutes = 10

// estimate returns the expected duration of a part that has no recorded pass.
func (p *part) estimate() time.Duration {
	return time.Duration(cmp.Or(p.EstimatedMinutes, defaultEstimatedMinutes)) * time.Minute
}

// test is a test or fuzz function.
type test struct {
	name string
	// file is relative to the repository.
	file string
}

// load returns the parts of a tier with their tests.
func load(repository fs.FS, tier string) ([]*part, error) {
	text, err := fs.ReadFile(repository, tableFile)
	if err != nil {
		return nil, err
	}
	var tiers map[string][]*part
	if err := yaml.UnmarshalStrict(text, &tiers); err != nil {
		return nil, fmt.Errorf("parsing %s: %w", tableFile, err)
	}
	parts := tiers[tier]
	if len(parts) == 0 {
		return nil, fmt.Errorf("%s has no tier %q", tableFile, tier)
	}

	partsByDir := map[string][]*part{}
	for _, p := range parts {
		p.frameworks, err = frameworksOf(repository, p.Packages)
		if err != nil {
			return nil, err
		}
		for _, need := range p.Needs {
			p.frameworks = append(p.frameworks, "hack/thirdparty/"+need, "hack/thirdparty/"+need+".sh", "test/framework/"+need)
		}
		for _, dir := range p.Packages {
			partsByDir[dir] = append(partsByDir[dir], p)
		}
	}
	for dir, candidates := range partsByDir {
		tests, err := findTests(repository, dir, tier)
		if err != nil {
			return nil, err
		}
		for _, t := range tests {
			if err := assign(t, candidates); err != nil {
				return nil, err
			}
		}
	}
	return parts, nil
}

// assign gives a test to the part whose pattern matches it, or else to the part without a pattern.
func assign(t test, candidates []*part) error {
	var matching, general []*part
	for _, p := range candidates {
		matches, err := regexp.MatchString(p.Tests, t.name)
		switch {
		case err != nil:
			return fmt.Errorf("part %s: %w", p.Name, err)
		case p.Tests == "":
			general = append(general, p)
		case matches:
			matching = append(matching, p)
		}
	}
	if len(matching) == 0 {
		matching = general
	}
	if len(matching) != 1 {
		return fmt.Errorf("%s in %s is in the parts %q, but must be in exactly one; edit %s", t.name, t.file, namesOf(matching), tableFile)
	}

	for _, p := range candidates {
		if p == matching[0] {
			p.own = append(p.own, t)
		} else {
			p.others = append(p.others, t)
		}
	}
	return nil
}

var testName = regexp.MustCompile(`^(Test|Fuzz)`)

// findTests returns the tests of a tier in a folder.
func findTests(repository fs.FS, dir, tier string) ([]test, error) {
	files, err := fs.Glob(repository, dir+"/*_test.go")
	if err != nil {
		return nil, err
	}

	var tests []test
	for _, file := range files {
		source, err := fs.ReadFile(repository, file)
		if err != nil {
			return nil, err
		}
		if tierOf(string(source)) != tier {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, declaration := range parsed.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if ok && f.Recv == nil && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" {
				tests = append(tests, test{name: f.Name.Name, file: file})
			}
		}
	}
	return tests, nil
}

// tierOf returns "e2e" or "long" if a Go file needs that build tag, and otherwise "". A file that either tag
// enables has helpers for both tiers, and its tests are long ones.
func tierOf(source string) string {
	firstLine, _, _ := strings.Cut(source, "\n")
	expression, err := constraint.Parse(firstLine)
	if err != nil {
		return ""
	}
	for _, tier := range []string{"", "long", "e2e"} {
		if expression.Eval(func(tag string) bool { return tag == tier || tag == "linux" }) {
			return tier
		}
	}
	return ""
}

func namesOf(parts []*part) []string {
	names := []string{}
	for _, p := range parts {
		names = append(names, p.Name)
	}
	return names
}

// selectByName returns the named parts, or all parts if there are no names.
func selectByName(parts []*part, names []string) ([]*part, error) {
	if len(names) == 0 {
		return parts, nil
	}
	known := namesOf(parts)
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown part %s; the parts are: %s", name, strings.Join(known, " "))
		}
	}
	return slices.DeleteFunc(slices.Clone(parts), func(p *part) bool { return !slices.Contains(names, p.Name) }), nil
}

// selectAffected returns the parts that cover one of the changed files.
func selectAffected(parts []*part, changed []string) []*part {
	return slices.DeleteFunc(slices.Clone(parts), func(p *part) bool { return !slices.ContainsFunc(changed, p.covers) })
}

// covers reports whether a change to a file can affect the part's result.
func (p *part) covers(file string) bool {
	inFile := func(t test) bool { return t.file == file }
	contains := func(covered string) bool { return file == covered || strings.HasPrefix(file, covered+"/") }

	switch {
	case slices.Contains(sharedModuleFiles, file), slices.ContainsFunc(p.own, inFile):
		return true
	case slices.ContainsFunc(p.others, inFile):
		return false
	case strings.HasSuffix(file, "_test.go"):
		// Helpers beside the part's tests count, but the tests of the covered code do not.
		return slices.Contains(p.Packages, path.Dir(file))
	}

	// Fixtures lie in and below the folders of test packages. A package of the product has other code there.
	for _, dir := range p.Packages {
		if contains(dir) && !strings.HasPrefix(dir, "internal/") {
			return true
		}
	}
	return slices.ContainsFunc(p.Covers, contains) || slices.ContainsFunc(p.frameworks, contains)
}

// sharedModuleFiles affect every part. Those of the other modules lie in folders that the parts list.
var sharedModuleFiles = []string{"go.mod", "go.sum", "api/go.mod", "api/go.sum"}

// step runs the function of a part, or some of its tests in one folder.
type step struct {
	part  *part
	dir   string
	tests []string
}

// plan returns the steps that run the tests whose names match pattern. Like "go test -run", it ignores what follows
// a slash. A part with a function has no list of tests, so it runs for a pattern only if the user has named the part.
func plan(parts []*part, pattern string, named bool) ([]step, error) {
	topLevel, _, _ := strings.Cut(pattern, "/")
	selected, err := regexp.Compile(topLevel)
	if err != nil {
		return nil, fmt.Errorf("invalid RUN: %w", err)
	}

	var steps []step
	for _, p := range parts {
		if p.Function != "" && (pattern == "" || named) {
			steps = append(steps, step{part: p})
		}
		for _, dir := range p.Packages {
			s := step{part: p, dir: dir}
			for _, t := range p.own {
				if path.Dir(t.file) == dir && selected.MatchString(t.name) {
					s.tests = append(s.tests, t.name)
				}
			}
			if len(s.tests) > 0 {
				steps = append(steps, s)
			}
		}
	}
	return steps, nil
}
