package announce

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/bgp"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// step is the time between the hub's updates of the proxies.
	step = 50 * time.Millisecond
	// settleTime is enough for the proxies to agree after any event, and to publish their status.
	settleTime = 5 * time.Second
	// Three silent intervals end 200 to 400 ms after a failure.
	beforeFailover = 150 * time.Millisecond
	afterFailover  = 450 * time.Millisecond

	foreignMAC = "02:ff:ff:ff:ff:ff"
)

// Every node has subnet4 and subnet6 on eth0, and otherSubnet on eth1.
var (
	subnet4     = netip.MustParsePrefix("192.0.2.0/24")
	subnet6     = netip.MustParsePrefix("2001:db8::/64")
	otherSubnet = netip.MustParsePrefix("198.51.100.0/24")

	address4      = netip.MustParseAddr("192.0.2.200")
	address6      = netip.MustParseAddr("2001:db8::200")
	otherAddress  = netip.MustParseAddr("198.51.100.200")
	remoteAddress = netip.MustParseAddr("203.0.113.1")
)

// lan simulates the hosts of a pool, their network and the hub, on the fake clock of a synctest
// bubble. Packets take no time.
//
// Time passes only in advance, which returns when all proxies are idle. Between such calls, a test can
// read and change the fields of the lan and its nodes without the lock.
type lan struct {
	t       *testing.T
	nodes   []*node
	running sync.WaitGroup
	// done is closed at the end of the test.
	done chan struct{}

	// pool and passwords are the settings in the hub. Replace their parts instead of modifying them.
	pool      v1alpha1.ProxyPoolSpec
	passwords map[string][]byte
	// hasLeases makes the proxies renew Leases. Without it, they behave like an earlier version.
	hasLeases bool
	// router is the default router of the nodes that have a default route, or invalid.
	router         netip.Addr
	routerIsSilent bool

	mu sync.Mutex
	// foreign holds the addresses of a host that is not a proxy.
	foreign map[netip.Addr]bool
	// clientCache is a client's ARP cache. It holds the node that last announced each address.
	clientCache map[netip.Addr]string
}

// node is the host of a proxy.
type node struct {
	lan  *lan
	name string
	key  *ecdh.PrivateKey
	// process is nil while the proxy does not run.
	process *process

	// The network. An isolated node has a carrier but reaches nobody. A firewalled node exchanges
	// ARP packets but no heartbeats. session is the state of all of its BGP sessions.
	links                []link
	isolated, firewalled bool
	session              bgp.Session
	lostRouter           bool
	// isOff is like isolated, for a host without power.
	isOff bool
	// datagrams counts those that peers have sent through this node.
	datagrams int

	// The kernel. restricted lists the interfaces of the calls to RestrictARP.
	faults          map[operation]error
	tables          map[netip.Prefix]*relayTable
	restricted      []string
	hasDefaultRoute bool
	// speaker is the last one that was started.
	speaker *fakeSpeaker

	// The data plane.
	forwardsInKernel bool
	frontends        []*lb.Frontend
	dataplane        Dataplane
	fitness          v1alpha1.ProxyFitness
	// findings are the faults that the node knows. It learns of the unnoticed ones when it tests an address.
	findings, unnoticed map[netip.Addr]verdict.Finding
	// arrivals counts the new connections from neighbors.
	arrivals uint64
	// exchange is nil unless the data plane shares flows.
	exchange flowExchange

	// The Proxy object in the hub, and the last configuration that the node received.
	draining, fenced bool
	reported         v1alpha1.ProxyAnnouncement
	hubUnreachable   bool
	config           *Config
	// renewed is when the running process last renewed its Lease, if lan.hasLeases.
	renewed time.Time
	// taken is the last Status.Taken, which package controller saves.
	taken []netip.Addr
	// awaitsConfirmation makes the proxy start as package controller does after a reboot.
	awaitsConfirmation bool
}

// simulate runs a test on an empty lan.
func simulate(t *testing.T, test func(*testing.T, *lan)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lan{
			t:           t,
			done:        make(chan struct{}),
			foreign:     map[netip.Addr]bool{},
			clientCache: map[netip.Addr]string{},
		}
		defer l.close()
		test(t, l)
	})
}

func (l *lan) close() {
	for _, n := range l.nodes {
		if n.process != nil {
			n.kill()
		}
	}
	l.running.Wait()
	close(l.done)
}

func (l *lan) lock() (unlock func()) {
	l.mu.Lock()
	return l.mu.Unlock
}

