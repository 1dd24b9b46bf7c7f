package connector

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/tunnel/userspace"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// These durations start when a ping is due.
	repairAfter       = 750 * time.Millisecond
	disconnectedAfter = 5 * time.Second

	greetInterval = 400 * time.Millisecond
	// resolveInterval gives each endpoint the time for one handshake.
	resolveInterval = 6 * time.Second
	resolveTimeout  = 15 * time.Second
	// newPortAfter ends a broken NAT mapping, which the retries would keep alive.
	newPortAfter = 30 * time.Second
	// A tunnel through the entry address tries the proxy's own host again after a delay within these limits.
	minHostRetryDelay, maxHostRetryDelay = 5 * time.Second, 2 * time.Minute
)

// proxy is the state of one tunnel. Each of the proxy's keys is a WireGuard peer.
type proxy struct {
	tunnel.Proxy
	// active is the key in use, which gets the proxy's addresses.
	active   tunnel.Key
	received map[tunnel.Key]userspace.PeerState

	request                   ping.Request
	pinged, greeted, lookedUp time.Time
	connected                 bool
	// phase is this connector's place in Request.Spread, from 0 to 1.
	phase float64

	resolving bool
	// lookups counts the attempts since the last ping.
	lookups int
	// lastWorking is the endpoint from which the last ping came. hostHasWorked is true if HostEndpoint ever was.
	lastWorking   netip.AddrPort
	hostHasWorked bool
	// hostTried is when the tunnel last used or tried HostEndpoint, and hostRetryDelay is the time from then until
	// the next attempt. isTryingHost is true from an attempt until the next ping.
	hostTried      time.Time
	hostRetryDelay time.Duration
	isTryingHost   bool
	// resolved is the result of the last lookup, and applied is what the peers have.
	resolved, applied *net.UDPAddr
}

func (p *proxy) overdue(now time.Time) time.Duration {
	return now.Sub(p.pinged.Add(p.request.Interval))
}

// attempts returns the order in which to try a proxy's endpoints. entries are the addresses of Endpoint.
//
// The proxy's own host comes first, unless it has never answered while an entry has. The endpoint that worked last
// gets a further attempt before the others do, because most outages end where they began.
func (p *proxy) attempts(entries []netip.AddrPort) []netip.AddrPort {
	host, err := netip.ParseAddrPort(p.HostEndpoint)
	if err != nil || host.Addr().Zone() != "" {
		return entries
	}

	all := append([]netip.AddrPort{host}, entries...)
	if !slices.Contains(all, p.lastWorking) {
		return all
	}
	first := p.lastWorking
	if p.hostHasWorked {
		first = host
	}
	others := slices.DeleteFunc(all, func(a netip.AddrPort) bool { return a == first || a == p.lastWorking })
	return append([]netip.AddrPort{first, p.lastWorking}, others...)
}

// recordEndpoint notes where the proxy's pings come from.
func (p *proxy) recordEndpoint(source netip.AddrPort) {
	p.lastWorking = netip.AddrPortFrom(source.Addr().Unmap(), source.Port())
	p.isTryingHost = false
	p.hostHasWorked = p.hostHasWorked || p.lastWorking.String() == p.HostEndpoint
}

// retryHost moves a working tunnel from the entry address to the proxy's own host, if it is time for another
// attempt. The entry may have answered first only because the proxy was starting, and it makes the tunnel depend
// on its owner. If the host is unreachable, the proxy's next packet makes WireGuard return to the entry.
func (p *proxy) retryHost(now time.Time) {
	host, err := netip.ParseAddrPort(p.HostEndpoint)
	if err != nil || host.Addr().Zone() != "" || p.lastWorking == host || p.hostTried.IsZero() {
		p.hostTried = now
		p.hostRetryDelay = minHostRetryDelay
		return
	}

	if now.Sub(p.hostTried) >= p.hostRetryDelay {
		p.resolved = net.UDPAddrFromAddrPort(host)
		p.isTryingHost = true
		p.hostTried = now
		p.hostRetryDelay = min(2*p.hostRetryDelay, maxHostRetryDelay)
	}
}

// abandonHost returns to the entry address after an attempt of retryHost has stopped the pings. That happens if the
// host receives packets but its own are lost, because WireGuard on the proxy follows the attempt. Each further
// attempt would interrupt the tunnel again, so the next one gets the longest delay.
func (p *proxy) abandonHost(now time.Time) {
	p.resolved = net.UDPAddrFromAddrPort(p.lastWorking)
	p.lookedUp = now
	p.isTryingHost = false
	p.hostRetryDelay = maxHostRetryDelay
}

func (p *proxy) route() wgtypes.PeerConfig {
	var ranges []netip.Prefix
	for lane := range tunneladdr.Lanes {
		ranges = append(ranges, tunneladdr.BothForms(netip.PrefixFrom(tunneladdr.OnLane(p.Address, lane), 32))...)
	}
	return tunnel.RouteTo(p.active, ranges...)
}

