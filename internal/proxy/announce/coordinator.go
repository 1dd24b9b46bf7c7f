package announce

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
)

const (
	defaultInterval = 100 * time.Millisecond
	defaultPort     = 7980
	// maintenanceInterval is the time between retries, checks of the relay tables and status updates.
	maintenanceInterval = time.Second
)

// Options configures a Coordinator.
type Options struct {
	// Name is the name of the Proxy.
	Name string
	// ForwardsInKernel is true if the data plane keeps forwarding while no process runs.
	ForwardsInKernel bool
	Logger           *slog.Logger
	Metrics          *Metrics
}

// route is the state of one Route.
type route struct {
	Route
	// frontends counts the frontends that use the route. Without any, the route remains only until
	// their connections close. assigned counts those that add the address to the host.
	frontends, assigned int
	// subnet is where the route is announced and relayed. It is nil if there is none.
	subnet *subnet
	// announcer is set while this proxy announces the route.
	announcer Announcer
	// verified is true once a layer 2 address is known not to belong to a foreign host. duplicate is
	// the hardware address of such a host. unanswered counts the probes since it was last seen.
	verified   bool
	duplicate  string
	unanswered int
}

// Coordinator decides which addresses this proxy announces. It is safe for concurrent use.
type Coordinator struct {
	o       Options
	host    host
	log     *slog.Logger
	key     *ecdh.PrivateKey
	changed chan struct{}
	status  atomic.Pointer[Status]
	rescan  atomic.Bool

	mu sync.Mutex
	// config and dataplane are nil until they are first set. active is true while Run has both.
	config    *Config
	dataplane *Dataplane
	active    bool
	// stopping and leaving are set at the end of Run. leaving also takes the host out of the rings.
	stopping, leaving bool

	routes map[Route]*route
	// probing holds the routes that are new or duplicate. retired holds those without frontends.
	probing, retired map[*route]bool
	// digest identifies the routes that have frontends. failed lists the addresses without a working
	// frontend, in order.
	digest uint64
	failed []netip.Addr

	// links are all subnets of the host, and layer2Links are those that the ProxyPool allows.
	links, layer2Links []link
	subnets            []*subnet
	socket             socket
	bgp                bgpState
	// pruned is true if the kernel has no relay tables of other subnets.
	pruned bool
	// dirty is true if the status must be recomputed before the next maintenance.
	dirty                           bool
	maintained, rechecked           time.Time
	scanErr, socketErr, announceErr error
}

// New returns a Coordinator. It only records the calls to Apply and Configure until Run is called.
func New(o Options) *Coordinator { return newCoordinator(o, linuxHost{log: o.Logger}) }

func newCoordinator(o Options, h host) *Coordinator {
	return &Coordinator{
		o: o, host: h, log: o.Logger, changed: make(chan struct{}, 1),
		routes: map[Route]*route{}, probing: map[*route]bool{}, retired: map[*route]bool{},
	}
}

// Status returns the latest status, or nil before the Coordinator has started announcing.
func (c *Coordinator) Status() *Status { return c.status.Load() }

// Changed is signaled when the result of Status changes.
func (c *Coordinator) Changed() <-chan struct{} { return c.changed }

func (c *Coordinator) interval() time.Duration {
	if c.config != nil && c.config.Pool.Heartbeat != nil && c.config.Pool.Heartbeat.Interval != nil {
		return c.config.Pool.Heartbeat.Interval.Duration
	}
	return defaultInterval
}

func (c *Coordinator) port() int {
	if h := c.config.Pool.Heartbeat; h != nil {
		return cmp.Or(int(h.Port), defaultPort)
	}
	return defaultPort
}

// Configure replaces the configuration, which must not be modified afterwards.
func (c *Coordinator) Configure(config *Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config = config; c.active {
		c.reconfigure()
	}
}

