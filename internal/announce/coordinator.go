package announce

import (
	"context"
	"crypto/ecdh"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/flowsync"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	defaultInterval = 100 * time.Millisecond
	defaultPort     = 7980
	// startupPollInterval is the time between checks for the first configuration.
	startupPollInterval = 10 * time.Millisecond
	// maintenanceInterval is the time between retries, checks of the relay tables and status updates.
	maintenanceInterval = time.Second
	// handoverTicks is the number of heartbeats that tell the peers that this proxy stops.
	handoverTicks = 3
)

// Options configures a Coordinator.
type Options struct {
	// Name is the name of the Proxy.
	Name string
	// ForwardsInKernel is true if the data plane keeps forwarding while no process runs.
	ForwardsInKernel bool
	Fitness          Fitness
	Logger           *slog.Logger
	Metrics          *Metrics
	// Flows is nil if the data plane does not forward directly.
	Flows dataplane.FlowSharer
}

// Exit tells Run why the proxy stops. Pass it as the cause when you cancel the context.
type Exit string

func (e Exit) Error() string { return string(e) }

const (
	// ExitDecommissioned means that the proxy leaves the pool permanently.
	ExitDecommissioned Exit = "decommissioned"
)

// departure is what a proxy gives up at the end of Run.
type departure int

const (
	// staying means that the proxy runs, or that its host keeps forwarding until it restarts.
	staying departure = iota
	// handingOver means that the peers take the addresses. The host stays in the relay rings.
	handingOver
	// leavingPool means that the peers take the addresses, and that the host leaves the rings.
	leavingPool
)

// Coordinator decides which addresses this proxy announces. It holds the inputs of that decision, and
// calls the parts that own the remaining state. It is safe for concurrent use.
type Coordinator struct {
	options Options
	host    host
	log     *slog.Logger
	key     *ecdh.PrivateKey

	// mu guards the fields below, except where the comment of a part says otherwise.
	mu sync.Mutex
	// config and dataplane are nil until they are first set.
	config    *Config
	dataplane *Dataplane
	// active is true while Run has config, dataplane and links.
	active    bool
	departure departure
	// restarting is true after DrainForRestart.
	restarting bool
	// awaitsConfirmation is true from AwaitConfirmation until the hub or a peer has confirmed this proxy.
	awaitsConfirmation bool
	// hubAnswered is the time of the last call to HubAnswered.
	hubAnswered     time.Time
	lastMaintenance time.Time

	vips       *vipTable
	duplicates *duplicateDetector
	faults     faultTracker
	links      hostLinks
	subnets    subnetSet
	heartbeats heartbeatSocket
	bgp        bgpSessions
	flows      flowTracker
	pathTests  *pathTests
	arrivals   arrivals
	status     *statusPublisher
}

// New returns a Coordinator. It only records the calls to Apply and Configure until Run is called.
func New(o Options) *Coordinator { return newCoordinator(o, linuxHost{log: o.Logger}) }

func newCoordinator(o Options, h host) *Coordinator {
	status := newStatusPublisher(o.Logger, o.Metrics)
	c := &Coordinator{
		options:    o,
		host:       h,
		log:        o.Logger,
		vips:       newVIPTable(o.Logger, o.Metrics, status.invalidate),
		heartbeats: heartbeatSocket{open: h.OpenSocket},
		bgp:        bgpSessions{startSpeaker: h.StartSpeaker},
		status:     status,
	}
	c.duplicates = newDuplicateDetector(o.Logger, &c.links, status.invalidate)
	c.pathTests = newPathTests(&c.mu, h, o.Logger)
	if o.Flows != nil {
		c.flows.exchange = flowsync.New(flowsync.Options{Name: o.Name, Flows: o.Flows, Logger: o.Logger, Metrics: o.Metrics.flows})
	}
	return c
}

// Status returns the latest status, or nil before the Coordinator has started announcing.
func (c *Coordinator) Status() *Status { return c.status.latest.Load() }

// Changed is signaled when the result of Status changes.
func (c *Coordinator) Changed() <-chan struct{} { return c.status.changed }

