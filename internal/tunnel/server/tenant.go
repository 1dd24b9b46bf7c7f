package server

import (
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

// tickInterval is the unit of time for decisions. A starved process skips ticks, so its timeouts stretch.
const tickInterval = 100 * time.Millisecond

// These durations are in ticks.
const (
	retryInterval    = 2
	selectedInterval = 5
	standbyInterval  = 20
	// absentInterval keeps the conntrack entries that admit unsolicited replies.
	absentInterval = 50

	lateAfter        = 3
	failOverAfter    = 10
	unreachableAfter = 50
	// cutOffLead is how long only one connector must be cut off before that is reported. If the targets are
	// down for both, the other one notices that only after it has been selected.
	cutOffLead = 80

	// The other connector must have answered for this long, which shows that the proxy is not at fault.
	failOverLead = 4
	takeOverLead = 35
	// reconnectLead replaces takeOverLead when both connectors need a handshake.
	reconnectLead = 300
)

// lane is a connector as a proxy sees it.
type lane struct {
	// keys has the zero key in unused slots. slot is the one that answered last.
	keys  [ping.Slots]tunnel.Key
	slot  int
	state ping.State
	// waiting is the age of the oldest unanswered ping, or 0.
	waiting int
	// behind is the time since the other connector first answered while this one was late, or 0.
	behind int
	// reconnecting is true from an interruption of both lanes until the next answer.
	reconnecting bool
	// pingNow asks for a ping in the next tick.
	pingNow bool
	// carrier is the peer to which WireGuard sends the lane's packets.
	carrier tunnel.Key
	// limited and cutOff are from the last answer.
	limited []ping.AliasPort
	cutOff  bool
	// cutOffAlone is the time for which the other connector has reached the targets while this one has not.
	cutOffAlone int
}

// isBetterThan reports whether new connections should go to l rather than to other, if both answer. A draining
// connector still serves for a while, so it is better than one that is cut off.
func (l *lane) isBetterThan(other *lane) bool {
	if l.cutOff != other.cutOff {
		return other.cutOff
	}
	return l.state == ping.Serving && other.state == ping.Draining
}

// works reports whether the connector answers, and is not to blame for silent targets.
func (l *lane) works() bool { return l.reachable() && l.cutOffAlone < cutOffLead }

func (l *lane) running() bool   { return l.state == ping.Serving || l.state == ping.Draining }
func (l *lane) reachable() bool { return l.running() && l.waiting < unreachableAfter }
func (l *lane) late() bool      { return l.waiting >= lateAfter }
func (l *lane) silent() bool    { return l.waiting >= failOverAfter && l.behind >= failOverLead }
func (l *lane) failed() bool    { return !l.running() || l.silent() }

func (l *lane) dead() bool {
	if l.reconnecting {
		return l.behind >= reconnectLead
	}
	return l.state == ping.Stopped || l.behind >= takeOverLead
}

// tenant decides which connector gets a tenant's packets. It does no I/O.
type tenant struct {
	namespace string
	block     netip.Prefix
	lanes     [tunneladdr.Lanes]lane
	// selected is the lane of new connections.
	selected int
	// ticks starts at a different value for each tenant, which spreads the pings.
	ticks int
	// reported is what the Server last announced as working.
	reported [tunneladdr.Lanes]bool
}

func newTenant(spec tunnel.Tenant) *tenant {
	t := &tenant{namespace: spec.Namespace, block: spec.Block, ticks: int(spec.Block.Addr().As4()[1])}
	t.expectReconnection()
	return t
}

func (t *tenant) expectReconnection() {
	for i := range t.lanes {
		t.lanes[i].reconnecting = true
	}
}

// setKeys records the public keys of the tenant's connectors, and returns the WireGuard peers to remove and to add.
// Each key has a slot, which determines the address at which it is pinged. A key that stays keeps its slot, so that
// a key rotation does not interrupt the tunnel.
func (t *tenant) setKeys(keys [tunneladdr.Lanes][]tunnel.Key) (removed, added []wgtypes.PeerConfig) {
	for i := range t.lanes {
		l := &t.lanes[i]
		for slot, key := range l.keys {
			if key == (tunnel.Key{}) || slices.Contains(keys[i], key) {
				continue
			}
			removed = append(removed, wgtypes.PeerConfig{PublicKey: key, Remove: true})
			l.keys[slot] = tunnel.Key{}
			if slot == l.slot {
				l.state = ping.Unknown
			}
			for j := range t.lanes {
				if t.lanes[j].carrier == key {
					t.lanes[j].carrier = tunnel.Key{}
				}
			}
		}
		for _, key := range keys[i] {
			if !slices.Contains(l.keys[:], key) {
				slot := slices.Index(l.keys[:], tunnel.Key{})
				l.keys[slot] = key
				l.pingNow = true
				added = append(added, tunnel.RouteTo(key, hostPrefix(ping.Address(t.block, i, slot))))
			}
		}
	}
	return removed, added
}

// adopt restores a connector's state from a WireGuard peer that an earlier proxy process left in the kernel. address
// is the peer's ping address; adopt returns false if it is not one. A peer that carries its lane and had a recent
// handshake counts as serving, so that a restart reports no outage.
func (t *tenant) adopt(peer wgtypes.Peer, address netip.Addr) bool {
	const sessionLifetime = 3 * time.Minute
	index, slot := tunneladdr.LaneOf(address), tunneladdr.IndexOf(address)
	if slot >= ping.Slots {
		return false
	}
	l := &t.lanes[index]
	l.keys[slot] = peer.PublicKey
	l.pingNow = true
	for _, allowed := range peer.AllowedIPs {
		if prefixOf(&allowed) == tunneladdr.LaneRanges(t.block, index)[0] && time.Since(peer.LastHandshakeTime) < sessionLifetime {
			l.slot, l.state, l.reconnecting = slot, ping.Serving, false
			t.reported[index] = true
		}
	}
	return true
}

// tick advances the failover timers of both connectors by one tickInterval, and sends the pings that are due. The
// selected connector is pinged more often than the standby, and the rate rises while an answer is late.
func (t *tenant) tick(send func(netip.Addr, ping.Request)) {
	t.ticks++
	if !t.lanes[0].reachable() && !t.lanes[1].reachable() {
		t.expectReconnection()
	}

	for i := range t.lanes {
		l, other := &t.lanes[i], &t.lanes[1-i]
		if l.waiting > 0 {
			l.waiting++
		}
		if other.waiting >= failOverAfter {
			l.behind = 0
		} else if l.behind > 0 {
			l.behind++
		}
		if l.cutOff && other.reachable() && !other.cutOff {
			l.cutOffAlone++
		} else {
			l.cutOffAlone = 0
		}

		interval := standbyInterval
		if i == t.selected || l.state == ping.Draining {
			interval = selectedInterval
		}
		request := ping.Request{Selected: i == t.selected, Interval: time.Duration(interval) * tickInterval}
		if l.late() || other.late() && other.reachable() {
			interval = retryInterval
		}

		for slot, key := range l.keys {
			due := l.pingNow || t.ticks%absentInterval == 0
			if slot == l.slot && l.reachable() {
				due = l.pingNow || t.ticks%interval == 0
			}
			if due && slot == l.slot {
				l.waiting = max(l.waiting, 1)
			}
			if due && key != (tunnel.Key{}) {
				send(ping.Address(t.block, i, slot), request)
			}
		}
		l.pingNow = false
	}
}

// receive updates a connector's state from its ping reply. The source address identifies the connector and the key
// that it uses. If the other connector is late, an answer shows that the proxy is not at fault, and starts the timer
// for failing over from it.
func (t *tenant) receive(from netip.Addr, reply ping.Reply) {
	index, slot := tunneladdr.LaneOf(from), tunneladdr.IndexOf(from)
	l, other := &t.lanes[index], &t.lanes[1-index]
	if slot >= ping.Slots || l.keys[slot] == (tunnel.Key{}) {
		return
	}
	if reply.Unsolicited {
		l.pingNow = true
		// This does not show that the connector receives anything, so the timeouts keep running.
		if !l.running() && reply.State != ping.Stopped {
			l.slot = slot
			return
		}
	} else {
		l.waiting, l.behind, l.reconnecting = 0, 0, false
		l.limited = reply.Limited
		if other.late() {
			other.behind = max(other.behind, 1)
		}
	}
	l.slot, l.state, l.cutOff = slot, reply.State, reply.CutOff
}

// limitedTargets returns the targets that the tenant's reachable connectors report as having lost connections to
// their limits. The addresses are always in the tenant's own block, so it cannot blame another tenant.
func (t *tenant) limitedTargets() (targets []netip.AddrPort) {
	for i := range t.lanes {
		if !t.lanes[i].reachable() {
			continue
		}
		for _, target := range t.lanes[i].limited {
			targets = append(targets, netip.AddrPortFrom(tunneladdr.Alias(t.block, int(target.Index)), target.Port))
		}
	}
	return targets
}

// steer moves new connections to the standby connector if the selected one has failed or is worse, and returns
// the WireGuard routes that change. The packets of a dead connector's lane also go to the other one, which resets
// those TCP connections and continues those UDP flows.
func (t *tenant) steer() (routes []wgtypes.PeerConfig) {
	current, standby := &t.lanes[t.selected], &t.lanes[1-t.selected]
	if (current.failed() || standby.isBetterThan(current)) && standby.running() && standby.waiting < failOverAfter {
		t.selected = 1 - t.selected
		current.pingNow, standby.pingNow = true, true
	}

	for i := range t.lanes {
		l := &t.lanes[i]
		carrier := l
		if l.dead() {
			carrier = &t.lanes[1-i]
		}
		if key := carrier.keys[carrier.slot]; carrier.reachable() && key != l.carrier {
			l.carrier = key
			routes = append(routes, tunnel.RouteTo(key, tunneladdr.LaneRanges(t.block, i)...))
		}
	}
	return routes
}

// admit decides which tenants get a tunnel, so that none can take over another's traffic by reusing its block
// of aliases or its WireGuard key. The older tenant keeps either. A tenant with an invalid or duplicate block
// is refused, and a duplicate key is only omitted.
func admit(config tunnel.ServerConfig) (admitted map[netip.Prefix]tunnel.Tenant, refused []string) {
	admitted = make(map[netip.Prefix]tunnel.Tenant, len(config.Tenants))
	taken := map[tunnel.Key]bool{{}: true, config.PrivateKey.PublicKey(): true}
	for _, spec := range config.Tenants {
		_, duplicate := admitted[spec.Block]
		first := spec.Block.Addr()
		if duplicate || !config.AliasRange.Contains(first) || spec.Block != tunneladdr.BlockOf(first) || spec.Block.Contains(config.Address) {
			refused = append(refused, spec.Namespace)
			continue
		}
		var keys [tunneladdr.Lanes][]tunnel.Key
		for i := range keys {
			for _, key := range spec.Keys[i] {
				if !taken[key] && len(keys[i]) < ping.Slots {
					taken[key] = true
					keys[i] = append(keys[i], key)
				}
			}
		}
		spec.Keys = keys
		admitted[spec.Block] = spec
	}
	return admitted, refused
}
