package dataplanetest

import (
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
)

// waitTimeout limits how long a test waits for an expected event.
const waitTimeout = 20 * time.Second

// testEnv is the network of one scenario:
//
//	                 ┌─ lb1 ─┐        ┌── target 1
//	client ── front ─┤       ├─ back ─┼── target 2
//	                 └─ lb2 ─┘        └── ...
//
// front and back are bridges. Initially, the client routes load balancer addresses to lb1, which is
// also the targets' default gateway.
type testEnv struct {
	*testing.T
	factory Factory
	net     *netns.Network
	client  *netns.Namespace
	fabric  *netns.Namespace
	hosts   []*host
	targets map[int]*targetHost
}

// host is the network namespace of a load balancer host. It outlives the data plane processes.
type host struct {
	ns     *netns.Namespace
	number int
}

const (
	clientAddress  = "10.1.0.2"
	clientAddress6 = "fd01::2"
	// The client can use any address in these ranges as its source.
	manyClients, manyClients6 = "10.2.0.0/16", "fd02::/64"
	vips, vips6               = "10.80.0.0/24", "fd80::/64"
	// assignedVIP is the last octet of a load balancer address that the test setup does not assign to
	// the host, so the data plane must assign it. The setup assigns the lower addresses if the data
	// plane needs local addresses.
	assignedVIP = 9
)

// backAddress returns the source address that targets see for masqueraded connections.
func (h *host) backAddress() string  { return fmt.Sprintf("10.3.0.%d", h.number) }
func (h *host) frontAddress() string { return fmt.Sprintf("10.1.0.1%d", h.number) }

func targetAddress(n int) string  { return fmt.Sprintf("10.3.0.%d", 100+n) }
func targetAddress6(n int) string { return fmt.Sprintf("fd03::1:%d", n) }

// newTestEnv builds the isolated network of one scenario from network namespaces: a client and one proxy host,
// to which the client routes the load balancer addresses. It starts no targets and no data plane; serve does
// that.
func newTestEnv(t *testing.T, f Factory) *testEnv {
	t.Helper()
	w := &testEnv{T: t, factory: f, net: netns.New(), targets: map[int]*targetHost{}}
	t.Cleanup(w.net.Close)
	w.fabric, w.client = w.net.Namespace("fabric"), w.net.Namespace("client")
	w.fabric.Bridge("front")
	w.fabric.Bridge("back")
	w.fabric.Link("client", w.client, "eth0")
	w.fabric.AddToBridge("front", "client")
	w.client.Address("eth0", clientAddress+"/24", clientAddress6+"/64")
	w.client.Sysctl("ipv6/ip_nonlocal_bind", "1")
	w.client.LocalRoute(manyClients)
	w.client.LocalRoute(manyClients6)
	w.must(w.net.Err())
	w.addHost()
	w.routeVia(w.hosts[0])
	return w
}

// addHost adds the network namespace of a proxy host, between the client's bridge (front) and the targets'
// bridge (back). Failover scenarios add a second one. It runs no data plane until start, and gets no traffic
// until routeVia.
func (w *testEnv) addHost() *host {
	w.Helper()
	n := len(w.hosts) + 1
	name := fmt.Sprintf("lb%d", n)
	h := &host{ns: w.net.Namespace(name), number: n}
	for _, side := range []string{"front", "back"} {
		w.fabric.Link(name+side, h.ns, side)
		w.fabric.AddToBridge(side, name+side)
	}
	h.ns.Sysctl("ipv4/ip_forward", "1")
	h.ns.Sysctl("ipv6/conf/all/forwarding", "1")
	h.ns.Address("front", h.frontAddress()+"/24", fmt.Sprintf("fd01::1%d/64", n))
	h.ns.Address("back", h.backAddress()+"/24", fmt.Sprintf("fd03::%d/64", n))
	h.ns.Route(manyClients, clientAddress)
	h.ns.Route(manyClients6, clientAddress6)
	if w.factory.Addresses == Local {
		for n := 1; n < assignedVIP; n++ {
			h.ns.Address("lo", vip(n, 0).Addr().String()+"/32", vip6(n, 0).Addr().String()+"/128")
		}
	}
	w.must(w.net.Err())
	w.hosts = append(w.hosts, h)
	return h
}

// routeVia routes the client's traffic through h, as a router would after a failover.
func (w *testEnv) routeVia(h *host) {
	w.Helper()
	w.client.Route(vips, h.frontAddress())
	w.client.Route(vips6, fmt.Sprintf("fd01::1%d", h.number))
	w.must(w.net.Err())
}

// serve starts targets 1 to n and a data plane on the first host, and applies the services.
func (w *testEnv) serve(n int, services ...service) *proxy {
	w.Helper()
	for i := 1; i <= n; i++ {
		w.addTarget(i)
	}
	p := w.start(w.hosts[0])
	p.recover(nil)
	p.apply(services...)
	return p
}

func (w *testEnv) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// waitUntil fails the test unless ok returns true within waitTimeout.
func (w *testEnv) waitUntil(desc string, ok func() bool) {
	w.Helper()
	if !wait(waitTimeout, ok) {
		w.Fatalf("timed out waiting until %s", desc)
	}
}

// wait polls ok and reports whether it returned true before the timeout.
func wait(timeout time.Duration, ok func() bool) bool {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(timeout); ; <-tick.C {
		if ok() {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
	}
}