// Announces reports whether this proxy attracts traffic for an address.
func (c *Coordinator) Announces(a netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.ContainsFunc(c.vips.vipsOf(a), func(v *vipState) bool { return v.protocol != nil })
}

// Configure replaces the configuration, which must not be modified afterwards.
func (c *Coordinator) Configure(config *Config) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.config = config
	if c.active {
		c.reconfigure()
	}
}

// Prepare keeps the kernel from answering ARP requests for the addresses that a data plane is about to add to
// the host. Apply would be too late: after a reboot, the host would claim its saved addresses until the data
// plane has started, even if it was fenced. Prepare ignores errors, which Apply reports.
func (c *Coordinator) Prepare(changes []lb.FrontendChange) {
	c.mu.Lock()
	defer c.mu.Unlock()

	links := &c.links
	if !c.active { // Run reads the links only after the first call to Apply.
		links = &hostLinks{}
		listed, _ := c.host.Links()
		links.set(listed)
		var interfaces []string
		if c.config != nil {
			interfaces = c.config.Pool.Interfaces
		}
		links.restrictTo(interfaces)
	}

	needed := sets.New[link]()
	lacksSubnet := false
	for _, change := range changes {
		f := change.New
		if f == nil || !f.AssignAddress {
			continue
		}
		v := VIP{Address: f.ID.Address, Mode: f.Announce}
		if !v.usesARP() {
			continue
		}
		if l := links.linkFor(v, ""); l != nil {
			needed.Insert(*l)
		} else {
			lacksSubnet = true
		}
	}
	if lacksSubnet && c.awaitsConfirmation {
		// After a reboot, the kernel also answers on an interface that is still waiting for its address.
		interfaces, _ := c.host.Interfaces()
		needed.Insert(links.awaitingAddress(interfaces)...)
	}

	for l := range needed {
		if s := c.subnets.find(l.prefix()); s == nil || !s.arpRestricted {
			_ = c.host.RestrictARP(l)
		}
	}
}

// Apply records what the data plane serves now. When it returns, this proxy no longer announces
// the addresses that have neither frontends nor open connections, and Status lists the new VIPs
// that it cannot announce.
func (c *Coordinator) Apply(changes []lb.FrontendChange, d Dataplane) {
	c.mu.Lock()
	defer c.mu.Unlock()

	isFirst := c.dataplane == nil
	fenceChanged := isFirst || c.dataplane.Stopped != d.Stopped
	withheldChanged := !isFirst && !c.dataplane.Withheld.Equal(d.Withheld)
	c.dataplane = &d
	if fenceChanged && !d.Stopped {
		for _, s := range c.subnets.all {
			c.joinGroup(s) // Like a starting proxy, this one has yet to show that it reaches its targets.
		}
	}
	c.duplicates.recordFrontends(changes)
	touched := c.vips.countFrontends(changes, d.Version)
	if isFirst {
		c.duplicates.resume(touched)
	}

	failedChanged := c.vips.updateFailed(d.Rejected)
	if failedChanged {
		c.faults.invalidate()
	}

	c.dropRetired()
	for _, v := range touched {
		if c.active && v.frontends > 0 {
			c.place(v)
		}
	}
	if fenceChanged || failedChanged || withheldChanged {
		c.decideAll()
	}
	if c.active && c.hasUnreportedProblem(touched) {
		c.status.publish(c.computeStatus())
	}
}

// Allocated records that this host has never served an address. Only such an address can become foreign,
// because anyone on the subnet can forge a later conflict.
func (c *Coordinator) Allocated(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.duplicates.markUnserved(a, c.vips.vipsOf(a))
}

// Resume tells the Coordinator that an earlier process has announced the addresses of the first call to Apply,
// apart from those in taken, which is that process's Status.Taken. Call it before Apply.
func (c *Coordinator) Resume(taken []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.duplicates.takenBeforeRestart = sets.New(taken...)
}

// Freed undoes Allocated.
func (c *Coordinator) Freed(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.duplicates.forgetUnserved(a)
}