// add returns a node whose proxy is not running yet.
func (l *lan) add(name string) *node {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		l.t.Fatal(err)
	}

	n := &node{
		lan:       l,
		name:      name,
		key:       key,
		session:   bgp.Session{Established: true, IPv4: true, IPv6: true},
		findings:  map[netip.Addr]verdict.Finding{},
		unnoticed: map[netip.Addr]verdict.Finding{},
		faults:    map[operation]error{},
		tables:    map[netip.Prefix]*relayTable{},
	}
	l.nodes = append(l.nodes, n)
	id := 10 + len(l.nodes)
	n.addLink(0, fmt.Sprintf("192.0.2.%d/24", id))
	n.addLink(0, fmt.Sprintf("2001:db8::%d/64", id))
	n.addLink(1, fmt.Sprintf("198.51.100.%d/24", id))
	return n
}

func (l *lan) addThree() (a, b, c *node) {
	return l.add("a"), l.add("b"), l.add("c")
}

// start starts all proxies with the given frontends, and lets them settle.
func (l *lan) start(frontends ...*lb.Frontend) {
	l.serve(frontends...)
	for _, n := range l.nodes {
		n.start()
	}
	l.settle()
}

// serve replaces the frontends of all nodes.
func (l *lan) serve(frontends ...*lb.Frontend) {
	for _, n := range l.nodes {
		n.serve(frontends...)
	}
}

func (l *lan) settle() { l.run(settleTime) }

func (l *lan) run(d time.Duration) {
	for range d / step {
		l.syncHub()
		l.advance(step)
	}
}

// advance moves the fake clock, and waits until all proxies are idle.
func (l *lan) advance(d time.Duration) {
	// Passing through the lock orders the test's accesses before those of the proxies.
	unlock := l.lock()
	unlock()

	time.Sleep(d)
	synctest.Wait()
}

// syncHub passes each proxy's status to its peers, as package controller does through the hub.
func (l *lan) syncHub() {
	for _, n := range l.nodes {
		if l.hasLeases && n.process != nil && !n.hubUnreachable && time.Since(n.renewed) >= verdict.RenewInterval {
			n.renewed = time.Now()
		}
		if n.process != nil && !n.hubUnreachable && n.status() != nil {
			n.reported = n.status().ProxyAnnouncement
			if !n.fenced && n.process.coordinator.Disputed() {
				n.process.coordinator.HubAnswered()
			}
		}
	}

	for _, n := range l.nodes {
		config := l.configFor(n)
		if n.hubUnreachable || reflect.DeepEqual(config, n.config) {
			continue
		}
		n.config = config
		if n.process != nil {
			n.process.coordinator.Configure(config)
		}
	}
}

func (l *lan) configFor(n *node) *Config {
	config := &Config{Pool: l.pool, Passwords: l.passwords, Draining: n.draining}
	for _, other := range l.nodes {
		if other == n {
			continue
		}
		key, _ := base64.StdEncoding.DecodeString(other.reported.PublicKey)
		established := slices.ContainsFunc(other.reported.BGPSessions, func(s v1alpha1.BGPSession) bool { return s.Established })
		config.Peers = append(config.Peers, Peer{
			Name:      other.name,
			PublicKey: key,
			Fenced:    other.fenced,
			Subnets:   other.reported.Subnets,
			Links:     other.reported.Links,

			ExtraAddresses: other.reported.ExtraAddresses,
			Advertises:     established && !other.draining,
		})
	}
	return config
}

// addLink adds an address to interface eth<number>.
func (n *node) addLink(number int, address string) {
	n.links = append(n.links, link{
		address: netip.MustParsePrefix(address),
		index:   2 + number,
		name:    fmt.Sprintf("eth%d", number),
		mac:     fmt.Sprintf("02:00:00:00:%02x:%02x", number, n.name[0]),
		up:      true,
	})
	n.notifyLinks()
}

func (n *node) removeLink(subnet netip.Prefix) {
	n.links = slices.DeleteFunc(n.links, func(l link) bool { return l.address.Masked() == subnet })
	n.notifyLinks()
}

func (n *node) unplug(name string) { n.setCarrier(name, false) }
func (n *node) plugIn(name string) { n.setCarrier(name, true) }

func (n *node) setCarrier(name string, up bool) {
	for i := range n.links {
		if n.links[i].name == name {
			n.links[i].up = up
		}
	}
	n.notifyLinks()
}

func (n *node) notifyLinks() {
	if n.process != nil {
		n.process.linksChanged.Store(true)
	}
}

// linkOn returns the node's link on a subnet, or a zero link, which is down.
func (n *node) linkOn(subnet netip.Prefix) link {
	for _, l := range n.links {
		if l.address.Masked() == subnet {
			return l
		}
	}
	return link{}
}