// Apply records what the data plane serves now. When it returns, this proxy no longer announces
// the addresses that have neither frontends nor open connections.
func (c *Coordinator) Apply(changes []lb.FrontendChange, d Dataplane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.dataplane
	c.dataplane = &d
	var touched []*route
	for _, change := range changes {
		touched = append(touched, c.count(change.New, 1), c.count(change.Old, -1))
	}
	failed := c.failedAddresses()
	all := before == nil || before.Stopped != d.Stopped || !slices.Equal(failed, c.failed)
	c.failed = failed
	c.dropRetired()
	for _, r := range touched {
		if r != nil && r.frontends > 0 && c.active {
			c.place(r)
		}
	}
	if all {
		c.decideAll()
	}
}

// count adds n to the number of frontends of f's route, and returns the route. f may be nil.
func (c *Coordinator) count(f *lb.Frontend, n int) *route {
	if f == nil || f.Announce == "" {
		return nil
	}
	key := Route{f.ID.Address, f.Announce}
	r := c.routes[key]
	if r == nil {
		r = &route{Route: key}
		c.routes[key] = r
	}
	if r.frontends == 0 || r.frontends+n == 0 {
		c.digest ^= lb.ClientHash(key.Address) + uint64(len(key.Mode))
	}
	if r.frontends += n; f.AssignAddress {
		r.assigned += n
	}
	if delete(c.retired, r); r.frontends == 0 {
		c.retired[r] = true
	}
	return r
}

