package nftables

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// driftCheckInterval is how often the data plane polls the ruleset generation to detect changes
	// by other programs.
	driftCheckInterval = time.Second
	// fullReadInterval is the minimum time between full reads of the table after external ruleset
	// changes.
	fullReadInterval = time.Minute
)

// driftState is used to detect ruleset changes by other programs. For example, `nft flush ruleset`
// also deletes Fairlead's table.
type driftState struct {
	// generation is the last observed generation number of the whole ruleset.
	generation uint32
	// handle is the kernel's ID for the table. It changes if the table is recreated.
	handle uint64
	// verifier checks the rules of the table with that handle.
	verifier *nft.Verifier
	// commits counts the transactions that this process has committed.
	commits int
	// repairErr is set if a repair of the table failed and must be retried.
	repairErr error
	// changed is true if another program has modified the ruleset since the table was read at
	// lastRead.
	changed  bool
	lastRead time.Time
}

// commit applies c and records whether another program has changed the ruleset in the meantime.
func (d *Dataplane) commit(c *change) error {
	if c.empty() {
		return nil
	}
	if err := c.commit(d.tables); err != nil {
		return err
	}
	id, err := nft.Generation(d.tables)
	if err != nil {
		return fmt.Errorf("reading the nftables ruleset generation: %w", err)
	}
	d.drift.changed = d.drift.changed || id != d.drift.generation+1
	d.drift.generation = id
	d.drift.commits++
	if c.createTable {
		return d.trackTable()
	}
	return nil
}

// trackTable starts to verify the kernel's table, unless that is already tracked.
func (d *Dataplane) trackTable() error {
	handle, err := d.layout.table.Handle(d.tables)
	if err != nil {
		return fmt.Errorf("reading nftables table inet %s: %w", d.layout.table.Name, err)
	}
	if d.drift.verifier == nil || handle != d.drift.handle {
		d.drift.handle = handle
		d.drift.verifier = nft.NewVerifier(nft.ConnOf(d.tables), d.layout.table, nil, d.layout.chains(&nl.Batch{}))
	}
	return nil
}

// readTable reads the kernel's table. The result is not current if another program has changed the rules.
func (d *Dataplane) readTable() (*kernelState, error) {
	if err := d.trackTable(); err != nil {
		return nil, err
	}
	switch err := d.drift.verifier.VerifyRules(); {
	case errors.Is(err, nft.ErrModified):
		return d.layout.read(d.tables, forReplacement)
	case err != nil:
		return nil, fmt.Errorf("verifying nftables table inet %s: %w", d.layout.table.Name, err)
	}
	return d.layout.read(d.tables, forUpdate)
}

// RepairError implements dataplane.Repairer.
func (d *Dataplane) RepairError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.drift.repairErr
}

// checkDrift detects and reverts changes that other programs made to the table.
func (d *Dataplane) checkDrift(now time.Time) {
	d.mu.Lock()
	commits, full := d.drift.commits, false
	var err error
	switch {
	case d.drift.repairErr != nil && !d.closed:
		err = d.restore()
	case d.canCheckDrift() && len(d.direct.TakeDelegationChanges()) > 0: // The host's addresses have changed.
		err = d.restore()
	case d.canCheckDrift():
		full, err = d.checkGeneration(now)
	}
	d.mu.Unlock()
	if err == nil && full {
		err = d.compare(commits)
	}
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		d.log.Error("failed to verify or repair the nftables table", "table", d.layout.table.Name, "err", err)
	}
}

// canCheckDrift reports whether the kernel's table can be checked for changes by other programs.
// That requires an applied configuration and a valid in-memory copy of the table.
func (d *Dataplane) canCheckDrift() bool { return !d.closed && d.config != nil && !d.stale }

// compare reads the whole nftables table and repairs it if another program changed it. The read is
// slow and runs without the lock. commits is this process's transaction count before the read; if
// the count has changed, the read is outdated and is discarded.
func (d *Dataplane) compare(commits int) error {
	r, err := d.layout.readOnce(d.reads, forUpdate)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.canCheckDrift() || d.drift.commits != commits {
		return nil // Skip the comparison. The next periodic check reads the table again.
	}
	d.drift.lastRead, d.drift.changed = time.Now(), false
	if r.current && d.matches(r) {
		return nil
	}
	d.log.Warn("nftables table was modified by another program; repairing it", "table", d.layout.table.Name)
	return d.restore()
}

