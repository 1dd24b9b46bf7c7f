//go:build long

package envoymemory

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/slowpeer"
)

const (
	// guestEnv is set by TestCgroupV2 in test/simulated/kernel.
	guestEnv = "FAIRLEAD_TEST_CGROUP_V2"
	// cgroupLimit is small, because the guest is slow.
	cgroupLimit = 128 << 20
	// guestClients start at the same time. Each can add 6 MiB before the proxy reacts, so the burst must shrink
	// with the limit: it corresponds to 64 clients with the default of 2 GiB.
	guestClients = 4
)

// testInGuest runs in the guest of TestCgroupV2, where the kernel itself enforces Envoy's limit.
func testInGuest(t *testing.T) {
	downloads, uploads := slowpeer.Downloads(), slowpeer.Uploads()
	downloads.ParallelClients, uploads.ParallelClients = guestClients, guestClients
	for _, attack := range []slowpeer.Attack{downloads, uploads} {
		t.Run(attack.Name, func(t *testing.T) {
			p := startProxyInCgroup(t)
			p.expectIsolation(attack, target(quiet, attackedRoute), 200)
			if p.plane.BufferUsage()[noisy].Resets == 0 {
				t.Error("the attack has not reached the tenant's share")
			}
		})
	}

	// This is also the control. Without the proxy, the buffers grow until the neighbor is refused.
	t.Run("without proxy", func(t *testing.T) {
		p := startProxyInCgroup(t)
		p.stop()
		neighbor := target(quiet, attackedRoute)
		result := neighbor.SendDuring(t.Context(), 200, func() { p.attack(downloads) })
		if result.Failed == 0 {
			t.Errorf("none of the neighbor's %d requests failed", result.Sent)
		}

		poll.Eventually(t, 2*timeout, "Envoy to recover while the clients stay connected", func(ctx context.Context) error {
			_, err := neighbor.Download(ctx, 1)
			return err
		})
	})
}

func startProxyInCgroup(t *testing.T) *proxy {
	dir, err := os.MkdirTemp("/sys/fs/cgroup", "envoy")
	kubetest.Must(t, err)
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "memory.max"), fmt.Append(nil, cgroupLimit), 0))

	p := startProxy(t, cgroupLimit, dir)
	p.measure = func() (slowpeer.Memory, error) {
		stat := readKeyedFile(t, filepath.Join(dir, "memory.stat"))
		return slowpeer.Memory{Heap: stat["anon"], Sockets: stat["sock"]}, nil
	}
	t.Cleanup(func() {
		if kills := readKeyedFile(t, filepath.Join(dir, "memory.events"))["oom_kill"]; kills > 0 {
			t.Errorf("the kernel has killed %d processes", kills)
		}
	})
	return p
}

// readKeyedFile reads a file of a cgroup with a name and a number on each line.
func readKeyedFile(t *testing.T, path string) map[string]int64 {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Error(err)
	}
	values := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		name, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		values[name], _ = strconv.ParseInt(number, 10, 64) // The kernel writes only numbers.
	}
	return values
}
