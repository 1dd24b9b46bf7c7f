package nftables

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/direct"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// Name identifies this data plane in flags, status reports and metrics.
const Name = "nftables"

var errClosed = errors.New("the data plane is closed")

// Dataplane implements dataplane.Dataplane with nftables. It holds the lock, starts the goroutines, and
// calls the parts that own the state. The package documentation lists those parts.
type Dataplane struct {
	log    *slog.Logger
	layout *layout
	conns  *connections

	// These parts do not need mu.
	direct     *direct.Forwarder
	limiter    *limiter
	terminator *terminator
	silence    silenceTracker
	counters   *counterReader
	metrics    *metrics

	changed   chan struct{}
	done      chan struct{}
	watching  sync.WaitGroup
	watchOnce sync.Once

	// mu guards the fields below. Apply holds it throughout, and conntrack scans hold it briefly.
	mu     sync.Mutex
	closed bool
	// started is true once the kernel's state has been read.
	started bool
	// repairErr is set if a repair of the table failed and must be retried.
	repairErr error
	model     *tableModel
	kernel    *kernelTable
	drains    *drainTracker
	addresses *hostAddresses
}

var _ dataplane.Dataplane = (*Dataplane)(nil)

// New returns a data plane. It does not read or modify nftables until Recover or Apply is called.
func New(o Options) (*Dataplane, error) {
	o = o.withDefaults()
	sourcePorts := sourcePortsAround(o.FirstNodePort, o.LastNodePort)
	if sourcePorts.size() == 0 {
		return nil, errors.New("the node ports leave no source port for masquerading; narrow --node-ports")
	}

	conns, err := openConnections(o.Namespace)
	if err != nil {
		return nil, err
	}

	l := newLayout(o.Table)
	l.sourcePorts = sourcePorts
	l.disableLimits = o.DisableLimits
	l.disableCounters = o.DisableCounters
	l.disableHandshakes = o.DisableHandshakes
	l.hasTimeouts = mayHave(o.Logger, conns.tables, feature.IdleTimeouts)

	d := &Dataplane{
		log:     o.Logger,
		layout:  l,
		conns:   conns,
		changed: make(chan struct{}, 1),
		done:    make(chan struct{}),
	}
	d.direct = direct.New(direct.Options{
		Logger:      o.Logger,
		Table:       directTable(o.Table),
		Writes:      conns.directWrites,
		Reads:       conns.directReads,
		InNamespace: conns.ns.do,
		Changed:     d.changed,
	})

	d.model = newTableModel(o.Logger, l, d.direct, o.OrphanTimeout)
	d.kernel = newKernelTable(o.Logger, l, conns.tables)
	d.drains = newDrainTracker(d.model.vips, d.changed)
	d.addresses = newHostAddresses(o, conns.ns.do, d.model.vips)

	d.limiter = newLimiter(o, l, conns, sharedTable{mu: &d.mu, model: d.model, kernel: d.kernel}, d.direct, d.done)
	d.terminator = &terminator{log: o.Logger, conn: conns.flows, probe: conns.probes.probe, done: d.done}
	d.counters = &counterReader{layout: l, conn: conns.counters, directSamples: d.direct.Samples}
	// This comes last, because a scrape can begin as soon as the metrics are registered.
	d.metrics = newMetrics(o.Registerer, l, conns, d.direct, d.metricsState)
	return d, nil
}

// mayHave returns false only if the kernel is known to lack a feature, so that a temporary error turns nothing off.
func mayHave(log *slog.Logger, c *nl.Conn, name feature.Name) bool {
	support, err := feature.Test(nft.ConnOf(c), name)
	if err != nil {
		log.Warn("failed to test a kernel feature", "feature", name, "err", err)
	}
	return support != feature.Absent
}

// Name implements dataplane.Dataplane.
func (*Dataplane) Name() string { return Name }

// Capabilities implements dataplane.Dataplane.
func (*Dataplane) Capabilities() dataplane.Capabilities {
	return dataplane.Capabilities{ForwardsInKernel: true}
}

// Changed implements dataplane.Dataplane.
func (d *Dataplane) Changed() <-chan struct{} { return d.changed }

// Observe implements dataplane.Dataplane. It returns the counts from the last conntrack scan.
func (d *Dataplane) Observe() dataplane.Observation {
	return d.drains.observation.Load().Add(d.direct.Observe())
}

// Close stops the background goroutine and closes the sockets. The table stays in the kernel and
// keeps forwarding traffic.
func (d *Dataplane) Close(context.Context) error {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil
	}
	d.closed = true
	close(d.done)
	d.mu.Unlock()
	d.watching.Wait()
	d.metrics.close()
	d.counters.close()
	d.direct.Close()
	d.conns.close()
	return nil
}

// Purge deletes the tables and the addresses that the data plane added to the host. This breaks open
// connections.
func (d *Dataplane) Purge() error {
	d.limiter.stepMu.Lock()
	defer d.limiter.stepMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return errClosed
	}
	r, err := d.layout.read(d.conns.tables, forReplacement)
	if err != nil {
		return err
	}
	if r.exists {
		if err := d.layout.table.Purge(d.conns.tables); err != nil {
			return err
		}
	}
	if err := synProxyTable(d.layout.table).Purge(d.conns.tables); err != nil {
		return err
	}
	if err := d.direct.Purge(); err != nil {
		return err
	}
	// Without a configuration, neither the limiter nor the drift check writes a table.
	d.model.config = nil
	d.repairErr = nil
	d.started = false
	return d.addresses.removeAll()
}
