// Package flowsync shares displaced flows between the proxies of a pool, so that directly forwarded
// connections keep their target when their address moves. A flow is displaced if the targets have changed
// since it began, and the hash of its client now selects another one. Only the proxy that cached it knows its
// target.
//
//	proxy whose list changed ── notify ─▶ peer
//	                         ◀─ fetch ─── peer ─▶ LearnFlows
//
// Each request uses its own TCP connection, and is retried until it succeeds. A proxy also fetches when it
// starts. It fetches from a peer one request at a time, so it never applies an older list after a newer one.
//
// Start reading at Exchange.Run. protocol.go describes the messages.
package flowsync

import (
	"context"
	"crypto/ecdh"
	"log/slog"
	"net/netip"
	"reflect"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Options configures an Exchange.
type Options struct {
	// Name is the name of the Proxy.
	Name    string
	Flows   dataplane.FlowSharer
	Logger  *slog.Logger
	Metrics *Metrics
}

// Config describes the pool.
type Config struct {
	// Port is the TCP port of all proxies.
	Port uint16
	// Addresses are this proxy's addresses as its peers know them, with their prefix lengths.
	Addresses []netip.Prefix
	Peers     []Peer
	// ForwardsDirectly is true if this proxy has frontends that need the peers' flows. Otherwise, it fetches
	// a list only when it is notified.
	ForwardsDirectly bool
}

// Peer is another proxy of the pool.
type Peer struct {
	Name      string
	PublicKey []byte
	Addresses []netip.Addr
}

// Exchange sends this proxy's displaced flows to its peers, and passes theirs to the data plane. It is
// safe for concurrent use. Only Run blocks.
type Exchange struct {
	options              Options
	configured, peerLost chan struct{}
	goroutines           sync.WaitGroup
	// listeners holds the functions that stop the listeners. Only Run uses it.
	listeners map[netip.AddrPort]context.CancelFunc
	// learning serializes the calls to LearnFlows.
	learning sync.Mutex

	mu     sync.Mutex
	config Config
	peers  map[string]*peer
	// list is the encoded list of displaced flows. It is replaced, not modified.
	list []byte
	// hasShared is true if the list has ever had flows.
	hasShared bool
	// answered holds the peers whose list has been learned, or whose host has refused the connection.
	answered map[string]bool
}

// New returns an Exchange. It only records the calls to its methods until Run is called.
func New(o Options) *Exchange {
	return &Exchange{
		options:    o,
		configured: make(chan struct{}, 1),
		peerLost:   make(chan struct{}, 1),
		listeners:  map[netip.AddrPort]context.CancelFunc{},
		peers:      map[string]*peer{},
		answered:   map[string]bool{},
	}
}

// Configure replaces the configuration, which must not be modified afterwards. Call it only after the data
// plane has applied its first configuration.
func (e *Exchange) Configure(config Config) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.config = config
	wake.Signal(e.configured)
}

// PeerLost passes the loss of a peer to the data plane, without waiting for it.
func (e *Exchange) PeerLost() { wake.Signal(e.peerLost) }

// Awaited returns the peers whose first list this proxy needs and may still get.
func (e *Exchange) Awaited() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.config.ForwardsDirectly {
		return nil
	}

	var names []string
	for _, p := range e.config.Peers {
		if !e.answered[p.Name] && len(e.config.pathsTo(p)) > 0 {
			names = append(names, p.Name)
		}
	}
	return names
}

// Failing reports whether a request to the named peer has failed and is being retried.
func (e *Exchange) Failing(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()

	p := e.peers[name]
	return p != nil && p.failing.Load() > 0
}

// Run exchanges flows until ctx is done. key is the X25519 key of this proxy's heartbeats.
func (e *Exchange) Run(ctx context.Context, key *ecdh.PrivateKey) {
	defer e.goroutines.Wait()

	e.publish()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.configured:
			e.reconfigure(ctx, key)
		case <-e.options.Flows.DisplacedFlowsChanged():
			e.publish()
		case <-e.peerLost:
			e.options.Flows.PeerLost()
		}
	}
}

// publish makes the data plane's current list available, and notifies the peers.
func (e *Exchange) publish() {
	flows := e.options.Flows.DisplacedFlows()
	list := encodeFlows(flows)
	e.options.Metrics.shared.Set(float64(len(flows)))

	e.mu.Lock()
	defer e.mu.Unlock()
	if len(list) == 0 && len(e.list) == 0 {
		return
	}

	e.list = list
	e.hasShared = true
	for _, p := range e.peers {
		wake.Signal(p.mustNotify)
	}
}

func (e *Exchange) reconfigure(ctx context.Context, key *ecdh.PrivateKey) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.updatePeers(ctx, key)
	e.updateListeners(ctx)
}

// updatePeers starts and stops the exchange of displaced flows with each peer to match e.config. It restarts
// the exchange with a peer whose settings have changed.
func (e *Exchange) updatePeers(ctx context.Context, key *ecdh.PrivateKey) {
	wanted := map[string]peerSettings{}
	for _, p := range e.config.Peers {
		if paths := e.config.pathsTo(p); len(paths) > 0 {
			wanted[p.Name] = peerSettings{Peer: p, Paths: paths, FetchAtStart: e.config.ForwardsDirectly}
		}
	}

	for name, p := range e.peers {
		if !reflect.DeepEqual(p.peerSettings, wanted[name]) {
			p.stop()
			delete(e.peers, name)
			e.options.Metrics.learned.DeleteLabelValues(name)
		}
	}
	for name, settings := range wanted {
		if e.peers[name] != nil {
			continue
		}
		p, err := e.startPeer(ctx, key, settings)
		if err != nil {
			e.answered[name] = true // A peer with an invalid key is ignored.
			continue
		}
		e.peers[name] = p
	}
}

// updateListeners keeps one TCP listener on each of the host's own addresses in e.config. Peers connect to
// them to exchange displaced flows; they carry no client traffic.
func (e *Exchange) updateListeners(ctx context.Context) {
	wanted := map[netip.AddrPort]bool{}
	for _, own := range e.config.Addresses {
		wanted[netip.AddrPortFrom(own.Addr(), e.config.Port)] = true
	}

	for address, stop := range e.listeners {
		if !wanted[address] {
			stop()
			delete(e.listeners, address)
		}
	}
	for address := range wanted {
		if e.listeners[address] == nil {
			listenerCtx, stop := context.WithCancel(ctx)
			e.listeners[address] = stop
			e.goroutines.Go(func() { e.keepListening(listenerCtx, address) })
		}
	}
}
