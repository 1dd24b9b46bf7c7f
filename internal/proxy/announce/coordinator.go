package announce

import (
	"context"
	"crypto/ecdh"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/flowsync"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/proxy/monitor"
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

// Coordinator decides which addresses this proxy announces. It is safe for concurrent use.
type Coordinator struct {
	options Options
	host    host
	log     *slog.Logger
	key     *ecdh.PrivateKey
	changed chan struct{}
	status  atomic.Pointer[Status]
	// linksChanged is true if the next tick must list the host's links.
	linksChanged atomic.Bool

	mu sync.Mutex
	// config and dataplane are nil until they are first set.
	config    *Config
	dataplane *Dataplane
	// active is true while Run has config, dataplane and links.
	active    bool
	departure departure
	// restarting is true after DrainForRestart.
	restarting bool
	// hubAnswered is the time of the last call to HubAnswered.
	hubAnswered time.Time

	routes map[Route]*route
	// probing holds the layer 2 routes whose address is not known to be unique.
	probing map[*route]bool
	// unserved holds the allocated addresses whose traffic cannot have reached this host yet.
	unserved sets.Set[netip.Addr]
	// retired holds the routes without frontends.
	retired map[*route]bool
	// digest identifies the routes that have frontends.
	digest uint64
	// failed lists the addresses without a working frontend, in order.
	failed []netip.Addr
	// findings describes the addresses with other faults. yieldedSince holds those that this proxy yields.
	findings     map[netip.Addr]monitor.Finding
	yieldedSince map[netip.Addr]time.Time
	// assessmentsOutdated is true if the next tick must rebuild the assessments of the subnets.
	assessmentsOutdated bool
	arrivals            arrivals

	// links are all subnets of the host, and layer2Links are those that the ProxyPool allows.
	links, layer2Links []link
	// subnets are the links that routes have used.
	subnets   []*subnet
	socket    socket
	bgp       bgpState
	flows     flowState
	pathTests pathTests

	// ringsPruned is true if the kernel has no relay tables of other subnets.
	ringsPruned bool
	// statusOutdated is true if the status must be recomputed at the end of the next tick.
	statusOutdated               bool
	lastMaintenance, lastRecheck time.Time
	// These are the last errors from listing the links, opening the socket and announcing a route.
	linksErr, socketErr, announceErr error
}

// New returns a Coordinator. It only records the calls to Apply and Configure until Run is called.
func New(o Options) *Coordinator { return newCoordinator(o, linuxHost{log: o.Logger}) }

func newCoordinator(o Options, h host) *Coordinator {
	c := &Coordinator{
		options:   o,
		host:      h,
		log:       o.Logger,
		changed:   make(chan struct{}, 1),
		routes:    map[Route]*route{},
		probing:   map[*route]bool{},
		retired:   map[*route]bool{},
		pathTests: pathTests{awaited: map[pathTest]chan int{}, serving: map[string]int{}},
		unserved:  sets.New[netip.Addr](),
	}
	if o.Flows != nil {
		c.flows.exchange = flowsync.New(flowsync.Options{Name: o.Name, Flows: o.Flows, Logger: o.Logger, Metrics: o.Metrics.flows})
	}
	return c
}

// Status returns the latest status, or nil before the Coordinator has started announcing.
func (c *Coordinator) Status() *Status { return c.status.Load() }

// Changed is signaled when the result of Status changes.
func (c *Coordinator) Changed() <-chan struct{} { return c.changed }

// Configure replaces the configuration, which must not be modified afterwards.
func (c *Coordinator) Configure(config *Config) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.config = config
	if c.active {
		c.reconfigure()
	}
}

// Apply records what the data plane serves now. When it returns, this proxy no longer announces
// the addresses that have neither frontends nor open connections, and Status lists the new routes
// that it cannot announce.
func (c *Coordinator) Apply(changes []lb.FrontendChange, d Dataplane) {
	c.mu.Lock()
	defer c.mu.Unlock()

	fenceChanged := c.dataplane == nil || c.dataplane.Stopped != d.Stopped
	withheldChanged := c.dataplane != nil && !c.dataplane.Withheld.Equal(d.Withheld)
	c.dataplane = &d
	if fenceChanged && !d.Stopped {
		for _, s := range c.subnets {
			c.joinGroup(s) // Like a starting proxy, this one has yet to show that it reaches its targets.
		}
	}
	touched := c.countFrontends(changes)

	failed := c.failedAddresses()
	failedChanged := !slices.Equal(failed, c.failed)
	c.failed = failed
	c.assessmentsOutdated = c.assessmentsOutdated || failedChanged

	c.dropRetired()
	for _, r := range touched {
		if c.active && r.frontends > 0 {
			c.place(r)
		}
	}
	if fenceChanged || failedChanged || withheldChanged {
		c.decideAll()
	}
	if c.active && c.hasUnreportedProblem(touched) {
		c.publishStatus()
	}
}

