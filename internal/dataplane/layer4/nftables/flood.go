package nftables

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	// floodHandshakes is the number of incomplete TCP handshakes at which a tenant counts as flooded.
	// Real clients reach it at about 40,000 new connections per second and a round trip of 100 ms.
	floodHandshakes = 4096
	// tunnelFloodHandshakes replaces it for a tenant with a tunnel, where each SYN opens a connection to a Pod.
	tunnelFloodHandshakes = 512
	// floodedPortHandshakes selects the ports of a flooded tenant that get the SYN proxy.
	floodedPortHandshakes = 64
	// The pause after a count of handshakes is a multiple of its CPU time.
	evictionPauseFactor, handshakePauseFactor, foreignPauseFactor = 3, 50, 200
	// handshakeGrace is the least time that a flooded tenant's handshake gets while source ports are left.
	handshakeGrace = time.Second
)

// floodProtection keeps load balancer ports available during a SYN flood.
//
// Each forwarded SYN takes a conntrack entry and a source port for a minute, even if its sender does
// not exist. floodProtection counts incomplete handshakes, and turns on the SYN proxy for the ports that
// have too many. It also deletes the stalled entries from before that. They hold source ports, and the
// SYN proxy cannot serve a client that reuses the port of one, as happens after an outage of the targets.
//
// It runs on the limiter's goroutine, and needs no lock.
type floodProtection struct {
	table             limitedTable
	counts, evictions *nl.Conn
	sourcePorts       sourcePortRanges
	proxy             *synProxy

	// next is the earliest time for the next count.
	next time.Time
	// nextDespiteEstimate is the time of the next count if the large table seems to belong to other programs.
	nextDespiteEstimate time.Time
	// suspects holds the handshakes that the next count deletes unless they have made progress.
	suspects map[handshakeID]bool
	// tunneled holds the tenants that have targets behind a tunnel in config.
	tunneled map[lb.TenantID]bool
	config   *lb.Config
}

type handshakeID struct {
	client, vip netip.AddrPort
	// answered is true once the target has sent its SYN-ACK.
	answered bool
}

// handshakes holds one tenant's incomplete handshakes.
type handshakes []handshakeID

func newFloodProtection(log *slog.Logger, main *layout, conns *connections, table limitedTable) *floodProtection {
	return &floodProtection{
		table:       table,
		counts:      conns.counts,
		evictions:   conns.evictions,
		sourcePorts: main.sourcePorts,
		proxy:       newSYNProxy(log, main, conns, table.serves),
	}
}

// step looks for a SYN flood if enough conntrack entries exist and the next count is due, and updates the ports that
// the SYN proxy protects. entries is the size of the conntrack table, and own estimates Fairlead's part of it.
func (p *floodProtection) step(config *lb.Config, entries, own int) error {
	// An attacker can hide from that estimate, by letting other entries expire as fast as the flood adds its own.
	if time.Now().After(p.nextDespiteEstimate) {
		own = entries
	}

	var flooded []lb.Socket
	var countErr error
	if own >= tunnelFloodHandshakes && time.Now().After(p.next) {
		p.setConfig(config)
		if own >= floodHandshakes || len(p.tunneled) > 0 {
			flooded, countErr = p.findFloodedPorts()
		}
	}
	return errors.Join(countErr, p.proxy.sync(flooded))
}

// setConfig records which tenants have targets behind a tunnel, because they count as flooded at fewer handshakes. It
// reads only the tenants that have changed.
func (p *floodProtection) setConfig(config *lb.Config) {
	if config == p.config {
		return
	}

	tunneled := map[lb.TenantID]bool{}
	for id, t := range config.Tenants {
		isTunneled := p.tunneled[id]
		if p.config == nil || p.config.Tenants[id] != t {
			isTunneled = slices.ContainsFunc(slices.Collect(maps.Values(t.Groups)), (*lb.Group).IsTunneled)
		}
		if isTunneled {
			tunneled[id] = true
		}
	}
	p.config, p.tunneled = config, tunneled
}

