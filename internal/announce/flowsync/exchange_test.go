package flowsync

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

const (
	testPort    = 17980
	testTimeout = 30 * time.Second
)

// fakeSharer is a data plane that records what it learns.
type fakeSharer struct {
	changed chan struct{}

	mu        sync.Mutex
	displaced []dataplane.Flow
	// learned holds all lists of each peer, in order.
	learned map[string][][]dataplane.Flow
	// failures is the number of calls to LearnFlows that are yet to fail.
	failures int
	peerLost bool
}

func (s *fakeSharer) DisplacedFlows() []dataplane.Flow {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.displaced
}

func (s *fakeSharer) DisplacedFlowsChanged() <-chan struct{} { return s.changed }

func (s *fakeSharer) LearnFlows(name string, flows []dataplane.Flow) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failures > 0 {
		s.failures--
		return errors.New("injected failure")
	}
	s.learned[name] = append(s.learned[name], flows)
	return nil
}

func (s *fakeSharer) PeerLost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peerLost = true
}

func (s *fakeSharer) displace(flows []dataplane.Flow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.displaced = flows
	wake.Signal(s.changed)
}

func (s *fakeSharer) listsFrom(name string) [][]dataplane.Flow {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.learned[name])
}

// node is a proxy with its own loopback address.
type node struct {
	t       *testing.T
	name    string
	key     *ecdh.PrivateKey
	address netip.Addr
	config  Config

	// start sets these fields.
	flows    *fakeSharer
	exchange *Exchange
	stop     func()
}

// newPool returns three proxies that are not running. Their subnet is random, so that tests can run at once.
func newPool(t *testing.T) (a, b, c *node) {
	subnet := newNonce()
	var nodes []*node
	for i, name := range []string{"a", "b", "c"} {
		key, err := ecdh.X25519().GenerateKey(rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		address := netip.AddrFrom4([4]byte{127, subnet[0] | 1, subnet[1], byte(i + 1)})
		nodes = append(nodes, &node{t: t, name: name, key: key, address: address})
	}

	for _, n := range nodes {
		n.config = Config{Port: loopback.Port(testPort), Addresses: []netip.Prefix{netip.PrefixFrom(n.address, 24)}, ForwardsDirectly: true}
		for _, other := range nodes {
			if other != n {
				p := Peer{Name: other.name, PublicKey: other.key.PublicKey().Bytes(), Addresses: []netip.Addr{other.address}}
				n.config.Peers = append(n.config.Peers, p)
			}
		}
	}
	return nodes[0], nodes[1], nodes[2]
}

func (n *node) start() {
	n.flows = &fakeSharer{changed: make(chan struct{}, 1), learned: map[string][][]dataplane.Flow{}}
	exchange := New(Options{
		Name:    n.name,
		Flows:   n.flows,
		Logger:  slog.New(slog.DiscardHandler),
		Metrics: NewMetrics(prometheus.NewRegistry()),
	})
	exchange.Configure(n.config)
	n.exchange = exchange

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { exchange.Run(ctx, n.key) })
	n.stop = func() {
		cancel()
		running.Wait()
	}
	n.t.Cleanup(n.stop)
}

func (n *node) expectLearned(from *node, want []dataplane.Flow) {
	n.t.Helper()
	poll.True(n.t, testTimeout, n.name+" has the flows of "+from.name, func() bool {
		lists := n.flows.listsFrom(from.name)
		return len(lists) > 0 && sameFlows(lists[len(lists)-1], want)
	})
}

func (n *node) endpoint() string { return netip.AddrPortFrom(n.address, n.config.Port).String() }

// occupyPort opens the node's port without answering on it.
func (n *node) occupyPort() net.Listener {
	listener, err := net.Listen("tcp", n.endpoint())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { listener.Close() })
	return listener
}

// dialFrom connects to the node once it listens.
func (n *node) dialFrom(source netip.Addr) net.Conn {
	var conn net.Conn
	poll.Eventually(n.t, testTimeout, n.name+" listens", func(context.Context) error {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}
		var err error
		conn, err = dialer.Dial("tcp", n.endpoint())
		return err
	})
	n.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(testTimeout))
	return conn
}

func (n *node) secretFor(server *node) []byte {
	send, _, err := membership.FlowSecrets(n.name, n.key, server.name, server.key.PublicKey().Bytes())
	if err != nil {
		n.t.Fatal(err)
	}
	return send
}

func (n *node) failures(operation string) float64 {
	return testutil.ToFloat64(n.exchange.options.Metrics.failures.WithLabelValues(operation))
}

