package nftables

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/direct"
	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// Name identifies this data plane in flags, status reports and metrics.
const Name = "nftables"

var errClosed = errors.New("the data plane is closed")

// Dataplane implements dataplane.Dataplane with nftables.
type Dataplane struct {
	o       Options
	log     *slog.Logger
	layout  *layout
	ns      *namespace
	metrics *metrics
	// tables and flows are the netlink connections to nf_tables and conntrack. reads is a second
	// nf_tables connection, so that long dumps do not delay updates.
	tables, reads, flows *nl.Conn
	probes               *prober
	// direct has sockets of its own, so that it does not wait for this table.
	direct                    *direct.Forwarder
	directWrites, directReads *nl.Conn
	// counts and evictions are the limiter's netlink connections, and usage is its last result.
	counts, evictions *nl.Conn
	usage             atomic.Pointer[map[lb.TenantID]dataplane.Usage]
	// sourcePorts is the limiter's last count of masqueraded connections. It is never nil.
	sourcePorts atomic.Pointer[sourcePortUsage]
	silence     silenceTracker
	counters    counterState
	// hasTimeouts is true if the kernel supports conntrack timeouts per connection.
	hasTimeouts bool

	changed      chan struct{}
	scanRequests chan struct{}
	observation  atomic.Pointer[dataplane.Observation]
	done         chan struct{}
	watching     sync.WaitGroup
	watchOnce    sync.Once

	// mu guards the fields below. Apply holds it throughout, and conntrack scans hold it briefly.
	mu     sync.Mutex
	closed bool
	// started is true once the kernel's state has been read. stale is true if the desired state must
	// be rebuilt from the whole configuration.
	started, stale bool
	// createTable is true if the next transaction must create the nftables table. replaceTable is
	// true if it must first delete a table from another Fairlead version.
	createTable, replaceTable bool

	// config is the last applied configuration.
	config      *lb.Config
	drift       driftState
	health      lb.Health
	groups      map[groupKey]*group
	slotTables  map[slotTableKey]*slotTable
	byMark      map[mark]*slotTable
	byComment   map[string]*slotTable
	byCheck     map[lb.Check]map[*slotTable]struct{}
	pools       map[poolKey]*pool
	frontends   map[lb.FrontendID]*frontend
	sockets     map[lb.Socket]*socket
	vips        map[netip.Addr]*address
	targetAddrs map[netip.Addr]*address
	targetPorts map[uint16]*targetPort
	// serving maps each target to the number of target groups in which it is present and not
	// draining.
	serving map[tenantTarget]int
	marks   *markAllocator
	sources *sourceLists
	dirty   dirty
	// rejected maps each frontend that could not be configured to the cause.
	rejected map[lb.FrontendID]lb.Problem

	// forwardingDisabled maps each IP family that the host does not forward to the sysctl that
	// enables forwarding.
	forwardingDisabled map[*family]string

	drains   drainState
	assigned hostAddressState
	// directDrains holds the addresses that retainDirectDrains keeps.
	directDrains map[netip.Addr]bool
}

// dirty holds the objects whose desired state may differ from the kernel's.
type dirty struct {
	slotTables  map[*slotTable]struct{}
	sockets     map[*socket]struct{}
	vips        map[*address]struct{}
	targetAddrs map[*address]struct{}
	targetPorts map[*targetPort]struct{}
	// slots holds the hash-to-target maps that must be recomputed.
	slots map[*slotTable]struct{}
}

func newDirty() dirty {
	return dirty{
		slotTables: map[*slotTable]struct{}{}, sockets: map[*socket]struct{}{}, slots: map[*slotTable]struct{}{},
		vips: map[*address]struct{}{}, targetAddrs: map[*address]struct{}{}, targetPorts: map[*targetPort]struct{}{},
	}
}

var _ dataplane.Dataplane = (*Dataplane)(nil)

