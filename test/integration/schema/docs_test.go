package schema_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

var (
	yamlBlock = regexp.MustCompile("(?ms)^( *)```yaml(\n.*?)^ *```$")
	kindLine  = regexp.MustCompile(`(?m)^kind: (\w+)`)
)

// testDocs creates every Service and Fairlead object in the YAML blocks of the documentation, with
// strict field validation. It ignores other kinds and fragments that have no kind.
func testDocs(t *testing.T, h *hub) {
	h.mapper.(*meta.DefaultRESTMapper).Add(corev1.SchemeGroupVersion.WithKind("Service"), meta.RESTScopeNamespace)
	kinds := map[string]bool{"Service": true}
	for _, d := range definitions(t) {
		kinds[d.Spec.Names.Kind] = true
	}
	repo, pages := os.DirFS("../../.."), []string{"README.md"}
	kubetest.Must(t, fs.WalkDir(repo, "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	}))
	namespace := h.namespace(t)
	for _, page := range pages {
		text, err := fs.ReadFile(repo, page)
		kubetest.Must(t, err)
		for _, block := range yamlBlock.FindAllStringSubmatch(string(text), -1) {
			unindented := strings.ReplaceAll(block[2], "\n"+block[1], "\n")
			for manifest := range strings.SplitSeq(unindented, "\n---\n") {
				kind := kindLine.FindStringSubmatch(manifest)
				if kind == nil || !kinds[kind[1]] {
					continue
				}
				t.Run(page+" "+kind[1], func(t *testing.T) {
					u := kubetest.Parse(t, manifest)
					u.SetNamespace("")
					h.createWithStatus(t, namespace, u)
				})
			}
		}
	}
}