func (c *Coordinator) failedAddresses() (out []netip.Addr) {
	rejected := map[netip.Addr]int{}
	for _, p := range c.dataplane.Rejected {
		rejected[p.Object.Address]++
	}
	for a, n := range rejected {
		total := 0
		for _, r := range c.routesOf(a) {
			total += r.frontends
		}
		if total > 0 && n >= total {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}

func (c *Coordinator) routesOf(a netip.Addr) []*route {
	all := []*route{c.routes[Route{a, lb.AnnounceLayer2}], c.routes[Route{a, lb.AnnounceBGP}]}
	return slices.DeleteFunc(all, func(r *route) bool { return r == nil })
}

// dropRetired forgets the routes whose last connection has closed.
func (c *Coordinator) dropRetired() {
	if len(c.retired) == 0 {
		return
	}
	closing := map[netip.Addr]bool{}
	for id := range c.dataplane.Closing {
		closing[id.Address] = true
	}
	for r := range c.retired {
		if !closing[r.Address] {
			delete(c.retired, r)
			delete(c.routes, r.Route)
			c.move(r, nil)
		}
	}
}

// place chooses the subnet of a route, and announces the route if that is due.
func (c *Coordinator) place(r *route) {
	is4 := r.Address.Is4()
	l := firstOn(c.links, is4, c.bgp.interfaceName)
	if r.Mode == lb.AnnounceLayer2 {
		l = cmp.Or(containing(c.layer2Links, r.Address), firstOn(c.layer2Links, is4, c.config.Pool.Interfaces...))
	}
	s := c.subnetOn(l)
	if s != r.subnet {
		c.move(r, s)
	}
	if s != nil && is4 && r.Mode == lb.AnnounceLayer2 && r.assigned > 0 && !s.restricted {
		s.restrictErr = c.host.RestrictARP(s.link)
		s.restricted = s.restrictErr == nil
	}
	c.decide(r)
}

// move withdraws a route and assigns it to a subnet, which may be nil.
func (c *Coordinator) move(r *route, to *subnet) {
	c.withdraw(r)
	from := r.subnet
	r.subnet, r.verified, r.duplicate, r.unanswered, c.dirty = to, false, "", 0, true
	// A proxy that is being decommissioned stays in the ring, so it must keep relaying.
	if from != nil && !c.dataplane.Stopped && !slices.ContainsFunc(c.routesOf(r.Address), func(o *route) bool { return o.subnet == from }) {
		from.ring.Set(r.Address, false)
	}
	if delete(c.probing, r); to != nil {
		to.ring.Set(r.Address, true)
		if r.Mode == lb.AnnounceLayer2 {
			c.probing[r] = true
		}
	}
}

// announcerFor returns the Announcer that should announce a route now, or nil.
func (c *Coordinator) announcerFor(r *route) Announcer {
	s := r.subnet
	switch {
	case !c.active || c.local().Status == membership.Stopped || s != nil && s.group.Status() == membership.Stopped:
		return nil
	case r.frontends == 0:
		return r.announcer // Keep the remaining connections reachable.
	case slices.Contains(c.failed, r.Address):
		return nil
	case r.Mode == lb.AnnounceLayer2:
		if s != nil && s.up && s.responder != nil && r.verified && s.group.Owner(r.Address) == c.o.Name {
			return s.responder
		}
	case c.bgp.speaker == nil || c.config.Draining && c.advertisedBeyond(s):
	// With a link down, the routes may still be usable through a router on another link.
	case s == nil || !s.up || s.responder == nil || slices.Contains(s.group.Candidates(r.Address), c.o.Name):
		return c.bgp.speaker
	}
	return nil
}

// advertisedBeyond reports whether a proxy that is not monitored through subnet s advertises routes.
// s may be nil.
func (c *Coordinator) advertisedBeyond(s *subnet) bool {
	return slices.ContainsFunc(c.config.Peers, func(p Peer) bool {
		return p.Advertises && !p.Fenced && (s == nil || !s.up || !s.group.HasPeer(p.Name))
	})
}

func (c *Coordinator) decide(r *route) {
	want := c.announcerFor(r)
	if want == r.announcer {
		return
	}
	if c.withdraw(r); want == nil {
		return
	}
	if err := want.Announce(r.Address); err != nil {
		c.announceErr = err
		return
	}
	r.announcer, c.dirty = want, true
	c.o.Metrics.announced.WithLabelValues(r.Address.String(), string(r.Mode)).Set(1)
}

func (c *Coordinator) withdraw(r *route) {
	if r.announcer == nil {
		return
	}
	if err := r.announcer.Withdraw(r.Address); err != nil {
		c.log.Warn("failed to withdraw an address", "address", r.Address.String(), "err", err)
	}
	r.announcer, c.dirty = nil, true
	c.o.Metrics.announced.DeleteLabelValues(r.Address.String(), string(r.Mode))
}

func (c *Coordinator) decideAll() {
	c.announceErr, c.dirty = nil, true
	for _, r := range c.routes {
		c.decide(r)
	}
}

func (c *Coordinator) local() membership.Local {
	l := membership.Local{Status: membership.Ready, ForwardsInKernel: c.o.ForwardsInKernel, Digest: c.digest, Version: c.dataplane.Version, Failed: c.failed}
	switch {
	case c.dataplane.Stopped || c.stopping:
		l.Status = membership.Stopped
	case c.config.Draining:
		l.Status = membership.Draining
	case c.dataplane.Failing:
		l.Status = membership.Degraded
	}
	return l
}

// reconfigure applies a change of the configuration or of the host's interfaces.
func (c *Coordinator) reconfigure() {
	c.layer2Links = c.links
	if names := c.config.Pool.Interfaces; len(names) > 0 {
		c.layer2Links = slices.DeleteFunc(slices.Clone(c.links), func(l link) bool { return !slices.Contains(names, l.name) })
	}
	c.configureBGP()
	for _, s := range slices.Clone(c.subnets) {
		i := slices.IndexFunc(c.links, func(l link) bool { l.up = s.up; return l == s.link })
		switch {
		case i < 0 || !slices.Contains(c.layer2Links, c.links[i]) && s.name != c.bgp.interfaceName:
			c.closeSubnet(s)
		case s.up != c.links[i].up:
			s.up = c.links[i].up
			c.log.Info("interface changed its state", "interface", s.name, "up", s.up)
			c.join(s)
		default:
			c.configurePeers(s)
		}
	}
	c.announceErr, c.pruned, c.dirty = nil, false, true
	for _, r := range c.routes {
		c.place(r)
	}
}

func (c *Coordinator) closeSubnet(s *subnet) {
	for _, r := range c.routes {
		if r.subnet == s {
			c.move(r, nil)
		}
	}
	s.close()
	c.subnets = slices.DeleteFunc(c.subnets, func(other *subnet) bool { return other == s })
}

// Exit tells Run why the proxy stops. Pass it as the cause when you cancel the context.
type Exit string

func (e Exit) Error() string { return string(e) }

const (
	// ExitReplaced means that a new process has taken over in a hot restart.
	ExitReplaced Exit = "replaced"
	// ExitDecommissioned means that the proxy leaves the pool permanently.
	ExitDecommissioned Exit = "decommissioned"
)

// Run announces addresses until ctx is done. If the host then stops forwarding, Run hands the
// addresses to the peers before it returns. Otherwise, the peers and routers wait for a restart.
// key is the X25519 key that authenticates this proxy's heartbeats.
func (c *Coordinator) Run(ctx context.Context, key *ecdh.PrivateKey) error {
	stop, err := c.host.WatchLinks(&c.rescan)
	if err != nil {
		return err
	}
	defer stop()
	c.key = key
	c.rescan.Store(true)
	// Unlike a ticker, sleeping never yields two ticks in quick succession after a stall.
	for ctx.Err() == nil {
		backoff.Sleep(ctx, c.tick())
	}
	exit := context.Cause(ctx)
	handOver := exit == ExitDecommissioned || exit != ExitReplaced && !c.o.ForwardsInKernel
	if handOver {
		c.mu.Lock()
		c.stopping, c.leaving = true, exit == ExitDecommissioned
		c.decideAll()
		peers := len(c.subnets) > 0
		c.mu.Unlock()
		for i := 0; peers && i < 3; i++ {
			time.Sleep(c.tick())
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bgp.speaker != nil {
		c.bgp.speaker.Stop(!handOver)
	}
	for _, s := range c.subnets {
		s.close()
	}
	if c.socket != nil {
		c.socket.Close()
	}
	c.active, c.subnets, c.socket = false, nil, nil
	for _, r := range c.routes {
		r.subnet, r.announcer = nil, nil
	}
	if c.leaving {
		return c.host.PruneRings()
	}
	return nil
}

// tick does the work of one heartbeat interval, and returns the interval.
func (c *Coordinator) tick() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config == nil || c.dataplane == nil {
		return defaultInterval / 10
	}
	if c.rescan.Swap(false) {
		var links []link
		if links, c.scanErr = c.host.Links(); c.scanErr != nil {
			c.rescan.Store(true)
		} else if !c.active || !slices.Equal(links, c.links) {
			c.links, c.active = links, true
			c.reconfigure()
		}
	}
	maintain := time.Since(c.maintained) >= maintenanceInterval
	if maintain {
		c.maintained, c.dirty = time.Now(), true
		c.retry()
	}
	c.listen()
	local := c.local()
	for _, s := range c.subnets {
		c.tickSubnet(s, local)
	}
	c.probe(maintain)
	c.recheck()
	for _, s := range c.subnets {
		if s.up && s.responder != nil {
			s.responder.Tick()
		}
	}
	if c.active && !slices.ContainsFunc(c.subnets, (*subnet).isStarting) {
		c.connectBGP()
		c.prune()
	}
	if c.dirty {
		c.publish()
	}
	return c.interval()
}

func (s *subnet) isStarting() bool {
	return s.up && s.responder != nil && s.group.Status() == membership.Starting
}

// retry repeats the operations that failed, and restores relay tables that were deleted.
func (c *Coordinator) retry() {
	failed := c.announceErr != nil || c.bgp.err != nil
	for _, s := range c.subnets {
		if s.responder == nil {
			c.openResponder(s)
		}
		failed = failed || s.restrictErr != nil
		s.ring.Verify()
	}
	if failed {
		c.reconfigure()
	}
}

// prune deletes the relay tables that earlier processes or settings left behind.
func (c *Coordinator) prune() {
	if c.pruned {
		return
	}
	c.pruned = true
	var keep []netip.Prefix
	for _, s := range c.subnets {
		if c.relays() || c.leaving {
			keep = append(keep, s.address.Masked())
		}
	}
	if err := c.host.PruneRings(keep...); err != nil {
		c.log.Warn("failed to delete unused relay tables", "err", err)
	}
}
