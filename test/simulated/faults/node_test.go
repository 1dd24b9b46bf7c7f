//go:build long

package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// healthChecksBlocked drops one proxy's health checks, so that all its targets look unhealthy. The
// proxy must keep forwarding to them, all LoadBalancers must stay Programmed, and new Services must
// work.
func healthChecksBlocked(t *testing.T, w *fixture) {
	in := hostOf(w.Proxies[0].Process)
	t.Cleanup(func() { _ = in.nft("delete table inet faults") }) // In case the test fails early.
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, in.nft("table inet faults { chain out { type filter hook output priority -10; ip daddr 10.20.0.0/16 drop; ip6 daddr fd00:20::/32 drop; }; }"))
		for _, tenant := range w.Tenants {
			for _, node := range tenant.Nodes() {
				w.waitForUnhealthy(t, tenant, node.Name, 1)
			}
		}
		consistently(t, 5*time.Second, "all LoadBalancers stay Programmed", w.checkProgrammed)
		createService(t, w.Tenants[0], "meanwhile", "")
		waitForResponses(t, w.Tenants[0], waitForAddress(t, w.Tenants[0], "meanwhile"), w.allProxies()...)
		kubetest.Must(t, in.nft("delete table inet faults"))
		for _, tenant := range w.Tenants {
			for _, node := range tenant.Nodes() {
				w.waitForTargetState(t, tenant, node.Name, "", "")
			}
		}
	})
	deleteService(t, w.Tenants[0], "meanwhile")
}

// hangingNode drops all packets to a Ready node. Requests may fail only until two health checks
// have failed. Connections to other nodes must stay open.
func hangingNode(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	node := tenant.Nodes()[1]
	in := nodesOf(t, tenant)
	t.Cleanup(func() { _ = in.nft("delete table inet faults") })
	var hung time.Time
	reports := w.measure(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		hung = time.Now()
		kubetest.Must(t, in.nft(fmt.Sprintf("table inet faults { chain in { type filter hook input priority -10; ip daddr %s drop; }; }", node.Address)))
		pause(t, hangDetectionTime)
		w.waitForUnhealthy(t, tenant, node.Name, len(w.Proxies))
	})

	// No request fails if the proxies detect the fault before a client retransmits its SYN. Only the
	// node's open connections always show that it was unreachable.
	w.checkFailuresBetween(t, &reports[0], hung, hung.Add(hangDetectionTime))
	if len(reports[0].Lost) == 0 {
		t.Errorf("all %d connections stayed open, although %s was unreachable", heldConns, node.Name)
	}
	for _, lost := range reports[0].Lost {
		if !strings.Contains(lost, "timeout") {
			t.Errorf("a connection failed with an error other than a timeout: %s", lost)
		}
	}
	w.checkNoFailures(t, &reports[1])

	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, in.nft("delete table inet faults"))
		w.waitForTargetState(t, tenant, node.Name, "", "")
	})
}

// stoppedNode simulates a node that accepts connections but never responds. Requests may fail only
// until two health checks have failed.
func stoppedNode(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	name, relays := w.addRelayNode(t, tenant)
	w.waitForTraffic(t, tenant, name)
	var stopped time.Time
	reports := w.measure(t, w.allProxies(), [2]int{0, heldConns}, func() {
		stopped = time.Now()
		for _, r := range relays {
			r.PauseTraffic()
		}
		pause(t, hangDetectionTime)
		w.waitForUnhealthy(t, tenant, name, len(w.Proxies))
	})
	w.checkOutage(t, &reports[0], stopped, stopped.Add(hangDetectionTime))
	w.checkNoFailures(t, &reports[1])
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		for _, r := range relays {
			r.ResumeTraffic()
		}
		w.waitForTargetState(t, tenant, name, "", "")
	})
	kubetest.Must(t, tenant.API.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}))
	w.waitForTargetRemoval(t, tenant, name)
}

