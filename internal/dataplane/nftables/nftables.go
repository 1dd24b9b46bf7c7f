package nftables

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/nl"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

// Name identifies this data plane in flags, status reports and metrics.
const Name = "nftables"

var errClosed = errors.New("the data plane is closed")

// Dataplane implements dataplane.Dataplane with a single nftables table.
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

	changed     chan struct{}
	kick        chan struct{}
	observation atomic.Pointer[dataplane.Observation]
	done        chan struct{}
	watching    sync.WaitGroup
	watchOnce   sync.Once

	// mu guards the fields below. Apply holds it throughout, and conntrack scans hold it briefly.
	mu     sync.Mutex
	closed bool
	// started is true once the kernel's state has been read. stale is true if the desired state must
	// be rebuilt from the whole configuration.
	begun, stale bool
	// createTable is true if the next commit must create the table. replaceTable is true if it must
	// first delete a table with a different layout.
	missing, replace bool

	// config is the last applied configuration.
	program   *lb.Program
	guarded   guarded
	health    lb.Health
	groups    map[groupKey]*group
	spreads   map[spreadKey]*spread
	byMark    map[mark]*spread
	byNote    map[string]*spread
	byCheck   map[lb.Check]map[*spread]struct{}
	pools     map[poolKey]*pool
	frontends map[lb.FrontendID]*frontend
	sockets   map[lb.Socket]*socket
	vips      map[netip.Addr]*address
	members   map[netip.Addr]*address
	targets   map[uint16]*target
	// serving counts, for each target, the groups in which it is not draining.
	serving map[tenantMember]int
	marks   *marks
	dirty   dirty
	// rejected maps each frontend that could not be configured to the cause.
	refused map[lb.FrontendID]lb.Problem

	// forwardingDisabled maps each IP family that the host does not forward to the sysctl that
	// enables forwarding.
	closedTo map[*family]string

	leaving  leaving
	assigned assigned
}

// dirty holds the objects whose desired state may differ from the kernel's.
type dirty struct {
	spreads map[*spread]struct{}
	sockets map[*socket]struct{}
	vips    map[*address]struct{}
	members map[*address]struct{}
	targets map[*target]struct{}
	// slots holds the slot tables whose desired contents must be recomputed.
	slots map[*spread]struct{}
}

func newDirty() dirty {
	return dirty{
		spreads: map[*spread]struct{}{}, sockets: map[*socket]struct{}{}, slots: map[*spread]struct{}{},
		vips: map[*address]struct{}{}, members: map[*address]struct{}{}, targets: map[*target]struct{}{},
	}
}

var _ dataplane.Dataplane = (*Dataplane)(nil)

// New returns a data plane. It does not read or modify nftables until Recover or Apply is called.
func New(o Options) (*Dataplane, error) {
	o = o.complete()
	ns, err := openNamespace(o.Namespace)
	if err != nil {
		return nil, err
	}
	d := &Dataplane{
		o: o, log: o.Logger, layout: newLayout(o.Table), ns: ns,
		changed: make(chan struct{}, 1), kick: make(chan struct{}, 1), done: make(chan struct{}),
		groups: map[groupKey]*group{}, spreads: map[spreadKey]*spread{}, byMark: map[mark]*spread{}, byNote: map[string]*spread{},
		byCheck: map[lb.Check]map[*spread]struct{}{}, pools: map[poolKey]*pool{}, frontends: map[lb.FrontendID]*frontend{},
		sockets: map[lb.Socket]*socket{}, vips: map[netip.Addr]*address{}, members: map[netip.Addr]*address{}, targets: map[uint16]*target{},
		marks: newMarks(), serving: map[tenantMember]int{}, dirty: newDirty(), refused: map[lb.FrontendID]lb.Problem{},
		leaving: newLeaving(), assigned: newAssigned(o.Table),
	}
	d.observation.Store(&dataplane.Observation{})
	err = ns.do(func() (err error) {
		for _, c := range []struct {
			conn   **nl.Conn
			family int
		}{{&d.tables, unix.NETLINK_NETFILTER}, {&d.reads, unix.NETLINK_NETFILTER}, {&d.flows, unix.NETLINK_NETFILTER}} {
			if *c.conn, err = nl.Dial(c.family); err != nil {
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
	d.metrics = newMetrics(d, o.Registerer)
	return d, nil
}

// Name implements dataplane.Dataplane.
func (*Dataplane) Name() string { return Name }

// Changed implements dataplane.Dataplane.
func (d *Dataplane) Changed() <-chan struct{} { return d.changed }

// Observe implements dataplane.Dataplane. It returns the counts from the last conntrack scan.
func (d *Dataplane) Observe() dataplane.Observation { return *d.observation.Load() }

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
	d.release()
	return nil
}

func (d *Dataplane) release() {
	for _, c := range []*nl.Conn{d.tables, d.reads, d.flows} {
		if c != nil {
			c.Close()
		}
	}
	if d.probes != nil {
		d.probes.close()
	}
	d.ns.close()
}

// Purge deletes the table and the addresses that the data plane added to the host. This breaks open
// connections.
func (d *Dataplane) Purge() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return errClosed
	}
	r, err := d.layout.read(d.tables)
	if err != nil {
		return err
	}
	if r.exists {
		b := &nl.Batch{}
		b.Add(unix.NFT_MSG_DELTABLE, 0, unix.NFPROTO_INET, tableAttrs(d.layout.table))
		if err := d.tables.Commit(b); err != nil {
			return fmt.Errorf("deleting nftables table inet %s: %w", d.layout.table, err)
		}
	}
	d.program = nil
	d.begun = false
	return d.unassignAll()
}