// matches reports whether r, as read from the kernel, is what this process expects the nftables
// table to contain.
func (d *Dataplane) matches(r *kernelState) bool {
	same := len(r.vips) == countAll(d.vips, func(a *address) bool { return a.have && r.vips[a.addr] }, func(a *address) bool { return a.have }) &&
		len(r.targetAddrs) == countAll(d.targetAddrs, func(a *address) bool { return a.have && r.targetAddrs[a.addr] }, func(a *address) bool { return a.have }) &&
		len(r.targetPorts) == countAll(d.targetPorts, func(t *targetPort) bool { return t.have && r.targetPorts[t.port] }, func(t *targetPort) bool { return t.have })
	if !same || !maps.EqualFunc(d.sources.byKey, newSourceLists(r).byKey, func(a, b *sourceList) bool { return a.bounds == b.bounds }) {
		return false
	}
	sockets, slotTables := 0, 0
	for at, s := range d.sockets {
		if s.have == nil {
			continue
		}
		sockets++
		if !s.have.matches(r.sockets[at]) {
			return false
		}
	}
	for m, s := range d.byMark {
		if s.listed {
			slotTables++
			if r.slotTables[m] == nil || !r.slotTables[m].listed || !slices.Equal(s.have, r.slotTables[m].slots) {
				return false
			}
		}
	}
	return sockets == len(r.sockets) && slotTables == len(r.slotTables)
}

// countAll returns the number of values that satisfy found, or -1 if that differs from the number
// that satisfy expected.
func countAll[K comparable, V any](all map[K]V, found, expected func(V) bool) (n int) {
	wanted := 0
	for _, v := range all {
		if expected(v) {
			wanted++
		}
		if found(v) {
			n++
		}
	}
	if n != wanted {
		return -1
	}
	return n
}

// matches reports whether s, the nftables set and map elements of one load balancer port,
// implements route r.
func (r *route) matches(s *kernelSocket) bool {
	return s != nil && s.mark == r.mark && s.port == r.port && s.inFrontends == r.inFrontends && s.inRestrictedFrontends == r.inRestrictedFrontends && s.hasPort == r.hasPort &&
		s.comment == r.comment && s.sources == r.sources.key() && s.idle == r.idle && slices.Equal(s.buckets, r.buckets) &&
		s.counters == r.counters && s.localNode == r.localNode
}

// checkGeneration reads the kernel's counter of nftables ruleset changes, and recreates the table
// if another program deleted it or changed its rules. It returns true if it is time to compare the
// whole table with its expected content.
func (d *Dataplane) checkGeneration(now time.Time) (full bool, err error) {
	id, err := nft.Generation(d.tables)
	if err != nil {
		return false, err
	}
	if id != d.drift.generation {
		d.drift.generation, d.drift.changed = id, true
		handle, err := d.layout.table.Handle(d.tables)
		if err != nil {
			return false, err
		}
		if handle != d.drift.handle {
			d.log.Warn("nftables table was deleted by another program; recreating it", "table", d.layout.table.Name)
			return false, d.restore()
		}
	}

	err = d.drift.verifier.VerifyRules()
	if errors.Is(err, nft.ErrModified) {
		d.log.Warn("nftables table needs repair", "table", d.layout.table.Name, "err", err)
		return false, d.restore()
	}
	return d.drift.changed && now.Sub(d.drift.lastRead) >= fullReadInterval, err
}

// restore rereads the nftables table from the kernel and reapplies the last configuration.
func (d *Dataplane) restore() error {
	d.drift.lastRead, d.drift.changed = time.Now(), false
	d.drift.repairErr = d.reapply()
	return d.drift.repairErr
}

func (d *Dataplane) reapply() error {
	if err := d.reload(); err != nil {
		return err
	}
	d.resetDesired()
	full := lb.Diff(nil, d.config)
	d.plan(&full)
	replaced, err := d.commitAll(d.config)
	if err != nil {
		return err
	}
	d.stale = false
	d.updateDrains(&lb.Changes{}, replaced)
	d.syncHostAddresses()
	return nil
}
