package envoy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"
)

// Envoy's maintainers harden only some extensions against hostile peers, so a security review needs a complete
// list. A configuration can contain an extension only if this package imports its messages or spells out its type.
func TestThreatModelListsEveryExtension(t *testing.T) {
	const page = "../../../../docs/security.md"
	// These are the import path and the type URL.
	reference := regexp.MustCompile(`envoy[./]extensions[./]([a-z0-9_./]+?)[./]v3`)
	firstCell := regexp.MustCompile("(?m)^\\| `([a-z0-9_.]+)` \\|")

	used := sets.New[string]()
	files, _ := filepath.Glob("*.go") // The pattern is valid.
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, match := range reference.FindAllStringSubmatch(readText(t, file), -1) {
			used.Insert(strings.ReplaceAll(match[1], "/", "."))
		}
	}

	_, section, _ := strings.Cut(readText(t, page), "# Envoy's extensions\n")
	section, _, _ = strings.Cut(section, "\n#")
	listed := sets.New[string]()
	for _, match := range firstCell.FindAllStringSubmatch(section, -1) {
		listed.Insert(match[1])
	}

	if !used.Has("filters.http.router") {
		t.Fatalf("got the extensions %v, want at least the router", sets.List(used))
	}
	if missing := used.Difference(listed); missing.Len() > 0 {
		t.Errorf("%s lacks the extensions %v; add them with the rating in Envoy's extensions_metadata.yaml", page, sets.List(missing))
	}
	if unused := listed.Difference(used); unused.Len() > 0 {
		t.Errorf("%s lists the unused extensions %v", page, sets.List(unused))
	}
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
