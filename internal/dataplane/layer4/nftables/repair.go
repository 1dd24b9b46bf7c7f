package nftables

import (
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	// driftCheckInterval is how often the data plane polls the ruleset generation to detect changes
	// by other programs.
	driftCheckInterval = time.Second
	// fullReadInterval is the minimum time between full reads of the table after external ruleset
	// changes.
	fullReadInterval = time.Minute
)

// RepairError implements dataplane.Repairer.
func (d *Dataplane) RepairError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.repairErr
}

// checkDrift detects and reverts changes that other programs made to the table.
func (d *Dataplane) checkDrift(now time.Time) {
	d.mu.Lock()
	commits, action := d.kernel.commits, leaveTable
	var err error
	switch {
	case d.repairErr != nil && !d.closed:
		action = restoreTable
	case d.canCheckDrift() && len(d.direct.TakeDelegationChanges()) > 0: // The host's addresses have changed.
		action = restoreTable
	case d.canCheckDrift():
		action, err = d.kernel.check(now)
	}
	if action == restoreTable {
		err = d.restore()
	}
	d.mu.Unlock()

	if action == compareTable {
		err = d.compare(commits)
	}
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		d.log.Error("failed to verify or repair the nftables table", "table", d.layout.table.Name, "err", err)
	}
}

// canCheckDrift reports whether the kernel's table can be checked for changes by other programs.
// That requires an applied configuration and a valid in-memory copy of the table.
func (d *Dataplane) canCheckDrift() bool { return !d.closed && d.model.config != nil && !d.model.stale }

// compare reads the whole nftables table and repairs it if another program changed it. The read is
// slow and runs without the lock. commits is this process's transaction count before the read; if
// the count has changed, the read is outdated and is discarded.
func (d *Dataplane) compare(commits int) error {
	r, err := d.layout.readOnce(d.conns.reads, forUpdate)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.canCheckDrift() || d.kernel.commits != commits {
		return nil // Skip the comparison. The next periodic check reads the table again.
	}
	d.kernel.markRead()
	if r.current && d.model.matches(r) {
		return nil
	}
	d.log.Warn("nftables table was modified by another program; repairing it", "table", d.layout.table.Name)
	return d.restore()
}

// restore rereads the nftables table from the kernel and reapplies the last configuration.
func (d *Dataplane) restore() error {
	d.kernel.markRead()
	d.repairErr = d.reapply()
	return d.repairErr
}

// reapply rebuilds the model from the kernel's table and the last configuration, and commits the differences. This
// undoes the changes of other programs.
func (d *Dataplane) reapply() error {
	if err := d.reload(); err != nil {
		return err
	}
	d.replan(d.model.config)
	replaced, err := d.commitAll(d.model.config)
	if err != nil {
		return err
	}
	d.model.stale = false
	d.finishUpdate(&lb.Changes{}, replaced)
	return nil
}
