package builtin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

// echo is a UDP server that replies with its name followed by the request.
type echo struct {
	conn *net.UDPConn
	wg   sync.WaitGroup
}

func listenUDP(t testing.TB, name string, addr netip.AddrPort) *echo {
	t.Helper()
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
	if err != nil {
		t.Fatal(err)
	}
	e := &echo{conn: conn}
	e.wg.Go(func() {
		b := make([]byte, datagramSize)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(b)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				conn.WriteToUDPAddrPort(append([]byte(name+" "), b[:n]...), from)
			}
		}
	})
	t.Cleanup(e.stop)
	return e
}

func (e *echo) stop() {
	e.conn.Close()
	e.wg.Wait()
}

// udpClient is a client with a single UDP flow.
type udpClient struct{ *net.UDPConn }

func newUDPClientFrom(t testing.TB, from netip.Addr, addr netip.AddrPort) udpClient {
	t.Helper()
	c, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.UDPAddrFromAddrPort(addr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return udpClient{c}
}

func newUDPClient(t testing.TB, addr netip.AddrPort) udpClient {
	t.Helper()
	from := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if addr.Addr().Is6() {
		from = netip.IPv6Loopback()
	}
	return newUDPClientFrom(t, from, addr)
}

// query sends a datagram and returns the name of the target that replied, or "" if none did.
func (a udpClient) query(wait time.Duration) string {
	if _, err := a.Write([]byte("hello")); err != nil {
		return ""
	}
	a.SetReadDeadline(time.Now().Add(wait))
	b := make([]byte, 100)
	n, err := a.Read(b)
	if err != nil {
		return ""
	}
	var name, text string
	fmt.Sscan(string(b[:n]), &name, &text)
	if text != "hello" {
		return "garbled: " + string(b[:n])
	}
	return name
}

func (a udpClient) mustQuery(t testing.TB) string {
	t.Helper()
	name := a.query(testTimeout)
	if name == "" {
		t.Fatal("timed out waiting for a UDP reply")
	}
	return name
}

// noReplyTimeout is how long to wait before concluding that no reply will arrive over loopback.
const noReplyTimeout = 100 * time.Millisecond

func udpService(t testing.TB) (s service, m1, m2 *echo) {
	port := freeUDPPort(t, "127.0.1.1", "127.0.1.2", "127.0.0.1")
	m1, m2 = listenUDP(t, "m1", addrPort("127.0.1.1", port)), listenUDP(t, "m2", addrPort("127.0.1.2", port))
	return service{
		name: "dns", protocol: lb.UDP, address: addrPort("127.0.0.1", port), port: port,
		targets: []lb.Target{targetAt("m1", "127.0.1.1"), targetAt("m2", "127.0.1.2")},
	}, m1, m2
}

func freeUDPPort(t testing.TB, addresses ...string) uint16 {
	t.Helper()
	for range 100 {
		port := freePort(t, addresses...)
		free := true
		for _, a := range addresses {
			c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addrPort(a, port)))
			if err != nil {
				free = false
				break
			}
			c.Close()
		}
		if free {
			return port
		}
	}
	t.Fatal("no free port")
	return 0
}

// flowOn opens flows until one reaches the named target.
func flowOn(t testing.TB, addr netip.AddrPort, name string) udpClient {
	t.Helper()
	for range 200 {
		if a := newUDPClient(t, addr); a.mustQuery(t) == name {
			return a
		}
	}
	t.Fatalf("no flow to %s", name)
	return udpClient{}
}

func (p *plane) openFlows() int64 { return p.flows.Load() }

func TestUDPClientIPAffinity(t *testing.T) {
	s, _, _ := udpService(t)
	s.pool.Hash = lb.HashClientIP
	p := start(t, Options{})
	p.apply(s)
	first := newUDPClient(t, s.address).mustQuery(t)
	for range 20 {
		if name := newUDPClient(t, s.address).mustQuery(t); name != first {
			t.Fatalf("target changed from %s to %s", first, name)
		}
	}
}

