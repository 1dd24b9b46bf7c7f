package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
)

func TestAllCommandsAcceptClusterFlags(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		for _, child := range c.Commands() {
			visit(child)
		}
		if c.HasSubCommands() || c.Name() == "version" {
			return
		}
		for _, name := range []string{"kubeconfig", "context", "tenant-kubeconfig", "tenant-context", "timeout"} {
			if c.Flags().Lookup(name) == nil {
				t.Errorf("%s lacks --%s", c.CommandPath(), name)
			}
		}
	}

	root := NewRoot()
	root.AddCommand(NewDashboardCommand(), NewManagerCleanup())
	visit(root)
}

func TestCommandsRetryUntilTimeout(t *testing.T) {
	const unreachable = `
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "http://127.0.0.1:1"}}]
contexts: [{name: c, context: {cluster: c}}]
current-context: c
`
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(kubeconfig, []byte(unreachable), 0o600); err != nil {
		t.Fatal(err)
	}

	commands := []string{"status", "check", "check --connectivity", "join a", "leave a", "drain node a", "drain proxy a", "migrate check"}
	for _, args := range commands {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			root := NewRoot()
			root.SetOut(&out)
			root.SetErr(&out)
			root.SetArgs(append(strings.Fields(args), "--timeout=90s", "--kubeconfig", kubeconfig, "--tenant-kubeconfig", kubeconfig))

			started := time.Now()
			err := root.ExecuteContext(t.Context())
			if elapsed := time.Since(started); err == nil || elapsed != 90*time.Second {
				t.Errorf("%s: got %v after %s, want an error after 90s", args, err, elapsed)
			}
			for _, want := range []string{"connection refused", "a longer --timeout"} {
				if !strings.Contains(out.String(), want) {
					t.Errorf("%s: missing %q in:\n%s", args, want, &out)
				}
			}
		})
	}
}
