package builtin

import (
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
)

// dialOutcomes counts the TCP clients of a pool. A client that a retry has served counts as completed.
type dialOutcomes struct {
	// listed adds the pool to Dataplane.dialed at its first client, so that unused pools cost nothing to read.
	listed sync.Once
	mu     sync.Mutex
	totals dataplane.Outcomes
}

// countDial counts a TCP client of pool p as connected or failed, for Dials. m is the last target that was tried. UDP
// flows and aborted connections are not counted.
func (d *Dataplane) countDial(c dialer, p *pool, m *target, completed bool) {
	client, isTCP := c.(*conn)
	if !isTCP || c.isClosed() {
		return
	}
	p.dials.listed.Do(func() { d.dialed.Store(p, nil) })

	p.dials.mu.Lock()
	defer p.dials.mu.Unlock()
	if completed {
		p.dials.totals.Completed++
		return
	}
	p.dials.totals.Failed++
	p.dials.totals.Client = client.from.Addr()
	p.dials.totals.Target = netip.AddrPortFrom(m.shared.key.Address, p.config.Load().Port)
}

func (d *Dataplane) dropDials(p *pool) {
	p.dials.listed.Do(func() {}) // A late client must not list the pool.
	d.dialed.Delete(p)
}

// Dials implements dataplane.DialCounter.
func (d *Dataplane) Dials() (map[dataplane.PoolRef]dataplane.Outcomes, error) {
	totals := map[dataplane.PoolRef]dataplane.Outcomes{}
	for key := range d.dialed.Range {
		p := key.(*pool)
		p.dials.mu.Lock()
		totals[dataplane.PoolRef{Tenant: p.tenant, Pool: p.id}] = p.dials.totals
		p.dials.mu.Unlock()
	}
	return totals, nil
}