func TestEmptyAndLargeDatagramsArriveIntact(t *testing.T) {
	port := freeUDPPort(t, "127.0.1.1", "127.0.0.1")
	listenUDP(t, "m1", addrPort("127.0.1.1", port))
	p := start(t, Options{})
	p.apply(service{name: "dns", protocol: lb.UDP, address: addrPort("127.0.0.1", port), port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1")}})
	a := newUDPClient(t, addrPort("127.0.0.1", port))
	for _, size := range []int{0, 1, 1472, 9000, 60000} {
		if _, err := a.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		a.SetReadDeadline(time.Now().Add(testTimeout))
		b := make([]byte, datagramSize)
		if n, err := a.Read(b); err != nil || n != size+3 {
			t.Errorf("sent %d bytes, got %d back, error %v", size, n-3, err)
		}
	}
}

func TestFlowMovesOffUnreachableTarget(t *testing.T) {
	s, m1, _ := udpService(t)
	p := start(t, Options{})
	p.apply(s)
	a := flowOn(t, s.address, "m1")
	m1.stop()
	poll.True(t, testTimeout, "the flow moves to m2", func() bool { return a.query(noReplyTimeout) == "m2" })
	if p.suspected(s.targets[0].Address) == 0 {
		t.Error("Suspect was not called for the stopped target")
	}
	for range 20 { // New flows must avoid m1 too.
		if name := newUDPClient(t, s.address).query(testTimeout); name != "m2" {
			t.Fatalf("new flow: got target %q, want m2", name)
		}
	}
}

func TestFlowMovesOffRemovedTarget(t *testing.T) {
	s, _, _ := udpService(t)
	p := start(t, Options{})
	p.apply(s)
	a := flowOn(t, s.address, "m1")
	p.apply(removed(s))
	if name := a.mustQuery(t); name != "m2" {
		t.Errorf("got target %s, want m2", name)
	}
}

func TestOnlyIdleFlowsExpire(t *testing.T) {
	s, _, _ := udpService(t)
	s.front.IdleTimeout = 200 * time.Millisecond
	p := start(t, Options{})
	p.apply(s)
	newUDPClient(t, s.address).mustQuery(t)
	busy := newUDPClient(t, s.address)
	began := time.Now()
	poll.True(t, testTimeout, "the idle flow ends", func() bool { busy.mustQuery(t); return p.openFlows() == 1 })
	if took := time.Since(began); took < s.front.IdleTimeout/2 {
		t.Errorf("flow ended after %v, before its idle timeout", took)
	}
	poll.True(t, testTimeout, "the second flow ends once it is idle", func() bool { return p.openFlows() == 0 })
}

func TestRecreatedUDPFrontendServesImmediately(t *testing.T) {
	s, _, _ := udpService(t)
	p := start(t, Options{})
	a := newUDPClient(t, s.address)
	for range 20 {
		p.apply(s)
		a.mustQuery(t)
		p.apply()
	}
}

func TestRemovedFrontendClosesFlowsAndSocket(t *testing.T) {
	s, _, _ := udpService(t)
	p := start(t, Options{})
	p.apply(s)
	newUDPClient(t, s.address).mustQuery(t)
	p.apply()
	poll.True(t, testTimeout, "all flows are closed", func() bool { return len(p.Observe().Closing) == 0 && p.openFlows() == 0 })
	poll.True(t, testTimeout, "the socket is free", func() bool {
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.address))
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

func TestFlowLimitPerListener(t *testing.T) {
	s, _, _ := udpService(t)
	other := s
	other.name, other.address = "other", addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
	p := start(t, Options{MaxFlows: 40})
	p.apply(s, other)
	for range 60 {
		newUDPClient(t, s.address).mustQuery(t)
	}
	poll.True(t, testTimeout, "the evicted flows are closed", func() bool { return p.openFlows() <= 10 })
	if n := counter(t, p.metrics.evicted); n != 50 {
		t.Errorf("got %v evicted flows, want 50", n)
	}
	newUDPClient(t, other.address).mustQuery(t)
}

func TestFloodOfOneClientKeepsIdleFlowOfAnother(t *testing.T) {
	s, _, _ := udpService(t)
	p := start(t, Options{MaxFlows: 200})
	p.apply(s)
	quiet := newUDPClientFrom(t, netip.MustParseAddr("127.0.0.9"), s.address)
	quiet.mustQuery(t)
	for range 200 {
		newUDPClient(t, s.address).mustQuery(t)
	}

	before := counter(t, p.metrics.evicted)
	quiet.mustQuery(t)
	if after := counter(t, p.metrics.evicted); before == 0 || after != before {
		t.Errorf("the flood evicted %v flows, and the quiet client's next datagram %v more", before, after-before)
	}
}

func TestFlowLimitPerTenant(t *testing.T) {
	s, _, _ := udpService(t)
	flooded, other := []service{s}, s
	for i := range 3 {
		next := s
		next.name, next.address = fmt.Sprintf("dns%d", i), addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
		flooded = append(flooded, next)
	}
	other.tenant, other.name, other.address = "blue", "other", addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
	p := start(t, Options{MaxFlows: 40})
	p.apply(append(flooded, other)...)
	for range 10 {
		for _, f := range flooded {
			newUDPClient(t, f.address).mustQuery(t)
		}
	}
	poll.True(t, testTimeout, "the tenant uses at most half of the flow limit", func() bool { return p.openFlows() <= 20 })
	for range 10 {
		newUDPClient(t, other.address).mustQuery(t)
	}
}

// When two tenants use up the global flow limit, a third tenant's new flow evicts one of theirs.
func TestGlobalFlowLimitEvictsFromBusiestTenant(t *testing.T) {
	s, _, _ := udpService(t)
	var flooded []service
	for i := range 4 {
		next := s
		next.tenant, next.name, next.address = lb.TenantID(fmt.Sprintf("flood%d", i/2)), fmt.Sprintf("dns%d", i), addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
		flooded = append(flooded, next)
	}
	other := s
	other.tenant, other.name, other.address = "blue", "other", addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
	p := start(t, Options{MaxFlows: 40})
	p.apply(append(flooded, other)...)
	flood := func() {
		for range 12 {
			for _, f := range flooded {
				newUDPClient(t, f.address).mustQuery(t)
			}
		}
	}
	flood()
	quiet := newUDPClient(t, other.address)
	name := quiet.mustQuery(t)
	poll.True(t, testTimeout, "the flow count is within the limit", func() bool { return p.openFlows() <= 40 })
	flood()
	if got := quiet.mustQuery(t); got != name {
		t.Errorf("target changed from %s to %s", name, got)
	}
	if n := p.flowsOf("blue").n.Load(); n != 1 {
		t.Errorf("got %d flows for the third tenant, want 1", n)
	}
}

func TestFlowsEndWithClose(t *testing.T) {
	s, _, _ := udpService(t)
	p := start(t, Options{})
	p.apply(s)
	newUDPClient(t, s.address).mustQuery(t)
	ctx, cancel := canceledContext()
	defer cancel()
	p.Close(ctx)
	if n := p.openFlows(); n != 0 {
		t.Errorf("got %d flows after Close, want 0", n)
	}
}

func TestShutdownDoesNotWaitForFlowsOfTunnelEntry(t *testing.T) {
	dns, _, _ := udpService(t)
	entry := dns
	entry.name, entry.address = "entry", addrPort("127.0.0.1", freeUDPPort(t, "127.0.0.1"))
	entry.front.TunnelEntry = true
	p := start(t, Options{})
	p.apply(dns, entry)

	count := func(s service) int64 {
		before, _ := p.CountConnections()
		newUDPClient(t, s.address).mustQuery(t)
		after, _ := p.CountConnections()
		return after - before
	}
	if ordinary, tunneled := count(dns), count(entry); ordinary != 1 || tunneled != 0 {
		t.Errorf("an ordinary flow counts as %d connections and that of an entry as %d, want 1 and 0", ordinary, tunneled)
	}
}