// follow detects that the proxy has rotated its WireGuard key. If authenticated bytes have arrived under another of
// its keys since the last call, that key becomes the active one. It reports whether the active key changed.
func (p *proxy) follow(received map[tunnel.Key]userspace.PeerState) bool {
	previous := p.active
	for _, key := range p.Keys {
		if key != previous && received[key].Received > p.received[key].Received {
			p.active = key
		}
	}
	p.received = received
	return p.active != previous
}

// setProxies replaces the list of proxies, and returns the WireGuard peers to add, update or remove. A proxy that
// stays keeps its connection state, and an invalid one is skipped. The caller must hold c.mu.
func (c *Connector) setProxies(specs []tunnel.Proxy) (peers []wgtypes.PeerConfig) {
	previous := c.proxies
	obsolete := map[tunnel.Key]bool{}
	for _, p := range previous {
		for _, key := range p.Keys {
			obsolete[key] = true
		}
	}

	c.proxies = nil
	for _, spec := range specs {
		if !spec.Address.Is4() || len(spec.Keys) == 0 {
			c.logger.Warn("ignoring a proxy without a tunnel address or key", "proxy", spec.Name)
			continue
		}
		p := &proxy{phase: rand.Float64()}
		if i := slices.IndexFunc(previous, func(p *proxy) bool { return p.Name == spec.Name }); i >= 0 {
			p = previous[i]
			previous = slices.Delete(previous, i, i+1)
		} else {
			c.metrics.connected.WithLabelValues(spec.Name).Set(0)
		}
		// A new HostEndpoint alone interrupts no tunnel, because the host may be unreachable.
		if spec.Endpoint != p.Endpoint {
			p.lookedUp, p.lookups = time.Time{}, 0
			p.lastWorking = netip.AddrPort{}
			p.isTryingHost = false
		}
		if spec.HostEndpoint != p.HostEndpoint {
			p.hostHasWorked = false
		}
		if !slices.Equal(spec.Keys, p.Keys) {
			if p.lastWorking.IsValid() { // WireGuard may have followed the proxy to another endpoint.
				p.resolved = net.UDPAddrFromAddrPort(p.lastWorking)
			}
			p.applied = nil
		}
		if !slices.Contains(spec.Keys, p.active) {
			p.active = spec.Keys[0]
		}
		p.Proxy = spec
		p.Keys = slices.Clone(spec.Keys)
		c.proxies = append(c.proxies, p)

		for _, key := range p.Keys {
			delete(obsolete, key)
			peers = append(peers, wgtypes.PeerConfig{PublicKey: key})
		}
		peers = append(peers, p.route())
	}

	for _, p := range previous {
		c.metrics.connected.DeleteLabelValues(p.Name)
	}
	for key := range obsolete {
		peers = append(peers, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	return peers
}

// maintain follows the proxies' key rotations, and repairs the tunnels on which a proxy's pings have stopped,
// for example after a NAT mapping changed or the proxy restarted. It carries out what c.plan decides. A
// greeting is an unsolicited ping reply, which shows the proxy the connector's current address.
func (c *Connector) maintain(ctx context.Context) error {
	c.deviceMu.Lock()
	defer c.deviceMu.Unlock()
	received, err := c.device.Peers()
	if err != nil {
		return err
	}
	plan := c.plan(ctx, received, time.Now())
	if plan.config.ListenPort != nil || len(plan.config.Peers) > 0 {
		if err := c.device.Configure(plan.config); err != nil {
			return err
		}
	}

	for _, key := range plan.handshakes {
		if peer := c.device.LookupPeer(device.NoisePublicKey(key)); peer != nil {
			peer.FlushStagedPackets()
			_ = peer.SendHandshakeInitiation(false) // The device logs errors, and sends one every 5 seconds at most.
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range plan.greetings {
		c.greet(p)
	}
	return nil
}

type repairPlan struct {
	config wgtypes.Config
	// A greeting is enough if a NAT mapping has changed. A proxy that has lost its sessions needs a handshake.
	greetings  []*proxy
	handshakes []tunnel.Key
}

// plan decides how maintain keeps the tunnel to each proxy working. If a proxy's pings are overdue, it looks up the
// endpoint again, and schedules a greeting (see greet) and later a new handshake. If no proxy has pinged for
// newPortAfter, it changes the local UDP port to get a new NAT mapping. It also follows the proxies' key rotations.
func (c *Connector) plan(ctx context.Context, received map[tunnel.Key]userspace.PeerState, now time.Time) (plan repairPlan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.portUsable) > newPortAfter {
		c.portUsable = now
		plan.config.ListenPort = new(0)
	}

	for _, p := range c.proxies {
		overdue := p.overdue(now)
		silent := overdue > repairAfter
		c.setConnected(p, overdue < disconnectedAfter)
		if silent && p.isTryingHost {
			p.abandonHost(now)
		}
		if !p.resolving && (p.lookedUp.IsZero() || silent && now.Sub(p.lookedUp) > resolveInterval) {
			p.resolving, p.lookedUp = true, now
			go c.resolve(ctx, p, p.Endpoint)
		}

		pingedSinceChange := p.pinged.After(p.lookedUp) && p.pinged.After(p.hostTried)
		if overdue < 0 && p.applied == p.resolved && pingedSinceChange {
			p.recordEndpoint(received[p.active].Endpoint)
			p.retryHost(now)
		}

		changed := p.follow(received)
		if changed {
			plan.config.Peers = append(plan.config.Peers, p.route())
		}
		if p.applied != p.resolved {
			p.applied, changed = p.resolved, true
			for _, key := range p.Keys {
				plan.config.Peers = append(plan.config.Peers, wgtypes.PeerConfig{PublicKey: key, Endpoint: p.resolved})
			}
		}

		if p.applied != nil && (changed || silent && now.Sub(p.greeted) > greetInterval) {
			p.greeted = now
			plan.greetings = append(plan.greetings, p)
			if overdue > repairAfter+time.Duration(p.phase*float64(p.request.Spread)) {
				plan.handshakes = append(plan.handshakes, p.Keys...)
			}
		}
	}
	return plan
}

// setConnected records whether a proxy's pings arrive, and reports a change in the log and the metric.
func (c *Connector) setConnected(p *proxy, connected bool) {
	if connected == p.connected {
		return
	}
	p.connected = connected
	if connected {
		c.logger.Info("connected to a proxy", "proxy", p.Name, "endpoint", p.received[p.active].Endpoint.String())
		c.metrics.connected.WithLabelValues(p.Name).Set(1)
	} else {
		c.logger.Warn("a proxy's pings have stopped", "proxy", p.Name, "endpoint", p.Endpoint)
		c.metrics.connected.WithLabelValues(p.Name).Set(0)
	}
}

// resolve chooses the next address at which to try a new or silent proxy, and wakes Run to apply it. Successive
// calls cycle through proxy.attempts. It keeps the previous address if there is no candidate.
func (c *Connector) resolve(ctx context.Context, p *proxy, endpoint string) {
	addresses, err := lookUp(ctx, endpoint)
	if err != nil && ctx.Err() == nil {
		c.logger.Warn("failed to resolve a proxy's endpoint", "endpoint", endpoint, "error", err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	p.resolving = false
	if attempts := p.attempts(addresses); len(attempts) > 0 && endpoint == p.Endpoint {
		p.resolved = net.UDPAddrFromAddrPort(attempts[p.lookups%len(attempts)])
		p.lookups++
	}
	wake.Signal(c.wakeup)
}

// lookUp resolves a proxy's HOST:PORT endpoint. It sorts the addresses, so that retries visit them in a stable
// order.
func lookUp(ctx context.Context, endpoint string) (addresses []netip.AddrPort, err error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	host, service, err := net.SplitHostPort(endpoint)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, "udp", service)
	if err != nil {
		return nil, err
	}
	hosts, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, a := range hosts {
		// A zone is arbitrary text, which must not reach the device's configuration.
		addresses = append(addresses, netip.AddrPortFrom(a.Unmap().WithZone(""), uint16(port)))
	}
	slices.SortFunc(addresses, netip.AddrPort.Compare)
	return addresses, err
}

// announce tells the proxies the connector's state without waiting for their next ping. The state only moves
// forward, from Serving to Draining to Stopped.
func (c *Connector) announce(state ping.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = max(c.state, state)
	for _, p := range c.proxies {
		if p.resolved != nil {
			c.greet(p)
		}
	}
}

// greet sends a proxy an unsolicited ping reply, which carries the connector's state and asks for a ping. It also
// shows WireGuard on the proxy the connector's current public address. The caller must hold c.mu.
func (c *Connector) greet(p *proxy) {
	reply := ping.Reply{State: c.state, CutOff: c.isCutOff, Unsolicited: true}
	for slot := range ping.Slots {
		c.link.sendPing(ping.Address(c.config.Block, c.config.Lane, slot), netip.AddrPortFrom(p.Address, ping.Port), reply)
	}
}

// answerPing replies to a proxy's ping with the connector's state and the Services that have hit its limits, and
// records that the tunnel works. It ignores pings for the other lane, so that a dead connector does not look alive.
func (c *Connector) answerPing(from netip.AddrPort, to netip.Addr, request ping.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.config.Block.Contains(to) || tunneladdr.LaneOf(to) != c.config.Lane {
		return
	}
	for _, p := range c.proxies {
		if p.Address == from.Addr() {
			p.request, p.pinged, p.lookups = request, time.Now(), 0
			c.portUsable = p.pinged
			c.link.sendPing(to, from, ping.Reply{State: c.state, CutOff: c.isCutOff, Limited: c.shortages.examples(p.pinged)})
		}
	}
}
