package main

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var repository = os.DirFS("../..")

func mustLoad(t *testing.T, files fs.FS, tier string) []*part {
	t.Helper()
	parts, err := load(files, tier)
	if err != nil {
		t.Fatal(err)
	}
	return parts
}

// goFiles returns the repository's Go files below the given folders.
func goFiles(t *testing.T, dirs ...string) (files []string) {
	t.Helper()
	visit := func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".go" {
			files = append(files, name)
		}
		return err
	}
	for _, dir := range dirs {
		if err := fs.WalkDir(repository, dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

var productDirs = []string{"api", "bootstrap", "cmd", "config", "internal", "providers", "sdk"}

func TestEveryTaggedTestIsInAPart(t *testing.T) {
	listed := map[string][]string{}
	for _, tier := range []string{"e2e", "long"} {
		for _, p := range mustLoad(t, repository, tier) {
			if len(p.own) == 0 && p.Function == "" {
				t.Errorf("the %s part %s has no tests", tier, p.Name)
			}
			listed[tier] = append(listed[tier], p.Packages...)
		}
	}

	for _, file := range goFiles(t, append(productDirs, "examples", "test")...) {
		source, err := fs.ReadFile(repository, file)
		if err != nil {
			t.Fatal(err)
		}
		tier := tierOf(string(source))
		if tier != "" && strings.Contains(string(source), "\nfunc Test") && !slices.Contains(listed[tier], path.Dir(file)) {
			t.Errorf("%s has %s tests, but no part lists its folder; edit %s", file, tier, tableFile)
		}
	}
}

func TestLongPartsCoverTheProduct(t *testing.T) {
	parts := mustLoad(t, repository, "long")
	for _, p := range parts {
		for _, covered := range p.Covers {
			if _, err := fs.Stat(repository, covered); err != nil {
				t.Errorf("part %s covers a missing path: %v", p.Name, err)
			}
		}
	}

	for _, file := range goFiles(t, productDirs...) {
		isTestCode := strings.HasSuffix(file, "_test.go") || strings.HasSuffix(path.Dir(file), "test")
		if !isTestCode && len(selectAffected(parts, []string{file})) == 0 {
			t.Errorf("no long part covers %s; edit %s", file, tableFile)
		}
	}
}

func exampleRepository() fstest.MapFS {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	return fstest.MapFS{
		tableFile: file(`
long:
- {name: general, packages: [test/a], covers: [internal/proxy]}
- {name: special, needs: [kube], packages: [test/a], tests: Special, covers: [charts, pages/guide.md]}
- {name: race, function: race_all}
`),
		"test/a/general_test.go": file("//go:build e2e || long\npackage a\nfunc TestMain() {}\nfunc TestGeneral() {}"),
		"test/a/special_test.go": file("//go:build long\npackage a\nfunc TestSpecial() {}"),
		"test/a/quick_test.go":   file("//go:build e2e\npackage a\nfunc TestQuick() {}"),
		"test/a/unit_test.go":    file("package a\nimport _ \"fairlead.dev/fairlead/test/framework/lan\"\nfunc TestUnit() {}"),

		"test/framework/lan/lan.go":      file("package lan\nimport _ \"fairlead.dev/fairlead/test/framework/netns\""),
		"test/framework/lan/lan_test.go": file("package lan\nimport _ \"fairlead.dev/fairlead/test/framework/browser\""),
	}
}

func TestChangesSelectParts(t *testing.T) {
	parts := mustLoad(t, exampleRepository(), "long")
	for file, want := range map[string]string{
		"internal/proxy/watch/watch.go": "general",
		"internal/proxy/loop_test.go":   "",
		"internal/proxytest/a.go":       "",
		"pages/guide.md":                "special",
		"pages/other.md":                "",
		"test/a/special_test.go":        "special",
		"test/a/helpers_test.go":        "general special",
		"test/a/testdata/install.sh":    "general special",

		"go.mod":                            "general special race",
		"test/framework/lan/lan.go":         "general special",
		"test/framework/netns/netns.go":     "general special",
		"test/framework/lan/lan_test.go":    "",
		"test/framework/browser/browser.go": "",
		"test/framework/kube/go.mod":        "special",
	} {
		if got := strings.Join(namesOf(selectAffected(parts, []string{file})), " "); got != want {
			t.Errorf("a change to %s selects %q, want %q", file, got, want)
		}
	}
}

func TestPlanRunsEachTestOnce(t *testing.T) {
	parts := mustLoad(t, exampleRepository(), "long")
	for pattern, want := range map[string][]string{
		"":                {"general TestGeneral", "special TestSpecial", "race "},
		"Special/subtest": {"special TestSpecial"},
		"Quick|Unit":      nil,
	} {
		steps, err := plan(parts, pattern, false)
		var got []string
		for _, s := range steps {
			got = append(got, s.part.Name+" "+strings.Join(s.tests, " "))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("RUN=%s: got %q and error %v, want %q", pattern, got, err, want)
		}
	}
}
