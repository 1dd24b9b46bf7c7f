package connector

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
)

// publishTimeout covers the case that a proxy learns of a target before the connector does.
const publishTimeout = 2 * time.Second

// targets is the only source of the addresses that the connector dials.
type targets struct {
	mu      sync.RWMutex
	block   netip.Prefix
	byIndex tunnel.Targets
	// replaced is closed when byIndex changes.
	replaced chan struct{}
}

func newTargets() *targets { return &targets{replaced: make(chan struct{})} }

func (t *targets) setBlock(block netip.Prefix) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.block = block
}

func (t *targets) set(byIndex tunnel.Targets) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byIndex = byIndex
	close(t.replaced)
	t.replaced = make(chan struct{})
}

// find accepts aliases on both lanes, because a connector stands in for a dead one.
func (t *targets) find(protocol lb.Protocol, alias netip.AddrPort) (netip.AddrPort, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	target := t.byIndex[tunneladdr.IndexOf(alias.Addr())]
	ports := target.TCP
	if protocol == lb.UDP {
		ports = target.UDP
	}
	address := target.Address.Unmap().WithZone("")
	published := t.block.Contains(tunneladdr.IPv4(alias.Addr())) && slices.Contains(ports, alias.Port())
	if !published || !address.IsGlobalUnicast() || lb.IsSensitive(address) {
		return netip.AddrPort{}, false
	}
	return netip.AddrPortFrom(address, alias.Port()), true
}

// await is like find, but waits for publishTimeout.
func (t *targets) await(ctx context.Context, protocol lb.Protocol, alias netip.AddrPort) (netip.AddrPort, bool) {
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
			return netip.AddrPort{}, false
		case <-ctx.Done():
			return netip.AddrPort{}, false
		}
	}
}
