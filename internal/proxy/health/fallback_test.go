package health

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// fakeNode holds the responses of a Node's health port and of its node ports.
type fakeNode struct{ health, nodePorts error }

// fakeCluster has the Nodes a1 and a2.
type fakeCluster struct {
	mu         sync.Mutex
	node, peer fakeNode
}

func (w *fakeCluster) setNode(n fakeNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.node = n
}

func (w *fakeCluster) respond(to netip.AddrPort, c lb.Check) error {
	w.mu.Lock()
	n := w.node
	if to.Addr() == a2 {
		n = w.peer
	}
	w.mu.Unlock()

	err := n.nodePorts
	if to.Port() == c.Port {
		err = n.health
	}
	if errors.Is(err, errTimedOut) {
		time.Sleep(c.Timeout)
	}
	return err
}

func (w *fakeCluster) probe(p lb.Probe) error {
	return w.respond(netip.AddrPortFrom(p.Address, p.Check.Port), p.Check)
}

func TestNodePortsDecideWhileHealthPortIsUnreachable(t *testing.T) {
	refused := fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)
	dropped := fmt.Errorf("%w: %w", errConnecting, errTimedOut)
	var (
		working     = fakeNode{}
		noServer    = fakeNode{health: refused}
		firewalled  = fakeNode{health: dropped}
		unavailable = fakeNode{health: statusError(503)}
		hung        = fakeNode{health: errTimedOut}
		noPods      = fakeNode{nodePorts: refused}
		closed      = fakeNode{refused, refused}
		onlyAlive   = fakeNode{dropped, refused}
		dead        = fakeNode{dropped, dropped}

		both      = []netip.Addr{a1, a2}
		tcp       = lb.Fallback{Nodes: both, TCPPorts: [][]uint16{{30080}}}
		bypassed  = lb.Fallback{Nodes: both, TCPPorts: tcp.TCPPorts, BypassesNodes: true}
		udp       = lb.Fallback{Nodes: both, OtherPort: 30053}
		local     = lb.Fallback{Nodes: both, TCPPorts: tcp.TCPPorts, Local: true}
		localUDP  = lb.Fallback{Nodes: both, OtherPort: 30053, Local: true}
		elsewhere = lb.Fallback{Nodes: both[1:], TCPPorts: tcp.TCPPorts, Local: true}
	)

	// Each state lasts 7 s. The Node must be healthy without interruption, except that the last state
	// removes it if fails is set.
	for name, test := range map[string]struct {
		fallback lb.Fallback
		peer     fakeNode
		states   []fakeNode
		fails    bool
	}{
		"Cilium restarts":             {local, working, []fakeNode{working, noServer, noServer, unavailable, working}, false},
		"Cilium restarts with UDP":    {localUDP, working, []fakeNode{noPods, closed, unavailable, noPods}, false},
		"proxy starts without Cilium": {local, working, []fakeNode{noServer}, false},
		"no ready Pod":                {elsewhere, working, []fakeNode{noServer}, true},
		"stale list of ready Pods":    {local, closed, []fakeNode{working, closed}, true},
		"503 for a Service":           {local, working, []fakeNode{working, unavailable}, true},
		"503 lasts after a restart":   {local, working, []fakeNode{noServer, unavailable, unavailable}, true},
		"503 for the Node":            {tcp, working, []fakeNode{noServer, unavailable}, true},
		"hung health server":          {tcp, working, []fakeNode{working, hung}, true},
		"Service without Pods":        {tcp, closed, []fakeNode{closed, closed}, false},
		"dead Node with UDP":          {udp, closed, []fakeNode{closed, dead}, true},
		"firewall on one Node":        {tcp, working, []fakeNode{working, firewalled, dead}, true},
		"firewall on all with UDP":    {udp, onlyAlive, []fakeNode{onlyAlive, dead}, true},
		"firewall and no Pods":        {tcp, noPods, []fakeNode{onlyAlive, onlyAlive}, false},
		"reboot with kube-proxy":      {udp, noPods, []fakeNode{closed}, true},
		"reboot without kube-proxy":   {tcp, noServer, []fakeNode{noServer, closed}, true},
		"reboot behind a firewall":    {tcp, firewalled, []fakeNode{firewalled, onlyAlive}, true},
		"bypassed Node dies":          {bypassed, dead, []fakeNode{noServer, firewalled}, true},
		"bypassed Node was dead":      {bypassed, noServer, []fakeNode{firewalled}, true},
		"bypassed with a firewall":    {bypassed, firewalled, []fakeNode{firewalled, firewalled}, false},
		"reboot of all Nodes":         {tcp, closed, []fakeNode{working, closed}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &fakeCluster{node: test.states[0], peer: test.peer}
				c := newChecker(Options{}, w.probe)
				c.connect = w.respond
				defer closeAndWait(c)
				c.SetFallbacks("t", lb.Fallbacks{check: {&test.fallback}})
				c.SetProbes(probesByTenant{"t": set(p1, p2)})

				settled := time.Now().Add(2500 * time.Millisecond)
				for i, n := range test.states {
					w.setNode(n)
					advance(7 * time.Second)
					d, _ := c.Detail(p1)
					if test.fails && i == len(test.states)-1 {
						advance(time.Second)
						expectStatus(t, c, p1, lb.Unhealthy)
					} else if d.Status != lb.Healthy || d.Since.After(settled) {
						t.Fatalf("state %d: got %+v, want a Node that stayed healthy", i, d)
					}
				}
			})
		})
	}
}

func TestRebootedNodeWaitsForItsRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)
		w := &fakeCluster{node: fakeNode{refused, refused}}
		c := newChecker(Options{}, w.probe)
		c.connect = w.respond
		defer closeAndWait(c)
		c.SetFallbacks("t", lb.Fallbacks{check: {{Nodes: []netip.Addr{a1, a2}, TCPPorts: [][]uint16{{30080}}}}})
		c.SetProbes(probesByTenant{"t": set(p1, p2)})
		advance(time.Minute)

		w.setNode(fakeNode{nodePorts: refused})
		advance(time.Minute)
		expectStatus(t, c, p1, lb.Unhealthy)

		w.setNode(fakeNode{})
		advance(5 * time.Second)
		expectStatus(t, c, p1, lb.Healthy)
	})
}

func TestCheckOnceAgreesOnNodeWithoutHealthPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &fakeCluster{node: fakeNode{health: fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)}}
		c := newChecker(Options{}, w.probe)
		c.connect = w.respond
		defer closeAndWait(c)
		c.SetFallbacks("t", lb.Fallbacks{check: {{Nodes: []netip.Addr{a1}, TCPPorts: [][]uint16{{30080}}}}})
		c.SetProbes(probesByTenant{"t": set(p1)})
		advance(time.Minute)
		if err := c.CheckOnce(p1); err != nil {
			t.Errorf("a Node whose node port is open fails: %v", err)
		}

		dropped := fmt.Errorf("%w: %w", errConnecting, errTimedOut)
		w.setNode(fakeNode{dropped, dropped})
		if c.CheckOnce(p1) == nil {
			t.Error("a dead Node passes")
		}
	})
}

// newCheckerWithoutHealthPorts returns a Checker for Nodes that refuse all connections for which isOpen is false.
func newCheckerWithoutHealthPorts(isOpen func(netip.AddrPort) bool) *Checker {
	refused := fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)
	c := newChecker(Options{}, func(lb.Probe) error { return refused })
	c.connect = func(to netip.AddrPort, _ lb.Check) error {
		if isOpen(to) {
			return nil
		}
		return refused
	}
	return c
}

func TestOneNamespaceCannotRemoveANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const working = 31000
		var hostile []uint16
		for i := range uint16(100) {
			hostile = append(hostile, 30000+i)
		}
		c := newCheckerWithoutHealthPorts(func(to netip.AddrPort) bool {
			return to.Port() == working || to.Addr() == a2 && to.Port() != check.Port
		})
		defer closeAndWait(c)
		c.SetFallbacks("t", lb.Fallbacks{check: {{Nodes: []netip.Addr{a1, a2}, TCPPorts: [][]uint16{hostile, {working}}}}})
		c.SetProbes(probesByTenant{"t": set(p1, p2)})

		advance(10 * time.Second)
		expectStatus(t, c, p1, lb.Healthy)
	})
}

func TestFallbacksStayWithinTheRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, seconds = 1, 600
		var connections atomic.Int64
		c := newCheckerWithoutHealthPorts(func(netip.AddrPort) bool {
			connections.Add(1)
			return false
		})
		defer closeAndWait(c)
		f := &lb.Fallback{Nodes: []netip.Addr{a1, a2}, TCPPorts: [][]uint16{{30001, 30002, 30003}}, OtherPort: 30053}
		c.SetRateLimits(map[lb.TenantID]int{"t": limit})
		c.SetFallbacks("t", lb.Fallbacks{check: {f}})
		c.SetProbes(probesByTenant{"t": set(p1, p2)})

		advance(seconds * time.Second)
		if got := connections.Load(); got > limit*seconds*11/10 {
			t.Errorf("got %d connections in %d s, want about %d per second", got, seconds, limit)
		}
		expectStatus(t, c, p1, lb.Healthy)
	})
}
