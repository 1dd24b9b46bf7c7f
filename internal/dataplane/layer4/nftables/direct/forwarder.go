package direct

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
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
	o      Options
	layout *layout

	observation      atomic.Pointer[dataplane.Observation]
	displacedChanged chan struct{}

	wakeScanner, wakeProber, done chan struct{}
	start                         sync.Once
	running                       sync.WaitGroup

	// mu guards the fields below.
	mu sync.Mutex
	// config is nil before the first Apply.
	config *lb.Config
	// sockets and host are nil until a frontend needs them.
	sockets *sockets
	host    *host

	frontends map[lb.Socket]*frontend
	byPool    index[dataplane.PoolRef, *frontend]
	byTarget  index[netip.Addr, *group]
	caches    map[cacheKey]*cache
	cacheIDs  idPool
	nodes     map[netip.Addr]*node
	byMark    map[mark]*node
	lastNode  mark
	// unserved holds the frontends for which no ID was left.
	unserved map[lb.FrontendID]*lb.Frontend
	// probed holds the frontends with lb.ForwardProbeDirect, and verdicts caches their results.
	probed   map[lb.FrontendID]*lb.Frontend
	verdicts map[verdictKey]verdict
	// peerFlows holds the displaced flows of each peer.
	peerFlows map[string]flowsBySocket
	// displaced holds the displaced flows of each tenant. A slice is replaced, not modified.
	displaced map[lb.TenantID][]dataplane.Flow
	// draining holds the caches that may have a drain to report.
	draining map[*cache]struct{}
	// undecided holds the nodes that await their first result. The others are probed only in complete rounds,
	// of which the last was at completeRoundAt.
	undecided       map[*node]bool
	completeRoundAt time.Time
	// delegationChanges holds the sockets for which the result of LocalNode may have changed.
	delegationChanges []lb.Socket

	// denied is the last value of counterDenied.
	denied uint64

	kernel kernelState
}

// New returns a Forwarder. It changes nothing until Apply is called.
func New(o Options) *Forwarder {
	f := &Forwarder{
		o:                o,
		layout:           newLayout(o.Table),
		displacedChanged: make(chan struct{}, 1),
		wakeScanner:      make(chan struct{}, 1),
		wakeProber:       make(chan struct{}, 1),
		done:             make(chan struct{}),
		peerFlows:        map[string]flowsBySocket{},
	}
	f.reset()
	f.observation.Store(&dataplane.Observation{})
	return f
}

// reset forgets the configuration and all state derived from it. It does not change the kernel's table, but
// marks it as stale.
func (f *Forwarder) reset() {
	if len(f.displaced) > 0 {
		wake.Signal(f.displacedChanged)
	}

	f.config = nil
	f.displaced = map[lb.TenantID][]dataplane.Flow{}
	f.draining = map[*cache]struct{}{}
	f.undecided = map[*node]bool{}
	f.frontends = map[lb.Socket]*frontend{}
	f.byPool = index[dataplane.PoolRef, *frontend]{}
	f.byTarget = index[netip.Addr, *group]{}
	f.caches = map[cacheKey]*cache{}
	f.cacheIDs = idPool{limit: cacheIDs}
	f.nodes = map[netip.Addr]*node{}
	f.byMark = map[mark]*node{}
	f.lastNode = firstNodeMark
	f.unserved = map[lb.FrontendID]*lb.Frontend{}
	f.probed = map[lb.FrontendID]*lb.Frontend{}
	f.verdicts = map[verdictKey]verdict{}
	f.kernel = kernelState{stale: true, rebuilds: f.kernel.rebuilds, dirty: newDirty(), unsettled: map[*profile]struct{}{}}
}

