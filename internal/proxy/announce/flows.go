package announce

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/announce/flowsync"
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

func (c *Coordinator) trackFlowFailures() {
	since := map[string]time.Time{}
	for p := range c.flows.livePeers { // Empty without an exchange.
		if c.flows.exchange.Failing(p.name) {
			since[p.name] = cmp.Or(c.flows.failingSince[p.name], time.Now())
		}
	}
	c.flows.failingSince = since
}

// flowProblem describes the first live peer with which the exchange keeps failing.
func (c *Coordinator) flowProblem() Problem {
	for _, p := range c.config.Peers {
		if since, failing := c.flows.failingSince[p.Name]; failing && time.Since(since) >= flowFailureGrace {
			return problemf(v1alpha1.ReasonFlowExchangeFailed,
				"the proxy cannot exchange flows with proxy %s, so directly forwarded connections may break in a failover; "+
					"allow TCP port %d between their hosts, or check their logs", p.Name, c.heartbeatPort())
		}
	}
	return Problem{}
}

func (c *Coordinator) sharesSubnetWith(name string) bool {
	return slices.ContainsFunc(c.subnets, func(s *subnet) bool { return s.group.HasPeer(name) })
}
