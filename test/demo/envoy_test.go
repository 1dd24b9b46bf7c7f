//go:build e2e || long

package demo

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// startEnvoy runs Envoy beside the fleet's first proxy until the test ends.
func startEnvoy(t *testing.T, f *fleet.Fleet, memoryBytes int) *testkit.Process {
	t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	bootstrap := filepath.Join(f.Dir, "envoy.json")
	runtimeDir := filepath.Join(f.RuntimeDir(f.Proxies[0].Name), "envoy")
	kubetest.Must(t, os.WriteFile(bootstrap, envoy.Bootstrap(runtimeDir), 0o600))

	return kubetest.StartProcess(t, testkit.Command{
		Name: "envoy",
		Path: filepath.Join(root, "bin", "envoy"),
		Args: []string{
			"--config-path", bootstrap, "--config-yaml", envoy.MemoryLimitOption(strconv.Itoa(memoryBytes)),
			"--disable-hot-restart", "--ignore-unknown-dynamic-fields", "--concurrency", "2", "--log-level", "warn",
		},
		Log: filepath.Join(f.Dir, "envoy.log"),
	})
}