// Run announces addresses until ctx is done. If the host then stops forwarding, Run hands the
// addresses to the peers before it returns. Otherwise, the peers and routers wait for a restart.
// key is the X25519 key that authenticates this proxy's heartbeats.
func (c *Coordinator) Run(ctx context.Context, key *ecdh.PrivateKey) error {
	stopWatching, err := c.host.WatchLinks(&c.links.changed)
	if err != nil {
		return err
	}
	defer stopWatching()

	if c.flows.exchange != nil {
		var exchanging sync.WaitGroup
		exchanging.Go(func() { c.flows.exchange.Run(ctx, key) })
		defer exchanging.Wait()
	}

	c.key = key
	c.links.changed.Store(true)
	// Unlike a ticker, sleeping never yields two ticks in quick succession after a stall.
	for ctx.Err() == nil {
		interval := c.tick()
		backoff.Sleep(ctx, interval)
	}

	if how := c.departureFor(context.Cause(ctx)); how != staying {
		c.handOver(how)
	}
	return c.close()
}

// DrainForRestart leaves the addresses to the peers until Run ends. It does nothing and returns false unless
// a peer is as fit as this proxy, and can relay the open connections. It is used before a restart during
// which HTTP requests would have to wait for this process, for authentication or a tunnel.
func (c *Coordinator) DrainForRestart() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	isPeer := func(name string) bool { return name != c.options.Name }
	hasFitPeer := func(s *subnet) bool { return slices.ContainsFunc(s.group.Announcers(), isPeer) }
	c.restarting = c.active && c.config.relayEnabled() && slices.ContainsFunc(c.subnets.all, hasFitPeer)
	return c.restarting
}

// departureFor decides what the proxy gives up when Run ends for the given cause. A data plane in the kernel
// keeps forwarding during a restart, so its proxy keeps the addresses unless it is decommissioned.
func (c *Coordinator) departureFor(exit error) departure {
	switch {
	case exit == ExitDecommissioned:
		return leavingPool
	case c.options.ForwardsInKernel:
		return staying
	default:
		return handingOver
	}
}

// handOver withdraws all addresses and tells the peers to take them.
func (c *Coordinator) handOver(how departure) {
	c.mu.Lock()
	c.departure = how
	c.decideAll()
	sendsHeartbeats := len(c.subnets.all) > 0
	c.mu.Unlock()

	if !sendsHeartbeats {
		return
	}
	for range handoverTicks {
		interval := c.tick()
		time.Sleep(interval)
	}
}

// close closes the BGP sessions and the sockets. The relay tables stay in the kernel unless the
// proxy leaves the pool.
func (c *Coordinator) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	keepRoutes := c.departure == staying
	c.bgp.close(keepRoutes)
	c.subnets.closeAll()
	c.heartbeats.close()

	c.active = false
	c.vips.detach()

	if c.departure == leavingPool {
		return c.host.DeleteRelayTablesExcept()
	}
	return nil
}

// tick does the work of one heartbeat interval: it reads the host's links and the monitor's verdict,
// exchanges heartbeats, probes for duplicate addresses, announces what has changed, and updates the status.
// It returns the time until the next tick.
func (c *Coordinator) tick() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config == nil || c.dataplane == nil {
		return startupPollInterval
	}

	c.refreshLinks()
	maintenanceDue := time.Since(c.lastMaintenance) >= maintenanceInterval
	if maintenanceDue {
		c.maintain()
	}

	needsSocket := len(c.subnets.all) > 0
	c.heartbeats.ensure(c.config.heartbeatPort(), needsSocket, c.receiveHeartbeat)
	if c.active {
		inputs := flowInputs{config: c.config, direct: c.vips.directFrontends > 0, stopped: c.dataplane.Stopped}
		c.flows.configure(inputs, c.subnets.all)
	}

	c.assess()
	c.checkConfirmation()
	local := c.localState()
	for _, s := range c.subnets.all {
		c.pathTests.handleMessages(s, c.options.Fitness.HasPort)
		c.exchangeHeartbeats(s, local)
	}
	c.flows.detectLostPeers(c.config.Peers, c.subnets.all)

	c.duplicates.probeNew(maintenanceDue, c.onUnique)
	c.duplicates.probeAnnounced(c.vips.all)

	// The steps above decide what to announce. Tell the neighbors in the same tick.
	for _, s := range c.subnets.all {
		if s.isUsable() {
			s.responder.Tick()
		}
	}

	if c.active && !c.awaitsConfirmation && !slices.ContainsFunc(c.subnets.all, (*subnet).isStarting) {
		c.bgp.connect()
		c.pruneRings()
	}
	if c.status.outdated {
		c.status.publish(c.computeStatus())
	}
	return c.config.heartbeatInterval()
}

