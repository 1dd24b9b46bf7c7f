package testkit_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/test/framework/testkit"
)

// childCapabilities returns the effective capabilities of a child started with the given ones
// dropped.
func childCapabilities(t *testing.T, drop ...uintptr) uint64 {
	t.Helper()
	command := testkit.Command{Path: "/bin/cat", Args: []string{"/proc/self/status"}, Log: filepath.Join(t.TempDir(), "log"), DropCapabilities: drop}
	p, err := testkit.StartProcess(command)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	status, err := os.ReadFile(command.Log)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		if value, found := strings.CutPrefix(line, "CapEff:"); found {
			set, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
			if err != nil {
				t.Fatal(err)
			}
			return set
		}
	}
	t.Fatalf("no CapEff in %s", status)
	return 0
}

func TestDropCapabilitiesAffectsOnlyOneChild(t *testing.T) {
	const bind = 1 << unix.CAP_NET_BIND_SERVICE
	ours := childCapabilities(t)
	if os.Geteuid() != 0 {
		if ours&bind != 0 {
			t.Error("child of an unprivileged user has CAP_NET_BIND_SERVICE")
		}
		return
	}
	if got := childCapabilities(t, unix.CAP_NET_BIND_SERVICE); got != ours&^bind {
		t.Errorf("got capabilities %x, want %x without CAP_NET_BIND_SERVICE", got, ours)
	}
	if got := childCapabilities(t); got != ours {
		t.Errorf("next child: got capabilities %x, want %x", got, ours)
	}
}