// someFlows returns distinct flows of both families.
func someFlows(count int) []dataplane.Flow {
	var flows []dataplane.Flow
	for i := range count {
		f := dataplane.Flow{
			Client:   netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i >> 16)}), uint16(i)),
			Frontend: lb.Socket{Address: netip.MustParseAddr("192.0.2.200"), Protocol: lb.TCP, Port: 443},
			Target:   netip.AddrFrom4([4]byte{192, 0, 2, byte(i % 5)}),
		}
		if i%2 == 1 {
			f.Client = netip.AddrPortFrom(netip.AddrFrom16([16]byte{0: 0xfd, 15: byte(i >> 16)}), uint16(i))
			f.Frontend = lb.Socket{Address: netip.MustParseAddr("2001:db8::200"), Protocol: lb.UDP, Port: 53}
			f.Target = netip.MustParseAddr("2001:db8::1")
		}
		flows = append(flows, f)
	}
	return flows
}

func sameFlows(a, b []dataplane.Flow) bool {
	return len(a) == len(b) && maps.Equal(setOf(a), setOf(b))
}

func setOf(flows []dataplane.Flow) map[dataplane.Flow]bool {
	set := map[dataplane.Flow]bool{}
	for _, f := range flows {
		set[f] = true
	}
	return set
}

func TestPeersFollowChanges(t *testing.T) {
	a, b, c := newPool(t)
	a.start()
	b.start()
	c.start()

	for _, count := range []int{3, 100_000, 0} {
		flows := someFlows(count)
		a.flows.displace(flows)
		b.expectLearned(a, flows)
		c.expectLearned(a, flows)
	}
}

func TestListsArriveInOrder(t *testing.T) {
	a, b, _ := newPool(t)
	a.start()
	b.start()

	flows := someFlows(200)
	for i := range flows {
		a.flows.displace(flows[:i+1])
		time.Sleep(time.Millisecond)
	}
	b.expectLearned(a, flows)

	byLength := func(x, y []dataplane.Flow) int { return len(x) - len(y) }
	if !slices.IsSortedFunc(b.flows.listsFrom(a.name), byLength) {
		t.Error("an older list replaced a newer one")
	}
}

func TestRestartedProxyFetchesFlows(t *testing.T) {
	a, b, _ := newPool(t)
	flows := someFlows(3)
	a.start()
	b.start()
	a.flows.displace(flows)
	b.expectLearned(a, flows)

	b.stop()
	b.start()
	poll.True(t, testTimeout, "b stops waiting for a and for the stopped c", func() bool { return len(b.exchange.Awaited()) == 0 })
	if lists := b.flows.listsFrom(a.name); len(lists) == 0 || !sameFlows(lists[0], flows) {
		t.Errorf("b stopped waiting with the lists %v", lists)
	}
}

func TestUnresponsivePeerGetsFlowsWhenItRecovers(t *testing.T) {
	a, b, c := newPool(t)
	hung := b.occupyPort()
	flows := someFlows(3)
	a.start()
	c.start()
	a.flows.displace(flows)
	c.expectLearned(a, flows)

	b.config.ForwardsDirectly = false // Only a notification makes b fetch.
	b.start()
	poll.True(t, testTimeout, "b fails to listen", func() bool { return b.failures("listen") > 0 })
	hung.Close()
	b.expectLearned(a, flows)
}

func TestPeerIsFailingUntilItAnswers(t *testing.T) {
	a, b, _ := newPool(t)
	a.start()
	poll.True(t, testTimeout, "requests to b fail", func() bool { return a.exchange.Failing(b.name) })

	b.start()
	poll.True(t, testTimeout, "requests to b succeed", func() bool { return !a.exchange.Failing(b.name) })
}

func TestFailureToLearnIsRetried(t *testing.T) {
	a, b, _ := newPool(t)
	a.start()
	b.start()
	b.expectLearned(a, nil)

	b.flows.mu.Lock()
	b.flows.failures = 2
	b.flows.mu.Unlock()
	flows := someFlows(3)
	a.flows.displace(flows)
	b.expectLearned(a, flows)
}

func TestIdleProxySendsNothing(t *testing.T) {
	a, _, _ := newPool(t)
	a.config.ForwardsDirectly = false
	a.start()
	a.flows.displace(nil)

	// The peers are not running, so any request would fail.
	time.Sleep(100 * time.Millisecond)
	if requests := a.failures("notify") + a.failures("fetch"); requests > 0 {
		t.Errorf("sent %v requests", requests)
	}
	if awaited := a.exchange.Awaited(); len(awaited) > 0 {
		t.Errorf("waits for %v", awaited)
	}
}

func TestLostPeerReachesDataplane(t *testing.T) {
	a, _, _ := newPool(t)
	a.start()
	a.exchange.PeerLost()
	poll.True(t, testTimeout, "the data plane learns of the loss", func() bool {
		a.flows.mu.Lock()
		defer a.flows.mu.Unlock()
		return a.flows.peerLost
	})
}