// waitForTraffic waits until each proxy has sent connections to a node.
func (w *fixture) waitForTraffic(t *testing.T, tenant *fleet.Tenant, node string) {
	t.Helper()
	poll.Every(t, pollInterval, waitTimeout, "each proxy to use "+node, func(ctx context.Context) error {
		for _, p := range w.Proxies {
			if err := checkResponds(ctx, tenant, w.web[0], w.allProxies()...); err != nil {
				return err
			}
			n, err := p.ConnectAttempts(ctx, tenant.Name(), node)
			if err == nil && n < 3 {
				err = fmt.Errorf("%s made %.0f connections to the node, want at least 3", p.Name, n)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// waitForUnhealthy waits until the given number of proxies report a node as unhealthy.
func (w *fixture) waitForUnhealthy(t *testing.T, tenant *fleet.Tenant, node string, proxies int) {
	t.Helper()
	prefix := fmt.Sprintf("The health check fails on %d of ", proxies)
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s of %s to be unhealthy for %d proxies", node, tenant.Name(), proxies), func(ctx context.Context) error {
		m, err := w.TargetStatus(ctx, tenant, node)
		if err == nil && (m.State != "unhealthy" || !strings.HasPrefix(m.Message, prefix)) {
			err = fmt.Errorf("the target has state %q: %s", m.State, m.Message)
		}
		return err
	})
}

func (w *fixture) waitForTargetRemoval(t *testing.T, tenant *fleet.Tenant, node string) {
	t.Helper()
	poll.Eventually(t, waitTimeout, node+" to be removed from the TargetGroup", func(ctx context.Context) error {
		is, err := w.isTarget(ctx, tenant, node)
		if err == nil && is {
			err = errors.New("the node is still a target")
		}
		return err
	})
}

// addRelayNode adds a Node on loopback that relays web traffic and health checks to the tenant's
// first node. Pausing the returned relays makes the node accept connections without responding.
func (w *fixture) addRelayNode(t *testing.T, tenant *fleet.Tenant) (string, []*fleet.Relay) {
	t.Helper()
	first := tenant.Nodes()[0].Address
	b := first.As4()
	b[3] = 9
	address := netip.AddrFrom4(b)
	web := &v1.Service{}
	kubetest.Must(t, tenant.API.Get(t.Context(), client.ObjectKey{Namespace: namespace, Name: "web"}, web))
	var relays []*fleet.Relay
	for _, port := range []uint16{uint16(web.Spec.Ports[0].NodePort), 10256} {
		relays = append(relays, startRelay(t, netip.AddrPortFrom(address, port), netip.AddrPortFrom(first, port)))
	}
	const name = "node-9"
	registerNode(t, tenant, name, address)
	return name, relays
}

// host identifies a network namespace by the PID of a process in it.
type host int

func hostOf(p *testkit.Process) host { return host(p.PID()) }

// nodesOf returns the network namespace of a tenant's nodes.
func nodesOf(t *testing.T, tenant *fleet.Tenant) host {
	t.Helper()
	for _, p := range tenant.Processes() {
		if strings.HasSuffix(p.Name(), " nodes") {
			return hostOf(p)
		}
	}
	t.Fatalf("%s has no nodes", tenant.Name())
	return 0
}

// Enter implements testkit.Host.
func (h host) Enter() error {
	f, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", int(h)))
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}

// Dial implements testkit.Host.
func (h host) Dial(ctx context.Context, d net.Dialer, network, address string) (c net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // Never unlocked, so the thread exits with this goroutine.
		if err = h.Enter(); err == nil {
			c, err = d.DialContext(ctx, network, address)
		}
	}()
	<-done
	return c, err
}

func (h host) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return h.Dial(ctx, net.Dialer{}, network, address)
}

// nft runs an nft command in the network namespace.
func (h host) nft(command string) error {
	p, err := testkit.StartProcess(testkit.Command{Name: "nft " + command, Path: "nft", Args: []string{command}, Host: h})
	if err != nil {
		return err
	}
	return p.Wait(context.Background())
}