// New returns a data plane. It does not read or modify nftables until Recover or Apply is called.
func New(o Options) (*Dataplane, error) {
	o = o.withDefaults()
	sourcePorts := sourcePortsAround(o.FirstNodePort, o.LastNodePort)
	if sourcePorts.size() == 0 {
		return nil, errors.New("the node ports leave no source port for masquerading; narrow --node-ports")
	}

	ns, err := openNamespace(o.Namespace)
	if err != nil {
		return nil, err
	}
	d := &Dataplane{
		o: o, log: o.Logger, layout: newLayout(o.Table), ns: ns,
		changed: make(chan struct{}, 1), scanRequests: make(chan struct{}, 1), done: make(chan struct{}),
		groups: map[groupKey]*group{}, slotTables: map[slotTableKey]*slotTable{}, byMark: map[mark]*slotTable{}, byComment: map[string]*slotTable{},
		byCheck: map[lb.Check]map[*slotTable]struct{}{}, pools: map[poolKey]*pool{}, frontends: map[lb.FrontendID]*frontend{},
		sockets: map[lb.Socket]*socket{}, vips: map[netip.Addr]*address{}, targetAddrs: map[netip.Addr]*address{}, targetPorts: map[uint16]*targetPort{},
		marks: newMarkAllocator(), serving: map[tenantTarget]int{}, dirty: newDirty(), rejected: map[lb.FrontendID]lb.Problem{},
		drains: newDrainState(), assigned: newHostAddressState(o.Table),
	}
	d.layout.sourcePorts = sourcePorts
	d.layout.disableLimits = o.DisableLimits
	d.layout.disableCounters = o.DisableCounters
	d.layout.disableHandshakes = o.DisableHandshakes
	d.observation.Store(&dataplane.Observation{})
	d.sourcePorts.Store(&sourcePortUsage{})
	err = ns.do(func() (err error) {
		for _, conn := range d.connections() {
			if *conn, err = nl.Dial(unix.NETLINK_NETFILTER); err != nil {
				return err
			}
		}
		d.probes, err = newProber()
		return err
	})
	if err != nil {
		d.release()
		return nil, err
	}
	d.direct = direct.New(direct.Options{
		Logger:      o.Logger,
		Table:       directTable(o.Table),
		Writes:      d.directWrites,
		Reads:       d.directReads,
		InNamespace: ns.do,
		Changed:     d.changed,
	})
	d.hasTimeouts = d.mayHave(d.tables, feature.IdleTimeouts)
	d.metrics = newMetrics(d, o.Registerer)
	return d, nil
}

// mayHave returns false only if the kernel is known to lack a feature, so that a temporary error turns nothing off.
func (d *Dataplane) mayHave(c *nl.Conn, name feature.Name) bool {
	support, err := feature.Test(nft.ConnOf(c), name)
	if err != nil {
		d.log.Warn("failed to test a kernel feature", "feature", name, "err", err)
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
	return d.observation.Load().Add(d.direct.Observe())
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
	d.closeCounters()
	d.direct.Close()
	d.release()
	return nil
}

func (d *Dataplane) connections() []**nl.Conn {
	return []**nl.Conn{&d.tables, &d.reads, &d.flows, &d.counts, &d.evictions, &d.directWrites, &d.directReads, &d.counters.conn}
}

func (d *Dataplane) release() {
	for _, conn := range d.connections() {
		if *conn != nil {
			(*conn).Close()
		}
	}
	if d.probes != nil {
		d.probes.close()
	}
	d.ns.close()
}

// Purge deletes the tables and the addresses that the data plane added to the host. This breaks open
// connections.
func (d *Dataplane) Purge() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return errClosed
	}
	r, err := d.layout.read(d.tables, forReplacement)
	if err != nil {
		return err
	}
	if r.exists {
		if err := d.layout.table.Purge(d.tables); err != nil {
			return err
		}
	}
	if err := synProxyTable(d.layout.table).Purge(d.tables); err != nil {
		return err
	}
	if err := d.direct.Purge(); err != nil {
		return err
	}
	d.config = nil
	d.started = false
	return d.removeAllHostAddresses()
}
