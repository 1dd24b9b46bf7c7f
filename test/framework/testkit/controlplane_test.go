package testkit_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/testkit"
)

func TestStartErrors(t *testing.T) {
	_, err := testkit.Start(t.Context(), testkit.Options{KubeBinary: filepath.Join(t.TempDir(), "kube")})
	if !errors.Is(err, testkit.ErrNoKubeBinary) {
		t.Errorf("missing binary: got %v, want ErrNoKubeBinary", err)
	}
	_, err = testkit.Start(t.Context(), testkit.Options{APIServerFlags: []string{"--no-such-flag"}})
	if err == nil || !strings.Contains(err.Error(), "unknown flag: --no-such-flag") {
		t.Errorf("got %v, want an error that names the unknown flag", err)
	}
}