// Apply returns once new flows are forwarded according to next. changes is lb.Diff(previous, next).
//
// It returns a Degraded problem for each frontend that is still being tested, or cannot be forwarded directly.
// The caller should call Apply again later while there are any.
func (f *Forwarder) Apply(previous, next *lb.Config, changes lb.Changes) []lb.Problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	if previous != f.config {
		changes = lb.Diff(f.config, next)
	}

	now := time.Now()
	isFirst := f.config == nil
	f.config = next
	f.plan(&changes, now)
	if isFirst {
		f.distrustCaches(now)
	}

	if err := f.sync(now); err != nil {
		f.o.Logger.Error("failed to update the nftables table for direct forwarding", "err", err)
		if revokesAccess(&changes) {
			f.failClosed(now)
		}
	}
	if f.isInUse() || f.kernel.err != nil {
		f.startBackground()
	}
	f.publish(now)
	return f.problems()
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
	if err := f.deleteTable(); err != nil {
		f.o.Logger.Error("failed to delete the outdated table for direct forwarding", "err", err)
	}
	f.distrustCaches(now)
}

func (f *Forwarder) isInUse() bool { return len(f.caches)+len(f.probed)+len(f.unserved) > 0 }

func (f *Forwarder) startBackground() {
	f.start.Do(func() {
		f.running.Go(f.runScanner)
		f.running.Go(f.runProber)
	})
	wake.Signal(f.wakeScanner)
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
	add := func(id lb.FrontendID, v verdict) {
		object := lb.ObjectRef{
			Kind:      lb.KindLoadBalancer,
			Namespace: string(id.Tenant),
			Name:      id.LoadBalancer,
			Port:      id.Port,
			Protocol:  id.Protocol,
			Address:   id.Address,
		}
		problems = append(problems, lb.Problem{Object: object, Field: "spec.forwarding", Effect: lb.Degraded, Reason: v.reason, Message: v.message})
	}

	for id := range f.unserved {
		add(id, unavailable("the proxy has too many directly forwarded ports; ask the hub administrator to add a proxy pool"))
	}

	if err := f.kernel.err; err != nil {
		failure := unavailable("the proxy host rejects the rules for direct forwarding (%v); ask the hub administrator to run fairlead check", err)
		for id := range f.probed {
			add(id, failure)
		}
		for _, front := range f.frontends {
			if front.closed == nil {
				add(front.ID, failure)
			}
		}
		return problems
	}

	for id, front := range f.probed {
		if v := f.verdictFor(front); v.reason != "" {
			add(id, v)
		}
	}
	return problems
}

// LocalNode returns this host's address if it is a node of a directly forwarded socket. kube-proxy must then get
// the socket's packets that reach the IP stack. Otherwise they come from local clients, and need NAT.
func (f *Forwarder) LocalNode(s lb.Socket) netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.kernel.err != nil {
		return netip.Addr{}
	}
	return f.frontends[s].localNode()
}

// TakeDelegationChanges returns the sockets for which the result of LocalNode may have changed since the last
// call. The caller must update its own rules for those sockets.
func (f *Forwarder) TakeDelegationChanges() []lb.Socket {
	f.mu.Lock()
	defer f.mu.Unlock()
	sockets := f.delegationChanges
	f.delegationChanges = nil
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
	if f.sockets != nil {
		f.sockets.close()
	}
}

// Purge deletes the table. This breaks open connections.
func (f *Forwarder) Purge() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reset()
	return f.deleteTable()
}

// readHost reads the host's interfaces, and opens the sockets for that if necessary.
func (f *Forwarder) readHost() (*host, error) {
	if f.sockets == nil {
		err := f.o.InNamespace(func() (err error) {
			f.sockets, err = openSockets()
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("opening sockets: %w", err)
		}
	}
	return f.sockets.readHost()
}

func sortedFaults(faults map[netip.Addr]string) (sorted []dataplane.TargetFault) {
	for address, cause := range faults {
		sorted = append(sorted, dataplane.TargetFault{Address: address, Cause: cause})
	}
	slices.SortFunc(sorted, func(a, b dataplane.TargetFault) int { return a.Address.Compare(b.Address) })
	return sorted
}
