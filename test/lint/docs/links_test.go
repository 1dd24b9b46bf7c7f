package docs_test

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"testing"
)

var (
	code         = regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	relativeLink = regexp.MustCompile(`\]\(([^\s:#)]+)[#) ]`)
	docsPath     = regexp.MustCompile(`(?:^|[^\w/.-])(?:\.\./)*(docs/[\w/.-]+\.md)`)
)

// TestLinksResolve checks relative links in Markdown files, and paths of documentation pages in all
// text files. It does not check anchors.
func TestLinksResolve(t *testing.T) {
	repo := os.DirFS("../../..")
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{".git", "bin", "build"}, d.Name()) {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() {
			return nil
		}
		text, err := fs.ReadFile(repo, name)
		if err != nil || bytes.ContainsRune(text, 0) {
			return err
		}
		check := func(dir string, matches [][][]byte) {
			for _, m := range matches {
				if _, err := fs.Stat(repo, path.Join(dir, string(m[1]))); err != nil {
					t.Errorf("%s: broken link: %v", name, err)
				}
			}
		}
		check(".", docsPath.FindAllSubmatch(text, -1))
		if path.Ext(name) == ".md" {
			check(path.Dir(name), relativeLink.FindAllSubmatch(code.ReplaceAll(text, nil), -1))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