func (n *node) isConnected(subnet netip.Prefix) bool {
	return !n.isolated && !n.isOff && n.linkOn(subnet).up
}

// neighbors returns the other nodes that n reaches on a subnet.
func (n *node) neighbors(subnet netip.Prefix) []*node {
	var neighbors []*node
	for _, other := range n.lan.nodes {
		if other != n && n.isConnected(subnet) && other.isConnected(subnet) {
			neighbors = append(neighbors, other)
		}
	}
	return neighbors
}

// newProcess returns a process whose Coordinator has no configuration and does not run yet.
func (n *node) newProcess() *process {
	p := &process{
		node:    n,
		inbox:   make(chan func(), 4096),
		metrics: NewMetrics(prometheus.NewRegistry()),
	}
	p.coordinator = newCoordinator(Options{
		Name:             n.name,
		ForwardsInKernel: n.forwardsInKernel,
		Fitness:          &fakeFitness{node: n},
		Logger:           slog.New(slog.DiscardHandler),
		Metrics:          p.metrics,
	}, p)
	p.coordinator.flows.exchange = n.exchange
	return p
}

// start starts the proxy from its checkpoint.
func (n *node) start() {
	// Proxies that start at different times never tick at once, so their order is deterministic.
	n.lan.advance(time.Millisecond)

	p := n.newProcess()
	n.process = p
	n.renewed = time.Time{}
	if n.config != nil {
		p.coordinator.Configure(n.config)
		p.coordinator.Resume(n.taken)
		if n.awaitsConfirmation {
			p.coordinator.AwaitConfirmation()
		}
	}
	p.coordinator.Apply(frontendChanges(nil, n.frontends), n.dataplane)

	var ctx context.Context
	ctx, p.cancel = context.WithCancelCause(context.Background())
	go p.receivePackets()
	n.lan.running.Go(func() {
		if err := p.coordinator.Run(ctx, n.key); err != nil {
			n.lan.t.Errorf("%s failed: %v", n.name, err)
		}
	})
	synctest.Wait()
}

func (p *process) receivePackets() {
	for {
		select {
		case receive := <-p.inbox:
			receive()
		case <-p.node.lan.done:
			return
		}
	}
}

// stop begins an orderly shutdown. cause may be nil.
func (n *node) stop(cause error) {
	n.process.cancel(cause)
	synctest.Wait()
}

// kill ends the process without a shutdown. The kernel keeps running.
func (n *node) kill() {
	synctest.Wait() // The test may have woken a proxy that is sending to this one.
	p := n.process
	if status := n.status(); status != nil {
		n.taken = status.Taken.UnsortedList()
	}

	unlock := n.lan.lock()
	p.killed = true
	n.process = nil
	unlock()
	p.cancel(nil)
	synctest.Wait()
}

func (n *node) powerOff() {
	n.isOff = true
	clear(n.tables)
	if n.process != nil {
		n.kill()
	}
}

func (n *node) powerOn() {
	n.isOff = false
	if n.process == nil {
		n.start()
	}
}

// serve replaces the frontends, as a new version of the configuration does.
func (n *node) serve(frontends ...*lb.Frontend) {
	changes := frontendChanges(n.frontends, frontends)
	n.frontends = frontends
	n.dataplane.Version.ResourceVersion++
	if n.process != nil {
		n.process.coordinator.Apply(changes, n.dataplane)
	}
}

// reportDataplane tells the Coordinator about a change of n.dataplane.
func (n *node) reportDataplane() { n.process.coordinator.Apply(nil, n.dataplane) }

func frontendChanges(before, after []*lb.Frontend) []lb.FrontendChange {
	var changes []lb.FrontendChange
	for _, f := range before {
		if !slices.Contains(after, f) {
			changes = append(changes, lb.FrontendChange{ID: f.ID, Old: f})
		}
	}
	for _, f := range after {
		if !slices.Contains(before, f) {
			changes = append(changes, lb.FrontendChange{ID: f.ID, New: f})
		}
	}
	return changes
}

func frontend(a netip.Addr, mode lb.AnnounceMode) *lb.Frontend {
	return &lb.Frontend{ID: lb.FrontendID{Address: a, Port: 80}, Announce: mode}
}

func viaLayer2(a netip.Addr) *lb.Frontend { return frontend(a, lb.AnnounceLayer2) }
func viaBGP(a netip.Addr) *lb.Frontend    { return frontend(a, lb.AnnounceBGP) }

// manyFrontends returns enough layer 2 frontends in subnet4 that each of three proxies owns some.
func manyFrontends() []*lb.Frontend {
	var frontends []*lb.Frontend
	for i := range byte(30) {
		frontends = append(frontends, viaLayer2(netip.AddrFrom4([4]byte{192, 0, 2, 100 + i})))
	}
	return frontends
}

