package direct

import (
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Options configures a Forwarder. All fields are required.
type Options struct {
	Logger *slog.Logger
	// Table is the name of the nftables table in the netdev family.
	Table string
	// Writes and Reads are netfilter sockets. The caller closes them after Close. Long reads do not delay writes.
	Writes, Reads *nl.Conn
	// InNamespace calls a function in the network namespace of those sockets.
	InNamespace func(func() error) error
	// Changed is signaled when the result of Observe changes.
	Changed chan struct{}
}

// Forwarder forwards the frontends that have lb.ForwardDirect, and tests those that have lb.ForwardProbeDirect.
// While there are none, it has no table and does nothing. It is safe for concurrent use.
type Forwarder struct {
	log    *slog.Logger
	layout *layout
	reads  *nl.Conn

	// observation is the result of Observe, and changed is signaled when it changes.
	observation atomic.Pointer[dataplane.Observation]
	changed     chan struct{}

	done    chan struct{}
	start   sync.Once
	running sync.WaitGroup

	// mu guards the state of the parts below. Only the scanner and the prober lock it themselves.
	mu      sync.Mutex
	host    *hostReader
	model   *model
	table   *kernelTable
	peers   *flowSharer
	scanner *scanner
	prober  *prober
}

// New returns a Forwarder. It changes nothing until Apply is called.
func New(o Options) *Forwarder {
	l := newLayout(o.Table)
	h := &hostReader{inNamespace: o.InNamespace}
	m := newModel(l, h)
	f := &Forwarder{
		log:     o.Logger,
		layout:  l,
		reads:   o.Reads,
		changed: o.Changed,
		done:    make(chan struct{}),
		host:    h,
		model:   m,
		table:   &kernelTable{log: o.Logger, layout: l, conn: o.Writes, model: m},
		peers:   newFlowSharer(l, o.Writes, m),
	}

	w := worker{log: o.Logger, layout: l, reads: o.Reads, mu: &f.mu, model: m, syncInBackground: f.syncInBackground}
	f.scanner = &scanner{worker: w, table: f.table, peers: f.peers, wake: make(chan struct{}, 1)}
	f.prober = &prober{worker: w, nodes: m.nodes, host: h}
	f.observation.Store(&dataplane.Observation{})
	return f
}

// worker holds what the scanner and the prober both need. Each runs in its own goroutine, and reads from the
// kernel without holding mu.
type worker struct {
	log    *slog.Logger
	layout *layout
	reads  *nl.Conn

	mu    *sync.Mutex
	model *model
	// syncInBackground writes the worker's changes of the model to the kernel. The caller must hold mu.
	syncInBackground func(now time.Time)
}

// reset forgets the configuration and all state derived from it. It does not change the kernel's table, but
// marks it as outdated.
func (f *Forwarder) reset() {
	f.model.reset()
	f.peers.withdrawDisplaced()
	f.table.handle = 0
	f.table.err = nil
}

// Apply returns once new flows are forwarded according to next. changes is lb.Diff(previous, next).
//
// It returns a Degraded problem for each frontend that is still being tested, or cannot be forwarded directly.
// The caller should call Apply again later while there are any.
func (f *Forwarder) Apply(previous, next *lb.Config, changes lb.Changes) []lb.Problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	if previous != f.model.config {
		changes = lb.Diff(f.model.config, next)
	}

	now := time.Now()
	isFirst := f.model.config == nil
	f.model.config = next
	f.model.plan(&changes, now)
	if isFirst {
		f.model.distrustCaches(now)
	}

	if err := f.sync(now); err != nil {
		f.log.Error("failed to update the nftables table for direct forwarding", "err", err)
		if revokesAccess(&changes) {
			f.failClosed(now)
		}
	}
	if f.model.isInUse() || f.table.err != nil {
		f.startBackground()
	}
	f.publish(now)
	return f.problems()
}

// sync writes the changes of the model to the kernel, or deletes the table if no frontend needs it.
func (f *Forwarder) sync(now time.Time) error {
	for p := range f.model.dirty.profiles {
		if len(p.frontends) > 0 {
			continue
		}
		if cacheRemoved := f.model.forgetProfile(p); cacheRemoved {
			f.peers.publishDisplaced(p.cache.tenant)
		}
	}

	if !f.model.isInUse() {
		return f.retire()
	}
	return f.table.update(now)
}

// syncInBackground is like sync, and logs only the first of several errors in a row.
func (f *Forwarder) syncInBackground(now time.Time) {
	wasFailing := f.table.err != nil
	if err := f.sync(now); err != nil && !wasFailing {
		f.log.Error("failed to update the nftables table for direct forwarding", "err", err)
	}
	f.publish(now)
}