// refreshLinks applies changes of the host's links. Its first success activates the Coordinator.
func (c *Coordinator) refreshLinks() {
	listed, differs := c.links.refresh(c.host.Links)
	if !listed || c.active && !differs {
		return
	}

	c.active = true
	c.reconfigure()
}

// assess passes a changed verdict to the parts that move addresses away from a faulty proxy. Each subnet gets
// the faults of its addresses, to compare them with the peers'. BGP routes get a lower preference if the
// routers must choose instead; see lastResorts.
func (c *Coordinator) assess() {
	if !c.faults.refresh(c.options.Fitness) {
		return
	}

	if c.bgp.speaker != nil {
		c.bgp.setLastResort(c.faults.lastResorts(c.vips, c.config))
	}
	for _, s := range c.subnets.all {
		s.assessment = c.faults.assessmentFor(s, c.vips)
	}
}

// reconfigure applies a change of the configuration or of the host's links.
func (c *Coordinator) reconfigure() {
	c.links.restrictTo(c.config.Pool.Interfaces)
	c.bgp.configure(planBGP(c.options.Name, c.config, c.links.all), c.vips.withdrawBGP)
	for _, s := range slices.Clone(c.subnets.all) {
		c.reconfigureSubnet(s)
	}

	c.vips.announceErr = nil
	c.subnets.ringsPruned = false
	c.faults.invalidate()
	c.status.invalidate()
	for _, v := range c.vips.all {
		c.place(v)
	}
}

// maintain repeats the operations that failed, restores relay tables that were deleted, and takes the
// periodic measurements.
func (c *Coordinator) maintain() {
	c.lastMaintenance = time.Now()
	c.status.invalidate()
	c.faults.trackYields(c.vips)
	c.flows.trackFailures()
	if status := c.Status(); status != nil && status.Drained {
		c.arrivals.record(c.subnets.countArrivals())
	} else {
		c.arrivals.reset()
	}

	mustReconfigure := c.vips.announceErr != nil || c.bgp.err != nil
	for _, s := range c.subnets.all {
		if s.responder == nil {
			c.openResponder(s)
		}
		if s.restrictErr != nil {
			mustReconfigure = true
		}
		s.ring.Verify()
		s.checkDefaultRoute(c.host)
	}
	if mustReconfigure {
		c.reconfigure()
	}
}

// localState returns what this proxy tells its peers about itself.
func (c *Coordinator) localState() membership.Local {
	return membership.Local{
		Status:       c.localStatus(),
		Digest:       c.vips.digest,
		Version:      c.dataplane.Version,
		Contact:      c.faults.verdict.Contact,
		HubReachable: time.Since(c.hubAnswered) < hubAnswerValidity,
		AwaitsFlows:  c.flows.awaitsFlows(c.subnets.all),

		AwaitsConfirmation: c.awaitsConfirmation,
	}
}

// localStatus returns how fit this proxy is to announce addresses, before the peers' claims are considered.
// Among the proxies of a subnet, only those with the best status announce.
func (c *Coordinator) localStatus() membership.Status {
	switch {
	case c.dataplane.Stopped || c.departure != staying:
		return membership.Stopped
	case c.config.Draining || c.restarting:
		return membership.Draining
	case c.faults.verdict.Fitness == v1alpha1.ProxyFailing:
		return membership.Degraded
	default:
		return membership.Ready
	}
}