func (n *node) status() *Status { return n.process.coordinator.Status() }

// answersOn returns the interface on which the node answers for an address, or "".
func (n *node) answersOn(a netip.Addr) string {
	if n.process == nil {
		return ""
	}
	for _, r := range n.process.responders {
		if r.owned[a] {
			return r.link.name
		}
	}
	return ""
}

// owned returns the addresses of the node's frontends for which it answers.
func (n *node) owned() []netip.Addr {
	var owned []netip.Addr
	for _, f := range n.frontends {
		if n.answersOn(f.ID.Address) != "" {
			owned = append(owned, f.ID.Address)
		}
	}
	return owned
}

// answering returns the names of the nodes that answer for an address, separated by spaces.
func (l *lan) answering(a netip.Addr) string {
	var names []string
	for _, n := range l.nodes {
		if n.answersOn(a) != "" {
			names = append(names, n.name)
		}
	}
	return strings.Join(names, " ")
}

// ownerOf returns the only node that answers for an address.
func (l *lan) ownerOf(a netip.Addr) *node {
	l.t.Helper()
	answering := l.answering(a)
	for _, n := range l.nodes {
		if n.name == answering {
			return n
		}
	}
	l.t.Fatalf("%q answer for %s, want exactly one proxy", answering, a)
	return nil
}

// expectOwner checks that only the owner answers for an address, and that clients have learned so.
func (l *lan) expectOwner(a netip.Addr, owner string) {
	l.t.Helper()
	if got := l.answering(a); got != owner {
		l.t.Fatalf("%q answer for %s, want %q", got, a, owner)
	}
	if got := l.clientCache[a]; got != owner {
		l.t.Fatalf("clients send %s to %q, want %q", a, got, owner)
	}
}

// expectSharedBy checks that the hash divides the first owner's addresses among the owners.
func (l *lan) expectSharedBy(owners ...*node) {
	l.t.Helper()
	var names []string
	for _, n := range owners {
		names = append(names, n.name)
	}
	for _, f := range owners[0].frontends {
		l.expectOwner(f.ID.Address, lb.Owner(f.ID.Address, names))
	}
}

// expectAnswering checks which nodes answer for each of the addresses.
func (l *lan) expectAnswering(want string, addresses ...netip.Addr) {
	l.t.Helper()
	if len(addresses) == 0 {
		l.t.Fatal("there is no address to check")
	}
	for _, a := range addresses {
		if got := l.answering(a); got != want {
			l.t.Fatalf("%q answer for %s, want %q", got, a, want)
		}
	}
}

// expectRing checks the other hosts in the node's relay table for subnet4, in order.
func (n *node) expectRing(others ...*node) {
	t := n.lan.t
	t.Helper()
	table := n.tables[subnet4]
	if table == nil {
		t.Fatalf("%s has no relay table", n.name)
	}
	if len(table.Hops) != len(others) {
		t.Fatalf("%s relays to %v, want %d hosts", n.name, table.Hops, len(others))
	}

	for i, other := range others {
		want := other.linkOn(subnet4)
		if hop := table.Hops[i]; hop.Address != want.address.Addr() || hop.MAC != want.mac {
			t.Fatalf("hop %d of %s is %v, want %s", i, n.name, hop, other.name)
		}
	}
}

// expectProblem checks the reason of the proxy's problem, and a part of its message.
func (n *node) expectProblem(reason, text string) {
	n.lan.t.Helper()
	got := n.status().Problem
	if got.Reason != reason || !strings.Contains(got.Message, text) {
		n.lan.t.Fatalf("%s has problem %+v, want reason %q and text %q", n.name, got, reason, text)
	}
}

// expectUnreachable checks the problem that the proxy reports to the tenant of a frontend.
func (n *node) expectUnreachable(f *lb.Frontend, reason, text string) {
	n.lan.t.Helper()
	got := n.status().Unreachable[VIP{Address: f.ID.Address, Mode: f.Announce}]
	if got.Reason != reason || !strings.Contains(got.Message, text) {
		n.lan.t.Fatalf("%s reports %+v for %s, want reason %q and text %q", n.name, got, f.ID.Address, reason, text)
	}
}

func (n *node) expectAllReachable() {
	n.lan.t.Helper()
	if got := n.status().Unreachable; len(got) > 0 {
		n.lan.t.Fatalf("%s reports unreachable VIPs: %+v", n.name, got)
	}
}

func (n *node) expectHealthy() {
	n.lan.t.Helper()
	n.expectProblem("", "")
	n.expectAllReachable()
}
