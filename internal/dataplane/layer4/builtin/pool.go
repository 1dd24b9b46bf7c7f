package builtin

import (
	"slices"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/model/lb"
)

type poolKey struct {
	tenant lb.TenantID
	id     lb.PoolID
}

// pool is the runtime state of an lb.Pool. It is replaced if its target group or target port
// changes.
type pool struct {
	poolKey
	config atomic.Pointer[poolConfig]
	dials  dialOutcomes
	// frontends holds the frontends that use this pool. It is guarded by Dataplane.mu.
	frontends []*frontend
}

func (p *pool) removeFrontend(f *frontend) {
	p.frontends = slices.DeleteFunc(p.frontends, func(other *frontend) bool { return other == f })
}

type poolConfig struct {
	*lb.Pool
	table *table
}

// table maps client hashes to targets. It is rebuilt when the targets or their health change.
type table struct {
	key   lb.TableKey
	group *group
	state atomic.Pointer[tableState]
	// refs counts the pools that use this table. It is guarded by Dataplane.mu.
	refs int
}

// tableState maps client hashes to targets for one set of targets and health results. The map is
// built on first use.
type tableState struct {
	view   *groupView
	pool   *lb.Pool
	health lb.Health
	size   int

	once    sync.Once
	table   *lb.Table
	targets []*target
}

// ensureBuilt builds the consistent-hashing table that maps clients to the eligible targets, and returns s.
// The first client after a change of the targets or their health calls it, so Apply does not pay for tables
// that get no traffic. It is safe for concurrent use.
func (s *tableState) ensureBuilt() *tableState {
	s.once.Do(func() {
		eligible := lb.Eligible(s.view.Group, s.pool, s.health)
		s.table = s.pool.Hash.NewTable(eligible, s.size)
		s.targets = make([]*target, len(eligible))
		next := 0
		for i := range eligible { // A single pass suffices, because eligible is in the same order as s.view.Targets.
			for s.view.Targets[next].Key() != eligible[i].Key() {
				next++
			}
			s.targets[i] = s.view.targets[next]
		}
	})
	return s
}

// refresh atomically replaces the state of t with one based on the current targets and health check
// results.
func (d *Dataplane) refresh(t *table) {
	t.state.Store(&tableState{
		view:   t.group.view,
		pool:   &lb.Pool{Group: t.key.Group, Check: t.key.Check, FailOpen: t.key.FailOpen, Hash: t.key.Hash, Zone: t.key.Zone},
		health: d.health,
		size:   d.opts.TableSize,
	})
}

// table returns the hash table that selects targets for p, creating it if needed, and increments
// its reference count.
func (d *Dataplane) table(tenant lb.TenantID, p *lb.Pool) *table {
	key := p.Key(tenant)
	t := d.tables[key]
	if t == nil {
		g := d.group(groupKey{tenant, p.Group})
		t = &table{key: key, group: g}
		d.tables[key] = t
		g.tables[t] = struct{}{}
		if d.byCheck[key.Check] == nil {
			d.byCheck[key.Check] = map[*table]struct{}{}
		}
		d.byCheck[key.Check][t] = struct{}{}
		d.refresh(t)
	}
	t.refs++
	return t
}

// dropTable releases a pool's reference to the hash table that selects its targets. Pools with the same group
// and balancing settings share one. After the last release, changes of targets or health no longer refresh the
// table. The caller must hold d.mu.
func (d *Dataplane) dropTable(t *table) {
	t.refs--
	if t.refs > 0 {
		return
	}
	delete(d.tables, t.key)
	delete(t.group.tables, t)
	tables := d.byCheck[t.key.Check]
	delete(tables, t)
	if len(tables) == 0 {
		delete(d.byCheck, t.key.Check)
	}
}
