// Package tunnels runs the proxy's end of the WireGuard tunnels to tenant clusters. It configures
// tunnel/server from the hub's objects, rotates the proxy's keys, and reports which connectors answer.
//
//	Tenants, classes ─▶ plan ─▶ server ─▶ reachability ─▶ ProxyReports, health checks, failover
//
// The server is configured in the background, so a fault of the tunnels delays no other change. A new tenant
// is reported as unreachable until a connector answers, so the proxy can acknowledge its Tenant without
// implying that the tunnel works.
//
// Start reading at Controller.Apply and Controller.step.
package tunnels

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	"golang.org/x/time/rate"
)

const (
	// The time between two steps is within these limits.
	minStepInterval, maxStepInterval = 100 * time.Millisecond, time.Second
	// connectTimeout is how long a starting proxy waits for interrupted tunnels.
	connectTimeout = 20 * time.Second
	// secondConnectorTimeout is how long it waits for both connectors of a tenant, because Envoy reuses connections
	// through either. It allows for a repeated handshake.
	secondConnectorTimeout = 10 * time.Second
	// reportDelay is how long its reports wait, so that a restart does not rewrite those of all tenants.
	reportDelay = 3 * time.Second
	// A lost connector is reported at once. After recoveryBurst recoveries, a tenant gets one per recoveryInterval.
	recoveryBurst    = 10
	recoveryInterval = 20 * time.Second

	// maxErrorLength leaves room for an ellipsis in status.tunnel.error.
	maxErrorLength = 297
)

// Server has the methods of server.Server.
type Server interface {
	Configure(tunnel.ServerConfig) error
	Err() error
	Run(context.Context) error
	Unreachable() map[string][]int
	Limited() map[netip.AddrPort]bool
	Remove() error
}

// Options configures a Controller. Its functions must not block or call the Controller.
type Options struct {
	Name, Pool string
	// StateDir and Endpoint may be empty. A KeyLifetime of zero disables rotation.
	StateDir, Endpoint string
	KeyLifetime        time.Duration
	// Interrupted is false if the tunnels have kept working since the previous process.
	Interrupted bool
	NewServer   func(changed func()) Server
	// Recheck is called for the aliases of the tenants whose tunnels have just connected.
	Recheck func(matches func(netip.Addr) bool)
	// SetConnecting receives the tenants for which a starting proxy waits. The last call has none.
	SetConnecting func([]lb.TenantID)
	// SetReachable receives whether a connector answers, for each other tenant that has published keys.
	SetReachable func(map[lb.TenantID]bool)
	// SetLimited receives the result of Server.Limited.
	SetLimited func(map[netip.AddrPort]bool)
	Logger     *slog.Logger
}

// Controller implements proxy.Tunnels.
type Controller struct {
	o       Options
	server  Server
	changed chan struct{}

	// These fields belong to the caller of Record and Apply.
	classes map[string]*v1alpha1.LoadBalancerClass
	tenants map[string]*v1alpha1.Tenant
	// planIsCurrent is false before the first Apply, and after a Tenant or a class has changed.
	planIsCurrent bool
	// stopped is the argument of the latest Apply.
	stopped bool

	// serverMu guards the next fields. It is locked before mu.
	serverMu sync.Mutex
	keys     keyStore
	// configured is nil if this process serves no tunnels.
	configured *tunnel.ServerConfig
	// mayExistOnHost is true if this process or an earlier one may have left tunnels on the host.
	mayExistOnHost bool
	// removeCalled keeps step from configuring the server again after Remove.
	removeCalled bool

	mu sync.Mutex
	// plan is nil before the first Apply, which sets started.
	plan    *plan
	started time.Time
	states  map[string]*tenantState
	status  v1alpha1.ProxyTunnel
	// A starting proxy waits twice for its tunnels, and either wait can end first. See trackStartup.
	connectWaitOver, reportWaitOver bool
}

