// Package envoytest runs Envoy beside the proxies of a fleet, and measures an HTTPS Ingress with a
// password while a test disrupts that fleet. It needs the binary from `make envoy`.
package envoytest

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// These are the values in config/proxy-envoy.
const (
	shippedSocketDir = "/run/fairlead/envoy"
	shippedMemory    = 2 << 30
)

// Options configures Envoy. The defaults are those of the manifests.
type Options struct {
	MemoryBytes int
	// Bootstrap is the content of another version's config/proxy-envoy/envoy.json.
	Bootstrap string
}

// Enable returns the options of a fleet whose two proxies serve Ingresses with Envoy.
func Enable(o fleet.Options) fleet.Options {
	o.Ingress = true
	o.HTTPDataplanes = []string{"envoy", "envoy"}
	return o
}

// Start runs an Envoy on the host of each proxy until the test ends. It does not restart them.
func Start(t testing.TB, f *fleet.Fleet, o Options) []*testkit.Process {
	t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	memory := envoy.MemoryLimitOption(strconv.Itoa(cmp.Or(o.MemoryBytes, shippedMemory)))
	bootstrap := cmp.Or(o.Bootstrap, string(envoy.Bootstrap(shippedSocketDir)))

	var processes []*testkit.Process
	for _, proxy := range f.Proxies {
		name := "envoy-" + proxy.Name
		sockets := filepath.Join(f.RuntimeDir(proxy.Name), "envoy")
		config := filepath.Join(f.Dir, name+".json")
		kubetest.Must(t, os.MkdirAll(sockets, 0o700))
		kubetest.Must(t, os.WriteFile(config, []byte(strings.ReplaceAll(bootstrap, shippedSocketDir, sockets)), 0o600))

		processes = append(processes, kubetest.StartProcess(t, testkit.Command{
			Name: name,
			Path: filepath.Join(root, "bin", "envoy"),
			Args: []string{
				"--config-path", config, "--config-yaml", memory,
				"--disable-hot-restart", "--ignore-unknown-dynamic-fields", "--concurrency", "2", "--log-level", "warn",
			},
			Host: proxy.Process.Command().Host,
			Log:  filepath.Join(f.Dir, name+".log"),
		}))
	}
	return processes
}