// Run announces addresses until ctx is done. If the host then stops forwarding, Run hands the
// addresses to the peers before it returns. Otherwise, the peers and routers wait for a restart.
// key is the X25519 key that authenticates this proxy's heartbeats.
func (c *Coordinator) Run(ctx context.Context, key *ecdh.PrivateKey) error {
	stopWatching, err := c.host.WatchLinks(&c.linksChanged)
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
	c.linksChanged.Store(true)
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
// a peer is as fit as this proxy, and can relay the open connections.
func (c *Coordinator) DrainForRestart() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	isPeer := func(name string) bool { return name != c.options.Name }
	hasFitPeer := func(s *subnet) bool { return slices.ContainsFunc(s.group.Announcers(), isPeer) }
	c.restarting = c.active && c.relayEnabled() && slices.ContainsFunc(c.subnets, hasFitPeer)
	return c.restarting
}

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
	sendsHeartbeats := len(c.subnets) > 0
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

	if c.bgp.speaker != nil {
		keepRoutes := c.departure == staying
		c.bgp.speaker.Stop(keepRoutes)
	}
	for _, s := range c.subnets {
		s.close()
	}
	if c.socket != nil {
		c.socket.Close()
	}

	c.active = false
	c.subnets = nil
	c.socket = nil
	for _, r := range c.routes {
		r.subnet = nil
		r.protocol = nil
	}

	if c.departure == leavingPool {
		return c.host.DeleteRelayTablesExcept()
	}
	return nil
}

// tick does the work of one heartbeat interval, and returns the time until the next tick.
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

	c.ensureSocket()
	c.configureFlowExchange()
	c.assess()
	local := c.localState()
	for _, s := range c.subnets {
		c.handlePathMessages(s)
		c.exchangeHeartbeats(s, local)
	}
	c.detectLostPeers()

	c.probeNewForDuplicates(maintenanceDue)
	c.probeAnnouncedForDuplicates()

	// The steps above decide what to announce. Tell the neighbors in the same tick.
	for _, s := range c.subnets {
		if s.isUsable() {
			s.responder.Tick()
		}
	}

	if c.active && !slices.ContainsFunc(c.subnets, (*subnet).isStarting) {
		c.connectBGP()
		c.pruneRings()
	}
	if c.statusOutdated {
		c.publishStatus()
	}
	return c.heartbeatInterval()
}

// refreshLinks applies changes of the host's links. Its first success activates the Coordinator.
func (c *Coordinator) refreshLinks() {
	changed := c.linksChanged.Swap(false)
	if !changed {
		return
	}

	links, err := c.host.Links()
	c.linksErr = err
	if err != nil {
		c.linksChanged.Store(true) // Retry in the next tick.
		return
	}
	if c.active && slices.Equal(links, c.links) {
		return
	}

	c.links = links
	c.active = true
	c.reconfigure()
}

// reconfigure applies a change of the configuration or of the host's links.
func (c *Coordinator) reconfigure() {
	c.layer2Links = allowedLinks(c.links, c.config.Pool.Interfaces)
	c.configureBGP()
	for _, s := range slices.Clone(c.subnets) {
		c.reconfigureSubnet(s)
	}

	c.announceErr = nil
	c.ringsPruned = false
	c.assessmentsOutdated = true
	c.statusOutdated = true
	for _, r := range c.routes {
		c.place(r)
	}
}

// maintain repeats the operations that failed, restores relay tables that were deleted, and takes the
// periodic measurements.
func (c *Coordinator) maintain() {
	c.lastMaintenance = time.Now()
	c.statusOutdated = true
	c.trackFaults()
	c.trackFlowFailures()
	c.countArrivals()

	mustReconfigure := c.announceErr != nil || c.bgp.err != nil
	for _, s := range c.subnets {
		if s.responder == nil {
			c.openResponder(s)
		}
		if s.restrictErr != nil {
			mustReconfigure = true
		}
		s.ring.Verify()
		c.checkDefaultRoute(s)
	}
	if mustReconfigure {
		c.reconfigure()
	}
}

// localState returns what this proxy tells its peers about itself.
func (c *Coordinator) localState() membership.Local {
	return membership.Local{
		Status:           c.localStatus(),
		ForwardsInKernel: c.options.ForwardsInKernel,
		Digest:           c.digest,
		Version:          c.dataplane.Version,
		HubReachable:     time.Since(c.hubAnswered) < hubAnswerValidity,
		AwaitsFlows:      c.awaitsFlows(),
	}
}

func (c *Coordinator) localStatus() membership.Status {
	switch {
	case c.dataplane.Stopped || c.departure != staying:
		return membership.Stopped
	case c.config.Draining || c.restarting:
		return membership.Draining
	case c.dataplane.Failing:
		return membership.Degraded
	default:
		return membership.Ready
	}
}
