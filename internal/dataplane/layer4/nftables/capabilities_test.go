//go:build e2e

package nftables_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
)

// capabilities maps the capability names used in Kubernetes manifests to their numbers.
var capabilities = map[string]uintptr{"NET_ADMIN": unix.CAP_NET_ADMIN, "NET_RAW": unix.CAP_NET_RAW, "SYS_ADMIN": unix.CAP_SYS_ADMIN}

// grantedCapabilities returns the capabilities that a file in config/ grants to the proxy.
func grantedCapabilities(t *testing.T, file, pattern string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../../config", file))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(pattern).FindSubmatch(text)
	if found == nil {
		t.Fatalf("%s does not match %s", file, pattern)
	}
	names := strings.Fields(strings.NewReplacer(",", " ", "CAP_", "").Replace(string(found[1])))
	slices.Sort(names)
	return names
}

// The data plane must work with only the capabilities that the DaemonSet and the systemd unit
// grant. The test also verifies that NET_RAW is required.
func TestManifestCapabilitiesAreSufficient(t *testing.T) {
	given := grantedCapabilities(t, "proxy/proxy.yaml", `capabilities: \{drop: \[ALL\], add: \[([^\]]*)\]\}`)
	if unit := grantedCapabilities(t, "systemd/fairlead-proxy.service", `(?m)^CapabilityBoundingSet=(.*)$`); !slices.Equal(given, unit) {
		t.Errorf("DaemonSet grants %q and systemd unit grants %q, want the same", given, unit)
	}
	// These tests create network namespaces. Package dataplanetest runs the data plane without SYS_ADMIN.
	given = append(given, "SYS_ADMIN")
	const cut = "TestDrainTimeoutTerminatesConnections"
	work := []string{"TestConnectionsAreDistributed", "TestUDP", "TestIPv6", "TestHostAddressesAreAddedAndRemoved", "TestNamespaceOptionAcceptsPath",
		"TestMetricsAreReadFromTheKernel", "TestRestartLeavesTableUnchanged", "TestFailoverResetsMasqueradedConnections", cut}
	if out, err := runWithCapabilities(t, given, work); err != nil {
		t.Errorf("with %q: %v\n%s", given, err, out)
	} else if passed := strings.Count(out, "--- PASS: Test"); passed < len(work) {
		t.Errorf("with %q: got %d passed tests, want %d:\n%s", given, passed, len(work), out)
	}
	without := slices.DeleteFunc(slices.Clone(given), func(n string) bool { return n == "NET_RAW" })
	if out, err := runWithCapabilities(t, without, []string{cut}); err == nil {
		t.Errorf("test passed without NET_RAW, want a failure:\n%s", out)
	}
}

// runWithCapabilities runs the given tests in a child process that has only the named capabilities.
func runWithCapabilities(t *testing.T, names, tests []string) (out string, err error) {
	t.Helper()
	var drop []uintptr
	for c := uintptr(0); c <= unix.CAP_LAST_CAP; c++ {
		if !slices.ContainsFunc(names, func(n string) bool { at, known := capabilities[n]; return known && at == c }) {
			drop = append(drop, c)
		}
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(t.TempDir(), "log")
	p, err := testkit.StartProcess(testkit.Command{Path: self, Args: []string{"-test.v", "-test.run=^(" + strings.Join(tests, "|") + ")$"}, DropCapabilities: drop, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	err = p.Wait(t.Context())
	text, readErr := os.ReadFile(log)
	if readErr != nil {
		t.Fatal(readErr)
	}
	return string(text), err
}
