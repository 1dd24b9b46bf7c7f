//go:build long

package kernel_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	// settingsEnv is set only in the guest. It holds the path of a file with the settings.
	settingsEnv = "FAIRLEAD_GUEST_SETTINGS"
	// guestTimeout only ends a guest that hangs. Without hardware virtualization, the attacks of TestCgroupV2 have
	// taken 20 minutes.
	guestTimeout = 40 * time.Minute
)

// TestOldestKernel boots a guest for each subtest. The next level of -run selects tests in the guest,
// as in TestOldestKernel/conformance/SCTP and TestOldestKernel/nodes/VLAN.
func TestOldestKernel(t *testing.T) {
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.

	t.Run("conformance", func(t *testing.T) {
		suite := buildSuite(t, "test/framework/dataplanetest")
		// The guest's clock advances by 1 ns per instruction, so the suite's request rates and timeouts
		// hold however slow the emulation is. The guest of "nodes" must keep the same time as its hub.
		runInGuest(t, suite, "TestDataplanes/nftables", machine{qemuFlags: []string{"-icount", "shift=0"}})
	})

	t.Run("wireguard", func(t *testing.T) {
		tests := []string{"TestBothLanesBehaveLikeSockets", "TestConnectionSurvivesKeyChangesAndRestart"}
		command := "/modprobe wireguard\n" + buildSuite(t, "internal/tunnel/server")
		// Without TUN devices, the tests cannot pass with wireguard-go.
		m := machine{qemuFlags: []string{"-icount", "shift=0"}, removedModules: "tun"}
		bootGuest(t, command, strings.Join(tests, "|"), m, tests...)
	})

	t.Run("nodes", func(t *testing.T) {
		if path := os.Getenv(settingsEnv); path != "" {
			testNodes(t, path)
			return
		}

		self, err := os.Executable()
		kubetest.Must(t, err)
		runInGuest(t, fmt.Sprintf("%s=%q %q", settingsEnv, startHub(t), self), t.Name(), machine{})
	})
}

// TestCgroupV2 runs Envoy under a memory limit that includes its sockets. The host may have only cgroup v1.
// The third level of -run selects tests in the guest, as in TestCgroupV2/Envoy/uploads.
func TestCgroupV2(t *testing.T) {
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	command := strings.Join([]string{
		"/modprobe tun",
		"mount -t cgroup2 none /sys/fs/cgroup",
		"echo +memory >/sys/fs/cgroup/cgroup.subtree_control",
		// On a host this small, the kernel's own limit for all TCP sockets would be reached first.
		"echo 770000 1027000 1540000 >/proc/sys/net/ipv4/tcp_mem",
		fmt.Sprintf("cd %q", root),
		"FAIRLEAD_TEST_CGROUP_V2=1 " + buildTests(t, "test/simulated/envoymemory", "long"),
	}, "\n")

	// Envoy needs a newer CPU than the default.
	m := machine{qemuFlags: []string{"-icount", "shift=0,sleep=off", "-cpu", "Westmere,+rdrand", "-m", "3G"}}
	t.Run("Envoy", func(t *testing.T) { runInGuest(t, command, "TestNoisyNeighbor", m) })
}

// buildSuite builds the end-to-end tests of a package, and returns the path of their binary.
func buildSuite(t *testing.T, dir string) string { return buildTests(t, dir, "e2e") }

func buildTests(t *testing.T, dir, tag string) string {
	t.Helper()
	suite := filepath.Join(t.TempDir(), filepath.Base(dir))
	pkg := "fairlead.dev/fairlead/" + dir
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags="+tag, "-ldflags=-s", "-o", suite, pkg)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the suite: %v\n%s", err, out)
	}
	return suite
}

// machine says how a guest differs from the default.
type machine struct {
	qemuFlags []string
	// removedModules is separated by commas.
	removedModules string
}

// runInGuest boots a guest and runs the subtests of a test. command starts the test binary in a shell.
func runInGuest(t *testing.T, command, test string, m machine) {
	t.Helper()
	pattern := test
	if levels := strings.SplitN(flag.Lookup("test.run").Value.String(), "/", 3); len(levels) == 3 {
		pattern += "/" + levels[2]
	}
	bootGuest(t, command, pattern, m, test+"/")
}

// bootGuest runs the tests that match pattern. For each of the prefixes, a test with such a name must pass.
func bootGuest(t *testing.T, command, pattern string, m machine, prefixes ...string) {
	t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)

	dir := t.TempDir()
	script, console := filepath.Join(dir, "script"), filepath.Join(dir, "console.log")
	kubetest.Must(t, os.WriteFile(script, fmt.Appendf(nil, "%s -test.v -test.run '%s'\n", command, pattern), 0o600))

	t.Logf("the guest's console is in %s", console)
	environment := fmt.Sprintf("SCRIPT=%s REMOVED_MODULES=%s", script, m.removedModules)
	args := []string{
		"-accel", "tcg", "-cpu", "qemu64,+rdrand", "-smp", "1", "-m", "2G",
		"-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio",
		"-kernel", filepath.Join(root, "bin/kernel/vmlinuz"),
		"-initrd", filepath.Join(root, "bin/kernel/initramfs"),
		"-append", "console=ttyS0 quiet panic=-1 no_timer_check tsc=reliable mitigations=off init_on_alloc=0 " + environment,
		"-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
		"-netdev", "user,id=host,ipv6=off",
		"-device", "virtio-net-pci,netdev=host,romfile=",
	}
	qemu := kubetest.StartProcess(t, testkit.Command{Path: "qemu-system-x86_64", Log: console, Args: append(args, m.qemuFlags...)})
	ctx, cancel := context.WithTimeout(t.Context(), guestTimeout)
	defer cancel()
	if err := qemu.Wait(ctx); err != nil {
		t.Error(err)
	}

	raw, err := os.ReadFile(console)
	kubetest.Must(t, err)
	out := strings.ReplaceAll(string(raw), "\r", "")
	t.Logf("console:\n%s", out)
	wanted := []string{"guest kernel: 6.1.", "guest exit status: 0"}
	for _, prefix := range prefixes {
		wanted = append(wanted, "--- PASS: "+prefix)
	}
	for _, want := range wanted {
		if !strings.Contains(out, want) {
			t.Errorf("the console does not contain %q", want)
		}
	}
}
