package announce

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/flowsync"
)

// flowWait limits how long a starting proxy waits for the displaced flows of its peers.
const flowWait = time.Second

// flowFailureGrace is how long the exchange with a live peer may fail before that is reported.
const flowFailureGrace = 15 * time.Second

// flowExchange has the methods of flowsync.Exchange.
type flowExchange interface {
	Run(context.Context, *ecdh.PrivateKey)
	Configure(flowsync.Config)
	Awaited() []string
	Failing(name string) bool
	PeerLost()
}

// flowTracker owns the exchange of displaced flows: its configuration, the wait for the peers' flows at
// startup, and the peers that are lost or failing. Coordinator.mu guards it, but exchange is set
// before Run and is safe for concurrent use.
type flowTracker struct {
	// exchange is nil if the data plane does not forward directly.
	exchange flowExchange
	// inputs and addresses determined the configuration of the exchange.
	inputs    flowInputs
	addresses []netip.Prefix
	// waitUntil is the time at which a starting proxy announces without its peers' flows.
	waitUntil time.Time
	// livePeers holds the peers that could attract traffic in the last tick.
	livePeers map[livePeer]bool
	// failingSince holds the live peers with which the exchange fails, by name.
	failingSince map[string]time.Time
}

type flowInputs struct {
	config          *Config
	direct, stopped bool
}

// livePeer is a peer on a subnet. The subnet is zero if only the hub knows the peer's state.
type livePeer struct {
	name   string
	subnet netip.Prefix
}

// configure tells the exchange of displaced flows which peers to contact, and from which of this host's
// addresses. Fenced proxies take no part. The first call also starts the time limit for which a starting
// proxy waits for its peers' flows.
func (f *flowTracker) configure(inputs flowInputs, subnets []*subnet) {
	if f.exchange == nil {
		return
	}
	if f.waitUntil.IsZero() {
		f.waitUntil = time.Now().Add(flowWait)
	}

	var addresses []netip.Prefix
	for _, s := range subnets {
		if s.responder != nil { // The peers know only these.
			addresses = append(addresses, s.address)
		}
	}
	if inputs == f.inputs && slices.Equal(addresses, f.addresses) {
		return
	}
	f.inputs = inputs
	f.addresses = addresses

	config := flowsync.Config{Port: uint16(inputs.config.heartbeatPort()), Addresses: addresses, ForwardsDirectly: inputs.direct}
	for _, p := range inputs.config.Peers {
		if !p.Fenced && !inputs.stopped {
			config.Peers = append(config.Peers, flowsync.Peer{Name: p.Name, PublicKey: p.PublicKey, Addresses: p.addresses()})
		}
	}
	f.exchange.Configure(config)
}

// addresses returns the valid addresses that the peer reports.
func (p Peer) addresses() []netip.Addr {
	var addresses []netip.Addr
	for _, reported := range p.Subnets {
		if own, err := netip.ParsePrefix(reported.Address); err == nil {
			addresses = append(addresses, own.Addr())
		}
	}
	return addresses
}

// awaitsFlows reports whether this proxy has just started, and still lacks the displaced flows of a peer that
// may be alive. It announces nothing meanwhile, because it would send those directly forwarded connections to
// the wrong Node. The wait ends after flowWait.
func (f *flowTracker) awaitsFlows(subnets []*subnet) bool {
	if f.exchange == nil || !time.Now().Before(f.waitUntil) {
		return false
	}

	for _, name := range f.exchange.Awaited() {
		seesDeadHost := func(s *subnet) bool { return s.group.HostIsDead(name) }
		if !slices.ContainsFunc(subnets, seesDeadHost) {
			return true
		}
	}
	return false
}

// detectLostPeers tells the data plane if a peer has stopped attracting traffic since the last tick. That
// peer's flows may now arrive here, and the data plane has not seen them. Its drains then wait for their
// timeouts instead of ending early.
func (f *flowTracker) detectLostPeers(peers []Peer, subnets []*subnet) {
	if f.exchange == nil {
		return
	}

	live := map[livePeer]bool{}
	for _, s := range subnets {
		for _, name := range s.group.MemberPeers() {
			live[livePeer{name: name, subnet: s.prefix()}] = true
		}
	}
	for _, p := range peers {
		if p.attractsTraffic() && !sharesSubnetWith(subnets, p.Name) {
			live[livePeer{name: p.Name}] = true
		}
	}

	for p := range f.livePeers {
		joinedSubnet := !p.subnet.IsValid() && sharesSubnetWith(subnets, p.name)
		if !live[p] && !joinedSubnet {
			f.exchange.PeerLost()
			break
		}
	}
	f.livePeers = live
}

// trackFailures records since when the exchange with each live peer has been failing.
func (f *flowTracker) trackFailures() {
	since := map[string]time.Time{}
	for p := range f.livePeers { // Empty without an exchange.
		if f.exchange.Failing(p.name) {
			since[p.name] = cmp.Or(f.failingSince[p.name], time.Now())
		}
	}
	f.failingSince = since
}

// problem describes the first live peer with which the exchange keeps failing.
func (f *flowTracker) problem(config *Config) Problem {
	for _, p := range config.Peers {
		if since, failing := f.failingSince[p.Name]; failing && time.Since(since) >= flowFailureGrace {
			return problemf(v1alpha1.ReasonFlowExchangeFailed,
				"the proxy cannot exchange flows with proxy %s, so directly forwarded connections may break in a failover; "+
					"allow TCP port %d between their hosts, or check their logs", p.Name, config.heartbeatPort())
		}
	}
	return Problem{}
}

func sharesSubnetWith(subnets []*subnet, name string) bool {
	return slices.ContainsFunc(subnets, func(s *subnet) bool { return s.group.HasPeer(name) })
}
