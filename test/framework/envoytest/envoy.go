// Package envoytest runs Envoy beside the proxies of a fleet, and measures an HTTPS Ingress with a
// password while a test disrupts that fleet. It needs the binary from `make envoy`.
package envoytest

import (
	"cmp"
	"os"
	"os/exec"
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
	// Supervisor is the path of fairlead. Without it, the process is Envoy itself.
	Supervisor string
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
	var processes []*testkit.Process
	for _, proxy := range f.Proxies {
		command, err := Command("envoy-"+proxy.Name, f.Dir, f.RuntimeDir(proxy.Name), o)
		kubetest.Must(t, err)
		command.Host = proxy.Process.Command().Host
		processes = append(processes, kubetest.StartProcess(t, command))
	}
	return processes
}

// Command prepares an Envoy for the proxy that uses runtimeDir. Its configuration and log are in dir.
func Command(name, dir, runtimeDir string, o Options) (testkit.Command, error) {
	root, err := testkit.ModuleRoot()
	if err != nil {
		return testkit.Command{}, err
	}
	memory := strconv.Itoa(cmp.Or(o.MemoryBytes, shippedMemory))
	bootstrap := cmp.Or(o.Bootstrap, string(envoy.Bootstrap(shippedSocketDir)))

	sockets := filepath.Join(runtimeDir, "envoy")
	config := filepath.Join(dir, name+".json")
	if err := os.MkdirAll(sockets, 0o700); err != nil {
		return testkit.Command{}, err
	}
	if err := os.WriteFile(config, []byte(strings.ReplaceAll(bootstrap, shippedSocketDir, sockets)), 0o600); err != nil {
		return testkit.Command{}, err
	}

	args := []string{
		filepath.Join(root, "bin", "envoy"), "--config-path", config,
		"--disable-hot-restart", "--ignore-unknown-dynamic-fields", "--concurrency", "2", "--log-level", "warn",
	}
	if o.Supervisor == "" {
		args = append(args, "--config-yaml", envoy.MemoryLimitOption(memory))
	} else {
		supervisor := []string{o.Supervisor, "envoy", "run", "--name=1", "--runtime-dir", runtimeDir, "--memory-limit", memory, "--shutdown-timeout=0", "--"}
		args = append(supervisor, args...)
	}
	return testkit.Command{Name: name, Path: args[0], Args: args[1:], Log: filepath.Join(dir, name+".log")}, nil
}

// ChildPID returns the process ID of a supervisor's Envoy.
func ChildPID(supervisor *testkit.Process) (int, error) {
	out, err := exec.Command("pgrep", "--parent", strconv.Itoa(supervisor.PID())).Output()
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(out)))
}