func TestServerRejectsForgedRequests(t *testing.T) {
	a, b, c := newPool(t)
	a.start()
	if _, err := sendRequest(a.dialFrom(b.address), b.secretFor(a), fetchRequest); err != nil {
		t.Fatalf("a genuine request failed: %v", err)
	}

	for _, tc := range []struct {
		name   string
		source netip.Addr
		secret []byte
	}{
		{"unknown address", c.address.Next(), b.secretFor(a)},
		{"address of another peer", c.address, b.secretFor(a)},
		{"secret for another server", b.address, b.secretFor(c)},
		{"secret of the opposite direction", b.address, a.secretFor(b)},
	} {
		if _, err := sendRequest(a.dialFrom(tc.source), tc.secret, fetchRequest); err == nil {
			t.Errorf("%s: the request succeeded", tc.name)
		}
	}
}

func readChallenge(t *testing.T, conn net.Conn) []byte {
	t.Helper()
	challenge := make([]byte, challengeSize)
	if _, err := io.ReadFull(conn, challenge); err != nil {
		t.Fatal(err)
	}
	return challenge
}

func TestServerRejectsReplayedRequest(t *testing.T) {
	a, b, _ := newPool(t)
	a.start()

	first := a.dialFrom(b.address)
	r := request{challenge: readChallenge(t, first), kind: fetchRequest, nonce: newNonce()}
	r.signature = r.sign(b.secretFor(a))
	first.Write(r.encode())
	if _, err := receiveReply(first, b.secretFor(a), r); err != nil {
		t.Fatalf("the original request failed: %v", err)
	}

	second := a.dialFrom(b.address)
	readChallenge(t, second)
	second.Write(r.encode())
	if reply, _ := io.ReadAll(second); len(reply) > 0 {
		t.Errorf("the replayed request got %d bytes", len(reply))
	}
}

func TestClientRejectsInvalidReplies(t *testing.T) {
	secret := []byte("secret")
	for _, tc := range []struct {
		name  string
		reply func(net.Conn, request)
		want  error
	}{
		{"genuine", func(conn net.Conn, r request) { sendReply(conn, secret, r, nil) }, nil},
		{"missing", func(net.Conn, request) {}, errBadReply},
		{"forged", func(conn net.Conn, r request) { sendReply(conn, []byte("guess"), r, nil) }, errBadReply},
		{"replayed", func(conn net.Conn, r request) {
			r.nonce = newNonce()
			sendReply(conn, secret, r, nil)
		}, errBadReply},
		{"oversized", func(conn net.Conn, _ request) { conn.Write(make([]byte, maxListSize+1024)) }, errTooLarge},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a, b, _ := newPool(t)
			listener := a.occupyPort()
			go func() {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if r, err := receiveRequest(conn); err == nil {
					tc.reply(conn, r)
				}
			}()

			if _, err := sendRequest(a.dialFrom(b.address), secret, fetchRequest); !errors.Is(err, tc.want) {
				t.Errorf("got error %v, want %v", err, tc.want)
			}
		})
	}
}

func TestConnectionLimitClosesOldest(t *testing.T) {
	var set connections
	oldest, newest := net.Pipe()
	defer newest.Close()
	set.add(oldest, 1)
	set.add(newest, 1)

	oldest.SetDeadline(time.Now().Add(testTimeout))
	if _, err := oldest.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("reading the oldest connection returned %v", err)
	}
	if len(set.open) != 1 || set.open[0] != newest {
		t.Errorf("the set holds %v", set.open)
	}
}

func TestDecodeRejectsInvalidLists(t *testing.T) {
	list := encodeFlows(someFlows(1))
	for length := 1; length < len(list); length++ {
		if _, err := decodeFlows(list[:length]); !errors.Is(err, errMalformed) {
			t.Errorf("the first %d bytes: got error %v", length, err)
		}
	}

	const clientSize = 7
	copy(list[len(list)-clientSize-4:], []byte{0xff, 0xff, 0xff, 0xff})
	if _, err := decodeFlows(list); !errors.Is(err, errTooLarge) {
		t.Errorf("too many clients: got error %v", err)
	}
}

func TestPathsPreferSharedSubnet(t *testing.T) {
	own4, own6 := netip.MustParsePrefix("192.0.2.1/24"), netip.MustParsePrefix("2001:db8::1/64")
	config := Config{Port: testPort, Addresses: []netip.Prefix{own4, own6}}
	routed, onLink := netip.MustParseAddr("198.51.100.2"), netip.MustParseAddr("2001:db8::2")

	got := config.pathsTo(Peer{Addresses: []netip.Addr{routed, onLink}})
	if want := []path{{from: own6.Addr(), to: netip.AddrPortFrom(onLink, testPort)}}; !slices.Equal(got, want) {
		t.Errorf("with a shared subnet: got %v, want %v", got, want)
	}

	got = config.pathsTo(Peer{Addresses: []netip.Addr{routed}})
	if want := []path{{from: own4.Addr(), to: netip.AddrPortFrom(routed, testPort)}}; !slices.Equal(got, want) {
		t.Errorf("without a shared subnet: got %v, want %v", got, want)
	}
}
