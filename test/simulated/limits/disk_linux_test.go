//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// checkpointWriteFailed is logged by a proxy that cannot save its configuration to disk.
const checkpointWriteFailed = "failed to write checkpoint; status reporting is paused"

// smallDisk mounts a file system of 128 KiB. It needs root.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=128k,mode=0700"); err != nil {
		t.Fatalf("mounting tmpfs (requires root): %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fill uses up all free space in dir and returns the path of the file that it wrote.
func fill(t *testing.T, dir string) (ballast string) {
	t.Helper()
	ballast = filepath.Join(dir, "ballast")
	f, err := os.Create(ballast)
	kubetest.Must(t, err)
	defer f.Close()
	for {
		if _, err := f.Write(make([]byte, 4096)); errors.Is(err, syscall.ENOSPC) {
			return ballast
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// TestFullDisk fills the disk on which a proxy saves its configuration. The proxy must keep
// applying changes, log one error, and recover when space is available. Until then it must not
// report an address as unused, because after a restart it would load the old file and serve the
// address again.
func TestFullDisk(t *testing.T) {
	h := startHubWithManager(t)
	dir, log := smallDisk(t), filepath.Join(t.TempDir(), "edge-1.log")
	metrics := netip.AddrPortFrom(h.Address(50), 9400)
	c := h.proxyCommand("edge-1", h.ProxyKubeconfig(h.t, "edge-1"), dir, "--metrics-address="+metrics.String())
	c.Log = log
	proxy := startSupervised(t, c)
	target := startTarget(t)
	first := loadBalancer("shop", "first", target)
	h.Create(h.t, kubetest.NodeTargets("shop", target.Addr()), first)
	at := h.waitForServing(first)
	h.waitForProgrammed(first)

	ballast := fill(t, dir)
	added := 0
	more := func() {
		t.Helper()
		l := loadBalancer("shop", "more-"+strconv.Itoa(added), target)
		h.Create(h.t, l)
		h.waitForServing(l)
		added++
	}
	// Add LoadBalancers until the proxy's checkpoint file needs more space and cannot be written.
	for countCheckpointErrors(t, log) == 0 {
		if more(); added > 30 {
			t.Fatal("the proxy logged no checkpoint error although the disk is full")
		}
	}
	more()
	h.Delete(t, first)
	poll.Eventually(h.t, waitTimeout, "the first address to refuse connections and be Releasing", func(ctx context.Context) error {
		if err := checkResponds(ctx, at); !errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Errorf("got %v", err)
		}
		return h.checkReleasing(ctx, at)
	})
	// The address must not be freed while the proxy cannot save its configuration.
	for end := time.Now().Add(6 * time.Second); time.Now().Before(end); {
		kubetest.Must(t, h.checkReleasing(t.Context(), at))
	}
	poll.Eventually(h.t, waitTimeout, "the Proxy to report the write error", func(ctx context.Context) error {
		px := &v1alpha1.Proxy{}
		if err := h.API.Get(ctx, client.ObjectKey{Name: "edge-1"}, px); err != nil {
			return err
		}
		c := meta.FindStatusCondition(px.Status.Conditions, v1alpha1.ConditionReady)
		if c == nil || c.Reason != "CheckpointWriteFailed" || !strings.Contains(c.Message, "no space left on device") || len(px.Status.AppliedResourceVersions) == 0 {
			return fmt.Errorf("got condition %+v and applied resource versions %+v", c, px.Status.AppliedResourceVersions)
		}
		return nil
	})
	if n := countCheckpointErrors(t, log); n != 1 {
		t.Errorf("the error was logged %d times, want once", n)
	}
	if n := metric(t, metrics, "fairlead_proxy_checkpoint_write_failures_total"); n < 2 {
		t.Errorf("got %v checkpoint write failures, want at least 2", n)
	}

	// After a crash, the proxy must start and apply changes despite the full disk. The deleted
	// LoadBalancer's address still must not be freed.
	kubetest.Must(t, proxy.Kill())
	more()
	if err := h.checkReleasing(t.Context(), at); err != nil {
		t.Error(err)
	}

	kubetest.Must(t, os.Remove(ballast))
	poll.Eventually(h.t, waitTimeout, "the address to be released after freeing disk space", func(ctx context.Context) error {
		if err := h.checkReleasing(ctx, at); !apierrors.IsNotFound(err) {
			return fmt.Errorf("getting the Address: got %v, want NotFound", err)
		}
		return nil
	})
	if n := count(t, log, "starting proxy"); n != 2 {
		t.Errorf("the proxy started %d times, want 2", n)
	}
}

// startHubWithManager starts a hub and a manager, and creates the Tenant "shop".
func startHubWithManager(t *testing.T) *hub {
	t.Helper()
	h := startHub(t, testkit.Options{Name: "hub"})
	h.createDefaults(tenant("shop", nil))
	h.startManager(h.managerKubeconfig())
	h.KubeconfigFor(h.t, "shop", v1alpha1.AgentServiceAccount)
	return h
}

func (h *hub) waitForProgrammed(l *clusterv1.LoadBalancer) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, l.Name+" to be programmed", func(ctx context.Context) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		for _, c := range l.Status.Conditions {
			if c.Type == clusterv1.ConditionProgrammed && c.Status == "True" {
				return nil
			}
		}
		return fmt.Errorf("conditions %+v", l.Status.Conditions)
	})
}

func (h *hub) checkReleasing(ctx context.Context, at netip.AddrPort) error {
	a := &v1alpha1.Address{}
	if err := h.API.Get(ctx, client.ObjectKey{Name: at.Addr().String()}, a); err != nil {
		return err
	}
	if a.Spec.Phase != v1alpha1.AddressReleasing {
		return fmt.Errorf("%s is %s", a.Name, a.Spec.Phase)
	}
	return nil
}

func countCheckpointErrors(t *testing.T, log string) int {
	t.Helper()
	return count(t, log, checkpointWriteFailed)
}

func count(t *testing.T, log, text string) int {
	t.Helper()
	b, err := os.ReadFile(log)
	kubetest.Must(t, err)
	return strings.Count(string(b), text)
}

// metric scrapes the value of a metric that has no labels.
func metric(t *testing.T, at netip.AddrPort, name string) float64 {
	t.Helper()
	res, err := http.Get("http://" + at.String() + "/metrics")
	kubetest.Must(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	kubetest.Must(t, err)
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			kubetest.Must(t, err)
			return n
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}