func (p *floodProtection) threshold(tenant lb.TenantID) int {
	if p.tunneled[tenant] {
		return tunnelFloodHandshakes
	}
	return floodHandshakes
}

// findFloodedPorts counts the incomplete TCP handshakes, and returns the ports that need the SYN proxy. It deletes
// the entries that the last count suspected and that have not progressed, and chooses the next suspects. It then
// schedules the next count, which comes sooner if the flood threatens to use up the source ports.
func (p *floodProtection) findFloodedPorts() ([]lb.Socket, error) {
	began := threadCPUTime()
	byTenant, stalled, err := p.countHandshakes()
	if err != nil {
		return nil, err
	}
	took := threadCPUTime() - began

	for i := range stalled {
		if err := stalled[i].delete(p.evictions); err != nil {
			return nil, fmt.Errorf("deleting a stalled handshake: %w", err)
		}
	}

	var flooded []lb.Socket
	needsSourcePorts := false
	p.suspects = map[handshakeID]bool{}
	for tenant, all := range byTenant {
		flooded = append(flooded, all.floodedPorts(p.threshold(tenant))...)
		holdsSourcePorts := len(all) >= p.evictionHandshakes()
		isFlooded := len(all) >= p.threshold(tenant)
		needsSourcePorts = needsSourcePorts || holdsSourcePorts
		for _, id := range all {
			// A target that has answered keeps its half-open socket, and would ignore the next
			// connection from the same source port. Those entries stay while other ports are free.
			if holdsSourcePorts || isFlooded && !id.answered {
				p.suspects[id] = true
			}
		}
	}

	pause := handshakePauseFactor * took
	switch {
	case needsSourcePorts, len(stalled) >= p.evictionHandshakes():
		// After a large eviction, the next count is cheap. A long pause would hide a flood on another port.
		pause = max(limitInterval, evictionPauseFactor*took)
	case len(p.suspects) > 0:
		pause = max(handshakeGrace, pause)
	}
	p.next = time.Now().Add(pause)
	p.nextDespiteEstimate = p.next
	if len(flooded)+len(p.suspects) == 0 {
		p.nextDespiteEstimate = time.Now().Add(foreignPauseFactor * took)
	}
	return flooded, nil
}

// countHandshakes returns the incomplete handshakes. It returns the suspects among them separately,
// because those have made no progress since the last count.
func (p *floodProtection) countHandshakes() (byTenant map[lb.TenantID]handshakes, stalled []flow, err error) {
	tenants := p.table.tenantsByMark()
	byTenant = map[lb.TenantID]handshakes{}
	err = dumpHandshakes(p.counts, func(f *flow) {
		id := handshakeID{client: f.client, vip: f.vip, answered: f.state > tcpSynSent}
		if p.suspects[id] {
			stalled = append(stalled, f.clone())
			return
		}
		tenant := tenants[f.mark.withoutState()]
		byTenant[tenant] = append(byTenant[tenant], id)
	})
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		return nil, nil, fmt.Errorf("listing incomplete handshakes: %w", err)
	}
	return byTenant, stalled, nil
}

// floodedPorts returns the ports that must answer with SYN cookies, given one tenant's incomplete handshakes.
// The tenant counts as flooded if their total reaches threshold. Only its ports with at least
// floodedPortHandshakes of them are returned.
func (h handshakes) floodedPorts(threshold int) []lb.Socket {
	if len(h) < threshold {
		return nil
	}

	perPort := map[netip.AddrPort]int{}
	for _, id := range h {
		perPort[id.vip]++
	}

	var flooded []lb.Socket
	for port, count := range perPort {
		if count >= floodedPortHandshakes {
			flooded = append(flooded, lb.Socket{Address: port.Addr(), Protocol: lb.TCP, Port: port.Port()})
		}
	}
	return flooded
}

// evictionHandshakes returns the number at which a tenant's stalled handshakes are deleted quickly, because
// they can take half of the source ports toward one target.
func (p *floodProtection) evictionHandshakes() int { return p.sourcePorts.size() / 2 }
