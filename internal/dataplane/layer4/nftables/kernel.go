package nftables

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// kernelTable reads and writes the table in the kernel. It owns the state that tells this process's
// changes from those of other programs: `nft flush ruleset`, for example, also deletes Fairlead's
// table. Dataplane.mu guards it.
type kernelTable struct {
	log    *slog.Logger
	layout *layout
	conn   *nl.Conn

	// generation is the last observed generation number of the whole ruleset.
	generation uint32
	// handle is the kernel's ID for the table. It changes if the table is recreated.
	handle uint64
	// verifier checks the rules of the table with that handle.
	verifier *nft.Verifier
	// commits counts the transactions that this process has committed.
	commits int
	// changed is true if another program has modified the ruleset since the table was read at
	// lastRead.
	changed  bool
	lastRead time.Time
}

func newKernelTable(log *slog.Logger, l *layout, conn *nl.Conn) *kernelTable {
	return &kernelTable{log: log, layout: l, conn: conn}
}

// reset forgets everything that is known about the kernel's ruleset.
func (k *kernelTable) reset() { *k = *newKernelTable(k.log, k.layout, k.conn) }

// commit applies c and records whether another program has changed the ruleset in the meantime. The kernel's
// generation number grows by one with each transaction, so a larger step reveals such a change. checkDrift
// then checks whether it affected Fairlead's table.
func (k *kernelTable) commit(c *change) error {
	if c.empty() {
		return nil
	}
	if err := c.commit(k.conn); err != nil {
		return err
	}
	id, err := nft.Generation(k.conn)
	if err != nil {
		return fmt.Errorf("reading the nftables ruleset generation: %w", err)
	}
	k.changed = k.changed || id != k.generation+1
	k.generation = id
	k.commits++
	if c.createTable {
		return k.track()
	}
	return nil
}

// track starts to verify the kernel's table, unless that is already tracked.
func (k *kernelTable) track() error {
	handle, err := k.layout.table.Handle(k.conn)
	if err != nil {
		return fmt.Errorf("reading nftables table inet %s: %w", k.layout.table.Name, err)
	}
	if k.verifier == nil || handle != k.handle {
		k.handle = handle
		k.verifier = nft.NewVerifier(nft.ConnOf(k.conn), k.layout.table, nil, k.layout.chains(&nl.Batch{}))
	}
	return nil
}

// read reads the kernel's table. The result is not current if another program has changed the rules.
func (k *kernelTable) read() (*kernelState, error) {
	if err := k.track(); err != nil {
		return nil, err
	}
	switch err := k.verifier.VerifyRules(); {
	case errors.Is(err, nft.ErrModified):
		return k.layout.read(k.conn, forReplacement)
	case err != nil:
		return nil, fmt.Errorf("verifying nftables table inet %s: %w", k.layout.table.Name, err)
	}
	return k.layout.read(k.conn, forUpdate)
}

// startDriftChecks makes the current ruleset the baseline for check.
func (k *kernelTable) startDriftChecks() error {
	id, err := nft.Generation(k.conn)
	if err != nil {
		return err
	}
	k.generation, k.lastRead = id, time.Now()
	return nil
}

// markRead records that the whole table is being compared or restored, which covers all changes by
// other programs so far.
func (k *kernelTable) markRead() { k.lastRead, k.changed = time.Now(), false }

// driftAction is what the data plane must do after a drift check.
type driftAction int

const (
	leaveTable driftAction = iota
	// compareTable means that another program may have changed the table's elements.
	compareTable
	// restoreTable means that the last configuration must be applied again.
	restoreTable
)

// check reads the kernel's counter of nftables ruleset changes, and finds out whether another program
// has deleted the table or changed its rules. It does not read the table's elements.
func (k *kernelTable) check(now time.Time) (driftAction, error) {
	id, err := nft.Generation(k.conn)
	if err != nil {
		return leaveTable, err
	}
	if id != k.generation {
		k.generation, k.changed = id, true
		handle, err := k.layout.table.Handle(k.conn)
		if err != nil {
			return leaveTable, err
		}
		if handle != k.handle {
			k.log.Warn("nftables table was deleted by another program; recreating it", "table", k.layout.table.Name)
			return restoreTable, nil
		}
	}

	switch err := k.verifier.VerifyRules(); {
	case errors.Is(err, nft.ErrModified):
		k.log.Warn("nftables table needs repair", "table", k.layout.table.Name, "err", err)
		return restoreTable, nil
	case err != nil:
		return leaveTable, err
	case k.changed && now.Sub(k.lastRead) >= fullReadInterval:
		return compareTable, nil
	}
	return leaveTable, nil
}