// tenantState is the reachability of one tenant.
type tenantState struct {
	// actual and reported are true for the lanes that answer.
	actual, reported [tunneladdr.Lanes]bool
	recoveries       *rate.Limiter
}

// observe records which of the tenant's connectors do not answer, and returns true if its report changes. A
// loss is reported at once. Recoveries are rate-limited, so that a flapping connector causes few writes to
// the hub.
func (s *tenantState) observe(unreachable []int) bool {
	before := s.reported
	for lane := range tunneladdr.Lanes {
		s.actual[lane] = !slices.Contains(unreachable, lane)
		s.reported[lane] = s.reported[lane] && s.actual[lane]
	}
	if s.reported != s.actual && s.recoveries.Allow() {
		s.reported = s.actual
	}
	return s.reported != before
}

func (s *tenantState) isConnected() bool { return slices.Contains(s.actual[:], true) }

// New returns a Controller that has not touched the host yet.
func New(o Options) *Controller {
	c := &Controller{
		o:       o,
		changed: make(chan struct{}, 1),
		classes: map[string]*v1alpha1.LoadBalancerClass{},
		tenants: map[string]*v1alpha1.Tenant{},
		keys:    keyStore{lifetime: o.KeyLifetime},
	}
	if o.StateDir != "" {
		c.keys.file = KeyFile(o.StateDir, o.Name)
	}
	c.server = o.NewServer(func() { wake.Signal(c.changed) })
	return c
}

