// Package nftgolden compares the output of `nft list` with golden files, which show reviewers the
// rules that the code builds. The flag -update rewrites the files.
package nftgolden

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"fairlead.dev/fairlead/test/framework/netns"
)

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

// Check compares a table, such as "inet fairlead", with the file testdata/NAME.nft.
func Check(t *testing.T, ns *netns.Namespace, table, name string) {
	t.Helper()
	var listed []byte
	err := ns.Do(func() (err error) {
		listed, err = exec.Command("nft", "list table "+table).CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("listing table %s: %v: %s", table, err, listed)
	}
	got := Normalize(string(listed))

	path := filepath.Join("testdata", name+".nft")
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("table %s differs from %s, which -update rewrites (-want +got):\n%s", table, path, diff)
	}
}

// Normalize removes the parts of a listing that vary between runs or hosts, or are too long to review.
func Normalize(listed string) string {
	for _, r := range []struct{ pattern, replacement string }{
		// These maps have an element for each of 256 hash values.
		{`(?s)(map (?:slots|pending|split_marks|split_ports)[46]? \{\n[^\n]*\n\t\telements = )\{.*?\}`, "$1{ … }"},
		{`layout [0-9a-f]{16}`, "layout …"},
		// The epoch of a traffic counter is random.
		{`comment "[0-9a-f]{8}"`, `comment "…"`},
		{` expires \w+`, ""},
		// An owned table names its process, which is the test binary.
		{` # progname \S+`, ""},
		// Interface indexes depend on the host's tunnel modules.
		{`\b(interface|path_\d+)_\d+`, "${1}_INDEX"},
	} {
		listed = regexp.MustCompile(r.pattern).ReplaceAllString(listed, r.replacement)
	}
	return regexp.MustCompile(`(?s)\t\telements = \{ .*?\}\n`).ReplaceAllStringFunc(listed, sortElements)
}

func sortElements(list string) string {
	list = strings.TrimSuffix(strings.TrimPrefix(list, "\t\telements = { "), " }\n")
	elements := strings.Split(strings.Join(strings.Fields(list), " "), ", ")
	slices.Sort(elements)
	return "\t\telements = { " + strings.Join(elements, ",\n\t\t\t     ") + " }\n"
}
