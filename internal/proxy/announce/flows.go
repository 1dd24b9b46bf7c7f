package announce

import (
	"context"
	"crypto/ecdh"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/proxy/announce/flowsync"
)

// flowWait limits how long a starting proxy waits for the displaced flows of its peers.
const flowWait = time.Second

// flowExchange has the methods of flowsync.Exchange.
type flowExchange interface {
	Run(context.Context, *ecdh.PrivateKey)
	Configure(flowsync.Config)
	Awaited() []string
	PeerLost()
}

// flowState is the part of a Coordinator that concerns displaced flows.
type flowState struct {
	// exchange is nil if the data plane does not forward directly.
	exchange flowExchange
	// directFrontends counts the announced frontends with lb.ForwardDirect.
	directFrontends int
	// inputs and addresses determined the configuration of the exchange.
	inputs    flowInputs
	addresses []netip.Prefix
	// waitUntil is the time at which a starting proxy announces without its peers' flows.
	waitUntil time.Time
	// livePeers holds the peers that could attract traffic in the last tick.
	livePeers map[livePeer]bool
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

// configureFlowExchange passes changes of the pool and of this proxy's addresses to the exchange.
func (c *Coordinator) configureFlowExchange() {
	f := &c.flows
	if f.exchange == nil || !c.active {
		return
	}
	if f.waitUntil.IsZero() {
		f.waitUntil = time.Now().Add(flowWait)
	}

	inputs := flowInputs{config: c.config, direct: f.directFrontends > 0, stopped: c.dataplane.Stopped}
	var addresses []netip.Prefix
	for _, s := range c.subnets {
		if s.responder != nil { // The peers know only these.
			addresses = append(addresses, s.address)
		}
	}
	if inputs == f.inputs && slices.Equal(addresses, f.addresses) {
		return
	}
	f.inputs = inputs
	f.addresses = addresses

	config := flowsync.Config{Port: uint16(c.heartbeatPort()), Addresses: addresses, ForwardsDirectly: inputs.direct}
	for _, p := range c.config.Peers {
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

// awaitsFlows reports whether this proxy has just started, and lacks the flows of a peer that may be alive.
func (c *Coordinator) awaitsFlows() bool {
	if c.flows.exchange == nil || !time.Now().Before(c.flows.waitUntil) {
		return false
	}

	for _, name := range c.flows.exchange.Awaited() {
		seesDeadHost := func(s *subnet) bool { return s.group.HostIsDead(name) }
		if !slices.ContainsFunc(c.subnets, seesDeadHost) {
			return true
		}
	}
	return false
}

// detectLostPeers tells the data plane if a peer has stopped attracting traffic since the last tick.
func (c *Coordinator) detectLostPeers() {
	if c.flows.exchange == nil {
		return
	}

	live := map[livePeer]bool{}
	for _, s := range c.subnets {
		for _, name := range s.group.MemberPeers() {
			live[livePeer{name: name, subnet: s.prefix()}] = true
		}
	}
	for _, p := range c.config.Peers {
		if p.attractsTraffic() && !c.sharesSubnetWith(p.Name) {
			live[livePeer{name: p.Name}] = true
		}
	}

	for p := range c.flows.livePeers {
		joinedSubnet := !p.subnet.IsValid() && c.sharesSubnetWith(p.name)
		if !live[p] && !joinedSubnet {
			c.flows.exchange.PeerLost()
			break
		}
	}
	c.flows.livePeers = live
}

func (c *Coordinator) sharesSubnetWith(name string) bool {
	return slices.ContainsFunc(c.subnets, func(s *subnet) bool { return s.group.HasPeer(name) })
}
