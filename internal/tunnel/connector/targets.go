package connector

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

// publishTimeout covers the case that a proxy learns of a target before the connector does.
const publishTimeout = 2 * time.Second

// holder stands for a Service, or a backend of a route, in the connector's limits. Services that select the
// same Pods have the same set, and differ only in their ports.
type holder struct {
	namespace, set string
	port           uint16
}

func (h holder) path() []string { return []string{h.namespace, h.set, strconv.Itoa(int(h.port))} }

// destination is a published port of a target.
type destination struct {
	address netip.AddrPort
	alias   ping.AliasPort
	holder  holder
}

// targets is the only source of the addresses that the connector dials.
type targets struct {
	mu      sync.RWMutex
	block   netip.Prefix
	lane    int
	byIndex tunnel.Targets
	// replaced is closed when byIndex changes.
	replaced chan struct{}
}

func newTargets() *targets { return &targets{replaced: make(chan struct{})} }

// setBlock sets the tenant's block of aliases, and this connector's lane in it.
func (t *targets) setBlock(block netip.Prefix, lane int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.block = block
	t.lane = lane
}

// isOnOwnLane reports whether alias is on this connector's lane. The packets of the other lane arrive only
// while its connector is dead.
func (t *targets) isOnOwnLane(alias netip.Addr) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return tunneladdr.LaneOf(alias) == t.lane
}

func (t *targets) set(byIndex tunnel.Targets) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byIndex = byIndex
	close(t.replaced)
	t.replaced = make(chan struct{})
}

// find translates the alias and port of an incoming packet to the real address to dial. It returns false unless the
// agent has published that port and the address is safe to dial, so a proxy cannot reach anything else in the
// cluster. It accepts aliases on both lanes, because a connector takes over the UDP flows of a dead one.
func (t *targets) find(protocol lb.Protocol, alias netip.AddrPort) (destination, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	index := tunneladdr.IndexOf(alias.Addr())
	target := t.byIndex[index]
	ports := target.TCP
	if protocol == lb.UDP {
		ports = target.UDP
	}
	address := target.Address.Unmap().WithZone("")
	published := t.block.Contains(tunneladdr.IPv4(alias.Addr())) && slices.Contains(ports, alias.Port())
	if !published || !isSafeToDial(address) {
		return destination{}, false
	}

	namespace, set, _ := strings.Cut(target.Publisher, "/")
	return destination{
		address: netip.AddrPortFrom(address, alias.Port()),
		alias:   ping.AliasPort{Index: uint16(index), Port: alias.Port()},
		holder:  holder{namespace: namespace, set: set, port: alias.Port()},
	}, true
}

func isSafeToDial(a netip.Addr) bool { return a.IsGlobalUnicast() && !lb.IsSensitive(a) }

// sample returns a TCP port of each of up to count targets. The order of the map varies the choice.
func (t *targets) sample(count int) (ports []netip.AddrPort) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, target := range t.byIndex {
		if len(ports) == count {
			break
		}
		if address := target.Address.Unmap().WithZone(""); len(target.TCP) > 0 && isSafeToDial(address) {
			ports = append(ports, netip.AddrPortFrom(address, target.TCP[0]))
		}
	}
	return ports
}

// await is like find, but waits up to publishTimeout for an unknown alias, because a proxy can learn of a new Pod
// before the connector does.
func (t *targets) await(ctx context.Context, protocol lb.Protocol, alias netip.AddrPort) (destination, bool) {
	deadline := time.Now().Add(publishTimeout)
	for {
		t.mu.RLock()
		replaced := t.replaced
		t.mu.RUnlock()
		if target, ok := t.find(protocol, alias); ok {
			return target, true
		}
		select {
		case <-replaced:
		case <-time.After(time.Until(deadline)):
			return destination{}, false
		case <-ctx.Done():
			return destination{}, false
		}
	}
}
