package conditions

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLongMessageKeepsCauseAndNextStep(t *testing.T) {
	stored := func(message string) string {
		var list []metav1.Condition
		Set(&list, 1, "Ready", metav1.ConditionFalse, "Failed", message)
		return list[0].Message
	}

	const cause = "Targets fail: "
	for _, end := range []string{". Check the Pods; then retry.", "; check the Pods", ": access denied"} {
		for _, detail := range []string{"node-1, ", "ü", "a; b. "} {
			got := stored(cause + strings.Repeat(detail, 500) + end)
			if len(got) > 300 || !utf8.ValidString(got) || !strings.HasPrefix(got, cause) || !strings.HasSuffix(got, end) {
				t.Errorf("got %q, want at most 300 bytes from %q to %q", got, cause, end)
			}
			if copied := stored(got); copied != got {
				t.Errorf("copying the condition changed %q to %q", got, copied)
			}
		}
	}
}

// The API server requires a transition time, so code that bypasses Put must set one in one of these ways.
func TestOnlyThisPackageWritesConditions(t *testing.T) {
	bypass := regexp.MustCompile(`\.SetStatusCondition\b|LastTransitionTime(:| = )|WithLastTransitionTime|"lastTransitionTime":`)
	repository := os.DirFS("../../..")

	check := func(path string, _ fs.DirEntry, err error) error {
		if path == "internal/kube/conditions" {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(repository, path)
		if match := bypass.Find(source); match != nil {
			t.Errorf("%s contains %q; use conditions.Put, which limits the message", path, match)
		}
		return err
	}
	for _, root := range []string{"cmd", "internal", "providers", "sdk"} {
		if err := fs.WalkDir(repository, root, check); err != nil {
			t.Fatal(err)
		}
	}
}
