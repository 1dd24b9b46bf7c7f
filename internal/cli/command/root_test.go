package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// runAsCLIEnv is the environment variable that makes the test binary act as the CLI.
const runAsCLIEnv = "FAIRLEAD_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(runAsCLIEnv) != "" {
		os.Exit(Execute(NewRoot()))
	}
	os.Exit(m.Run())
}

// runAs runs the CLI through a symlink with the given name.
func runAs(t *testing.T, name string, args ...string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), name)
	if err := os.Symlink(self, link); err != nil {
		t.Fatal(err)
	}
	c := exec.CommandContext(t.Context(), link, args...)
	c.Env = append(os.Environ(), runAsCLIEnv+"=yes")
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func TestPluginHelpUsesKubectlName(t *testing.T) {
	if out := runAs(t, "kubectl-fairlead", "explain", "node", "--help"); !strings.Contains(out, "kubectl fairlead explain node NAME") {
		t.Error(out)
	}
	if out := runAs(t, "fairlead", "explain", "node", "--help"); strings.Contains(out, "kubectl fairlead") {
		t.Error(out)
	}
}

// kubectl runs kubectl_complete-fairlead with the arguments after "kubectl fairlead" and expects
// cobra's completion format.
func TestCompletionForKubectl(t *testing.T) {
	out := runAs(t, "kubectl_complete-fairlead", "explain", "")
	for _, kind := range []string{"service", "loadbalancer", "node", "address", "proxy"} {
		if !strings.Contains(out, "\n"+kind+"\t") && !strings.HasPrefix(out, kind+"\t") {
			t.Errorf("missing completion %s in:\n%s", kind, out)
		}
	}
	if !strings.Contains(out, "\n:4\n") {
		t.Errorf("file completion is not disabled:\n%s", out)
	}
	if out := runAs(t, "kubectl_complete-fairlead", "status", "-o", ""); !strings.HasPrefix(out, "json\nyaml\nwide\n:4\n") {
		t.Error(out)
	}
}

func TestVersionCommandMatchesFlag(t *testing.T) {
	if got, want := runAs(t, "fairlead", "version"), runAs(t, "fairlead", "--version"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