// Start implements proxy.Tunnels. It loads the WireGuard keys of the previous process, and runs the proxy's
// end of the tunnels in the background. It calls report whenever there is something new to tell the hub.
func (c *Controller) Start(report func()) (stop func()) {
	err := c.keys.load()
	if err != nil {
		c.o.Logger.Error("replacing unreadable tunnel keys", "err", err)
	}
	c.mayExistOnHost = c.keys.public != nil || err != nil
	c.status = v1alpha1.ProxyTunnel{Keys: c.keys.public, Endpoint: c.o.Endpoint}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.server.Run(ctx); err != nil && ctx.Err() == nil {
			c.o.Logger.Error("stopped watching the tunnels", "err", err)
		}
	})
	running.Go(func() { c.run(ctx, report) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Record implements proxy.Tunnels.
func (c *Controller) Record(change watch.Change) {
	switch change.Resource {
	case watch.Classes:
		store(c.classes, change)
		c.planIsCurrent = false
	case watch.Tenants:
		store(c.tenants, change)
		c.planIsCurrent = false
	}
}

func store[T watch.Object](objects map[string]T, change watch.Change) {
	if object, ok := change.Object.(T); ok {
		objects[change.Key.Name] = object
	} else {
		delete(objects, change.Key.Name)
	}
}

// Apply implements proxy.Tunnels. It computes a new plan if a Tenant, a class or stopped has changed, and
// leaves it to the background goroutine to configure the server.
func (c *Controller) Apply(stopped bool) {
	if c.planIsCurrent && c.stopped == stopped {
		return
	}
	c.planIsCurrent, c.stopped = true, stopped
	next := &plan{}
	if !stopped {
		next = newPlan(c.o.Name, c.o.Pool, c.classes, c.tenants)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plan == nil {
		c.started = time.Now()
	} else if next.enabled && !next.address.IsValid() {
		// The classes omit a Proxy that was deleted by mistake until it has registered again.
		next.aliasRange, next.address = c.plan.aliasRange, c.plan.address
	}

	states := make(map[string]*tenantState, len(next.tenants))
	for _, t := range next.tenants {
		states[t.Namespace] = c.states[t.Namespace]
		if states[t.Namespace] == nil {
			states[t.Namespace] = &tenantState{recoveries: rate.NewLimiter(rate.Every(recoveryInterval), recoveryBurst)}
		}
	}
	for _, namespace := range next.refused {
		states[namespace] = &tenantState{recoveries: rate.NewLimiter(rate.Every(recoveryInterval), recoveryBurst)}
	}
	c.plan, c.states = next, states
	c.trackStartup()
	wake.Signal(c.changed)
}

// run calls step after each change, and at least once per maxStepInterval, until ctx is done. It calls report
// if there is something new to report.
func (c *Controller) run(ctx context.Context, report func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.changed:
		case <-time.After(maxStepInterval):
		}
		if c.step() {
			report()
		}
		backoff.Sleep(ctx, minStepInterval)
	}
}

// step applies the latest desired tunnels to the proxy's WireGuard server, and reads which tenants' connectors
// answer. It returns true if the Proxy's status or its ProxyReports may need an update.
func (c *Controller) step() bool {
	c.serverMu.Lock()
	defer c.serverMu.Unlock()
	c.mu.Lock()
	p := c.plan
	c.mu.Unlock()
	if p == nil || c.removeCalled {
		return false
	}

	err := c.configure(p)
	status := v1alpha1.ProxyTunnel{Keys: c.keys.public, Endpoint: c.o.Endpoint}
	if err != nil {
		status.Error = diagnostic.Truncate(err.Error(), maxErrorLength)
	}
	unreachable := c.server.Unreachable()
	c.o.SetLimited(c.server.Limited())

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && status.Error != c.status.Error {
		c.o.Logger.Error("failed to configure the tunnels", "err", err)
	}
	statusChanged := status != c.status
	c.status = status
	reportsChanged := c.observe(unreachable)
	reportWaitWasOver := c.reportWaitOver
	c.trackStartup()
	c.o.SetReachable(c.reachableTenants())
	return statusChanged || reportsChanged || c.reportWaitOver != reportWaitWasOver
}

// configure creates or rotates the keys if that is due, and makes the server match p. It removes the tunnels
// from the host if p has no address for this proxy. The caller must hold c.serverMu.
func (c *Controller) configure(p *plan) error {
	if p.enabled {
		err := c.keys.update(p.publishedNext)
		if c.keys.public == nil {
			return err
		}
		if err != nil {
			c.o.Logger.Debug("postponing the rotation of the tunnel keys", "err", err) // The checkpoint fails too, and is reported.
		}
	}
	if !p.address.IsValid() {
		return c.removeFromHost()
	}

	config := &tunnel.ServerConfig{
		AliasRange: p.aliasRange,
		Address:    p.address,
		PrivateKey: c.keys.private.Current,
		Tenants:    p.tenants,
	}
	if reflect.DeepEqual(config, c.configured) {
		return c.server.Err() // The server retries by itself.
	}
	c.configured, c.mayExistOnHost = config, true
	err := c.server.Configure(*config)
	if err != nil && c.server.Err() == nil {
		// The server has rejected the configuration, and its previous one may admit revoked tenants.
		return errors.Join(err, c.removeFromHost())
	}
	return err
}

func (c *Controller) removeFromHost() error {
	if !c.mayExistOnHost {
		return nil
	}
	err := c.server.Remove()
	c.configured, c.mayExistOnHost = nil, err != nil
	return err
}

// Remove implements proxy.Tunnels.
func (c *Controller) Remove() error {
	c.serverMu.Lock()
	defer c.serverMu.Unlock()
	c.removeCalled = true
	return c.removeFromHost()
}

// observe records which connectors do not answer, and returns true if a report changes. Without a configured
// server, none answers. When a tenant connects, observe has the health of its targets checked again. The
// caller must hold both locks.
func (c *Controller) observe(unreachable map[string][]int) (changed bool) {
	if c.configured == nil {
		for _, s := range c.states {
			if s.observe([]int{0, 1}) {
				changed = true
			}
		}
		return changed
	}

	connected := map[netip.Prefix]bool{}
	for _, t := range c.configured.Tenants {
		s := c.states[t.Namespace]
		if s == nil || slices.Contains(c.plan.refused, t.Namespace) {
			continue // The plan has changed during this step.
		}
		wasConnected := s.isConnected()
		if s.observe(unreachable[t.Namespace]) {
			changed = true
		}
		if s.isConnected() && !wasConnected {
			connected[t.Block] = true
		}
	}

	if len(connected) > 0 {
		c.o.Recheck(func(a netip.Addr) bool { return connected[tunneladdr.BlockOf(a)] })
	}
	return changed
}

// reachableTenants returns whether a connector of each tenant answers. It omits an unconnected tenant if that
// has published no keys, or if the proxy has just started and the connectors may still be about to answer.
// The monitor counts a tenant that does not answer as a fault, which can move its addresses to a peer.
func (c *Controller) reachableTenants() map[lb.TenantID]bool {
	reachable := map[lb.TenantID]bool{}
	for _, t := range c.plan.tenants {
		isConnected := c.states[t.Namespace].isConnected()
		hasKeys := len(slices.Concat(t.Keys[:]...)) > 0
		if isConnected || hasKeys && c.isStartupOver() {
			reachable[lb.TenantID(t.Namespace)] = isConnected
		}
	}
	return reachable
}

func (c *Controller) isStartupOver() bool { return c.connectWaitOver && c.reportWaitOver }

// trackStartup decides when a starting proxy stops waiting for its tunnels. There are two waits, and each has
// a timeout, because a tenant may never connect:
//
//   - Reports wait until all connectors answer, for at most reportDelay. Then c.reportWaitOver is set.
//   - If the tunnels were interrupted, the proxy leaves addresses with its peers until their tenant's
//     connectors answer, for at most connectTimeout, or secondConnectorTimeout if one does. Then
//     c.connectWaitOver is set.
func (c *Controller) trackStartup() {
	if c.isStartupOver() {
		return
	}

	var connecting []lb.TenantID
	allAnswer := true
	for _, t := range c.plan.tenants {
		s := c.states[t.Namespace]
		hasKeys := len(slices.Concat(t.Keys[:]...)) > 0
		hasAllKeys := len(t.Keys[0]) > 0 && len(t.Keys[1]) > 0
		isIncomplete := slices.Contains(s.actual[:], false)
		awaitsSecond := hasAllKeys && isIncomplete && time.Since(c.started) < secondConnectorTimeout
		if hasKeys && !s.isConnected() || awaitsSecond {
			connecting = append(connecting, lb.TenantID(t.Namespace))
		}
		if hasKeys && isIncomplete {
			allAnswer = false
		}
	}

	// A new proxy must publish its keys before anyone can connect.
	isNew := c.plan.publishedNext == ""
	if allAnswer || isNew || time.Since(c.started) >= reportDelay {
		c.reportWaitOver = true
	}

	if c.connectWaitOver || !c.o.Interrupted || time.Since(c.started) >= connectTimeout {
		connecting = nil
	}
	c.connectWaitOver = len(connecting) == 0
	c.o.SetConnecting(connecting)
}

// Settled reports whether the tunnels have connected since the start, or have had enough time.
func (c *Controller) Settled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connectWaitOver
}

// AwaitsFirstPings implements report.Tunnels.
func (c *Controller) AwaitsFirstPings() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.reportWaitOver && time.Since(c.started) < reportDelay
}

// Status implements report.Tunnels.
func (c *Controller) Status() *v1alpha1.ProxyTunnel {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plan == nil || !c.plan.enabled {
		return nil
	}
	return c.status.DeepCopy()
}

// Unreachable implements report.Tunnels.
func (c *Controller) Unreachable() map[string][]int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string][]int32{}
	for namespace, s := range c.states {
		for lane, answers := range s.reported {
			if !answers {
				out[namespace] = append(out[namespace], int32(lane))
			}
		}
	}
	return out
}