// retire deletes the table when no frontend needs it any more, or when a previous process has left it.
func (f *Forwarder) retire() error {
	if !f.model.dirty.table && f.table.handle == 0 {
		return nil
	}

	config := f.model.config
	f.reset()
	f.model.config = config
	f.host.current = nil
	clear(f.peers.peerFlows)
	return f.table.recordResult(f.table.delete())
}

// revokesAccess reports whether the changes may take access away: they remove a direct frontend, set source
// ranges or suspend a tenant. If such an update cannot be written, Apply deletes the table rather than let it
// forward packets that are now forbidden.
func revokesAccess(changes *lb.Changes) bool {
	restrictsClients := func(c lb.FrontendChange) bool {
		if c.New == nil { // Another tenant may get the socket.
			return c.Old.Forwarding == lb.ForwardDirect
		}
		return len(c.New.Sources) > 0 && (c.Old == nil || !slices.Equal(c.Old.Sources, c.New.Sources))
	}
	suspends := func(c lb.PermissionChange) bool { return c.New != nil && c.New.Suspended }
	return slices.ContainsFunc(changes.Frontends, restrictsClients) || slices.ContainsFunc(changes.Permissions, suspends)
}

// failClosed deletes a table that could not be updated. Clients get NAT until a rebuild succeeds.
func (f *Forwarder) failClosed(now time.Time) {
	if err := f.table.delete(); err != nil {
		f.log.Error("failed to delete the outdated table for direct forwarding", "err", err)
	}
	f.model.distrustCaches(now)
}

func (f *Forwarder) startBackground() {
	f.start.Do(func() {
		f.running.Go(func() { f.scanner.run(f.done) })
		f.running.Go(func() { f.prober.run(f.done) })
	})
	wake.Signal(f.scanner.wake)
}

// Problem reasons. They must match the condition reasons in the API.
const (
	reasonProbing     = "ProbingDirectForwarding"
	reasonUnavailable = "DirectForwardingUnavailable"
)

// problems returns the result of Apply: a problem for each frontend that got no cache or profile, or whose
// nodes have not passed the probe. If the table could not be written, all configured frontends get that
// error.
func (f *Forwarder) problems() (problems []lb.Problem) {
	add := func(id lb.FrontendID, p problem) {
		object := lb.ObjectRef{
			Kind:      lb.KindLoadBalancer,
			Namespace: string(id.Tenant),
			Name:      id.LoadBalancer,
			Port:      id.Port,
			Protocol:  id.Protocol,
			Address:   id.Address,
		}
		problems = append(problems, lb.Problem{Object: object, Field: "spec.forwarding", Effect: lb.Degraded, Reason: p.reason, Message: p.message})
	}

	for id := range f.model.unserved {
		add(id, unavailable("the proxy has too many directly forwarded ports; ask the hub administrator to add a proxy pool"))
	}

	if err := f.table.err; err != nil {
		failure := unavailable("the proxy host rejects the rules for direct forwarding (%v); ask the hub administrator to run fairlead check", err)
		for id := range f.model.probed {
			add(id, failure)
		}
		for _, front := range f.model.frontends {
			if front.closed == nil {
				add(front.ID, failure)
			}
		}
		return problems
	}

	for id, front := range f.model.probed {
		_, targets := f.model.poolAndGroup(front)
		if p := f.model.nodes.problemFor(front.ID.Address, targets); p.reason != "" {
			add(id, p)
		}
	}
	return problems
}

// LocalNode returns this host's address if it is a node of a directly forwarded socket. kube-proxy must then get
// the socket's packets that reach the IP stack. Otherwise they come from local clients, and need NAT.
func (f *Forwarder) LocalNode(s lb.Socket) netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.table.err != nil {
		return netip.Addr{}
	}
	return f.model.frontends[s].localNode()
}

// TakeDelegationChanges returns the sockets for which the result of LocalNode may have changed since the last
// call. The caller must update its own rules for those sockets.
func (f *Forwarder) TakeDelegationChanges() []lb.Socket {
	f.mu.Lock()
	defer f.mu.Unlock()
	sockets := f.model.delegationChanges
	f.model.delegationChanges = nil
	return sockets
}

// Observe returns the flows of draining targets and removed frontends. See dataplane.Dataplane.
func (f *Forwarder) Observe() dataplane.Observation { return *f.observation.Load() }

// Close stops the background work. The table stays in the kernel and keeps forwarding.
func (f *Forwarder) Close() {
	close(f.done)
	f.running.Wait()

	f.mu.Lock()
	defer f.mu.Unlock()
	f.host.close()
}

// Purge deletes the table. This breaks open connections.
func (f *Forwarder) Purge() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reset()
	return f.table.delete()
}
