package layer7

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Options configures a Dataplane.
type Options struct {
	// Proxy is the name of the proxy, and ServerName that of the Server.
	Proxy, ServerName string
	Server            Server
	// Bind returns the local address on which to serve a load balancer address.
	Bind func(netip.Addr) netip.Addr
	// Ports gives the listeners private ports, and closes the other ports of the addresses that the
	// Dataplane adds. If it is nil, listeners bind their public ports. The layer 4 data plane must have
	// reserved its own ports before the first Apply.
	Ports  *hostports.Table
	Logger *slog.Logger
	// ConnectionsPerClient limits the connections of one client address to the shared listeners, and
	// separately to each tenant's own listeners. With zero, only the clients of shared listeners are
	// limited, and only while the proxy is short of capacity.
	ConnectionsPerClient int
}

// Dataplane implements dataplane.HTTP on top of a Server.
type Dataplane struct {
	o              Options
	changed, stale chan struct{}
	stop           func()
	owner          hostaddr.Owner

	// latest is the Config that the layer 4 data plane serves.
	latest atomic.Pointer[lb.Config]
	// limitSettings is the input of enforceLimits, and usage and bufferUsage are its results.
	// limiting waits for it to end.
	limitSettings atomic.Pointer[limitSettings]
	usage         atomic.Pointer[map[lb.TenantID]dataplane.Usage]
	bufferUsage   atomic.Pointer[map[lb.TenantID]dataplane.BufferUsage]
	shortages     dataplane.Shortages
	limiting      sync.WaitGroup

	// Only Apply uses these fields.
	compiler *compiler
	// config is the argument of the last Apply, and problems the result of the last confirmed one.
	config   *lb.Config
	problems []lb.Problem
	// sockets maps the public socket of each listener to the one that it binds.
	sockets map[lb.Socket]netip.AddrPort
	// socketProblems lists the listeners whose address or port is not available.
	socketProblems []lb.Problem

	mu                  sync.Mutex
	certificates        map[lb.CertificateID]*Certificate
	passwords           map[lb.CertificateID]*lb.Passwords
	invalidDefaults     map[lb.CertificateID]string
	certificatesChanged bool
	// validUntil is when the problems of the last Apply become outdated, or zero.
	validUntil time.Time
	// drains holds the time at which each drain ends, or zero for never.
	drains      map[drain]time.Time
	observation dataplane.Observation
	// wanted holds the addresses that listeners need on the host. synced is false if the host may
	// have other ones.
	wanted map[netip.Addr]bool
	synced bool
	// listeners holds the local addresses of the listeners.
	listeners []netip.AddrPort
	// opened holds the listeners that the Server may have open: those of the last confirmed Config,
	// and those of all later ones.
	opened map[lb.FrontendID]netip.AddrPort
}

// New returns a Dataplane without listeners.
func New(o Options) *Dataplane {
	ctx, cancel := context.WithCancel(context.Background())
	d := &Dataplane{
		o:        o,
		changed:  make(chan struct{}, 1),
		stale:    make(chan struct{}, 1),
		stop:     cancel,
		owner:    hostaddr.HTTPOwner(),
		sockets:  map[lb.Socket]netip.AddrPort{},
		drains:   map[drain]time.Time{},
		opened:   map[lb.FrontendID]netip.AddrPort{},
		compiler: newCompiler(o, lb.HTTPSupport{Dataplane: o.ServerName, Features: o.Server.Features()}),
	}
	d.compiler.socket = d.socketOf
	go d.watch(ctx)
	d.limiting.Go(func() { d.enforceLimits(ctx) })
	return d
}

// SetCertificates replaces the available certificates. The map must not be modified afterwards.
func (d *Dataplane) SetCertificates(c map[lb.CertificateID]*Certificate) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.certificates, d.certificatesChanged = c, true
	wake.Signal(d.stale)
}

// Changed implements dataplane.HTTP.
func (d *Dataplane) Changed() <-chan struct{} { return d.changed }

// Stale implements dataplane.HTTP.
func (d *Dataplane) Stale() <-chan struct{} { return d.stale }

// Observe implements dataplane.HTTP.
func (d *Dataplane) Observe() dataplane.Observation {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.observation
}

// Track implements dataplane.HTTP. It records the newest configuration, and reports whether the changes can affect
// HTTP traffic. Changes to the targets of tenants without Routes, for example, need no Apply.
func (d *Dataplane) Track(next *lb.Config, changes lb.Changes) bool {
	previous := d.latest.Swap(next)
	if previous == nil || len(changes.HTTPFrontends)+len(changes.Routes) > 0 {
		return true
	}

	routed := map[lb.TenantID]bool{}
	for id, tenant := range next.Tenants {
		if len(tenant.Routes) > 0 {
			routed[id] = true
		}
	}
	if len(routed) == 0 {
		return false
	}
	return len(changes.Health)+len(changes.Limits) > 0 ||
		slices.ContainsFunc(changes.Pools, func(c lb.PoolChange) bool { return routed[c.Tenant] }) ||
		slices.ContainsFunc(changes.Groups, func(c lb.GroupChange) bool { return routed[c.Tenant] })
}

// Apply implements dataplane.HTTP. It makes the Server serve next, and starts to track the draining of removed
// listeners and targets. If another program has taken a listener's private port, it tries once more with a different
// port.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Config) ([]lb.Problem, error) {
	config, err := d.apply(ctx, next)
	if err == nil && d.moveBlockedListeners(config) {
		config, err = d.apply(ctx, next)
	}
	if err != nil {
		return nil, err
	}

	d.trackDrains(next, config)
	d.count()
	return d.problems, nil
}

// apply configures the host and the Server, and updates d.problems.
func (d *Dataplane) apply(ctx context.Context, next *lb.Config) (*Config, error) {
	changes := lb.Diff(d.config, next)
	isRetry := len(d.problems) > 0 || len(d.socketProblems) > 0
	if d.config == nil || len(changes.HTTPFrontends) > 0 || isRetry {
		d.socketProblems = d.prepareListeners(next)
	}
	if d.config == nil {
		d.o.Ports.ReleaseInherited()
	}
	d.config = next
	// The Server is updated even if this fails, so that its other listeners keep following their targets.
	redirectErr := d.o.Ports.Sync()

	certificates, certificatesChanged := d.takeCertificates()
	config, problems := d.compiler.compile(compileInput{
		config:              next,
		certificates:        certificates,
		passwords:           d.currentPasswords(),
		invalidDefaults:     d.currentInvalidDefaults(),
		healthChanged:       len(changes.Health) > 0,
		certificatesChanged: certificatesChanged,
	})
	d.setValidUntil(d.compiler.validUntil)
	d.limitSettings.Store(newLimitSettings(next, config))
	serverProblems, serverErr := d.o.Server.Apply(ctx, config)
	if err := errors.Join(redirectErr, serverErr); err != nil {
		return nil, err
	}

	d.problems = slices.Concat(problems, d.socketProblems, serverProblems)
	slices.SortStableFunc(d.problems, func(a, b lb.Problem) int { return a.Compare(b) })
	return config, nil
}

// takeCertificates returns the certificates, and whether they have changed since the last call.
func (d *Dataplane) takeCertificates() (map[lb.CertificateID]*Certificate, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := d.certificatesChanged
	d.certificatesChanged = false
	return d.certificates, changed
}

func (d *Dataplane) setValidUntil(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.validUntil = t
}

// signalIfOutdated asks for one more Apply once a certificate has reached its renewal deadline or its expiry.
func (d *Dataplane) signalIfOutdated() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if wake.Due(d.validUntil) {
		d.validUntil = time.Time{}
		wake.Signal(d.stale)
	}
}

// watch runs until ctx is done. It asks the proxy for another Apply when the Server's state changes, for example
// because Envoy has stopped, and it periodically counts the connections that are draining.
func (d *Dataplane) watch(ctx context.Context) {
	tick := time.NewTicker(countInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.o.Server.Changed():
			wake.Signal(d.stale)
		case <-tick.C:
			d.count()
			d.signalIfOutdated()
		}
	}
}

// CountConnections implements dataplane.ConnectionCounter. It counts the client connections of all HTTP listeners in
// the kernel's socket table, except those whose source is the listener's own address.
func (d *Dataplane) CountConnections() (n int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.listeners) == 0 {
		return 0, nil
	}
	err = eachConnection(func(local, remote netip.AddrPort) bool {
		if local.Addr() != remote.Addr() && slices.Contains(d.listeners, local) {
			n++
		}
		return false
	})
	return n, err
}

// SetDraining implements dataplane.ClientDrainer, if the Server does.
func (d *Dataplane) SetDraining(draining bool) {
	if drainer, ok := d.o.Server.(dataplane.ClientDrainer); ok {
		drainer.SetDraining(draining)
	}
}

// NeedsProxy reports whether an ExternalServer makes some requests wait while the proxy is down.
func (d *Dataplane) NeedsProxy() bool {
	server, external := d.o.Server.(ExternalServer)
	return external && server.NeedsProxy()
}

// OutlivesProxy implements dataplane.HTTP.
func (d *Dataplane) OutlivesProxy() bool {
	_, external := d.o.Server.(ExternalServer)
	return external
}

// Close implements dataplane.HTTP. The addresses stay on the host for the next process.
func (d *Dataplane) Close(ctx context.Context) error {
	d.stop()
	d.limiting.Wait()
	// Nothing would lift the refusals of a Server that keeps running, or end its reports.
	if reporter, ok := d.o.Server.(RequestReporter); ok {
		reporter.ReportLongRequests(false)
	}
	if err := d.refuse(context.WithoutCancel(ctx), nil); err != nil {
		d.o.Logger.Debug("failed to lift the limits on HTTP connections", "err", err)
	}
	return d.o.Server.Close(ctx)
}

// Purge removes the addresses that any Dataplane added to the host.
func Purge() error {
	host, err := hostaddr.HTTPOwner().List()
	for a, owned := range host {
		if owned {
			err = errors.Join(err, hostaddr.HTTPOwner().Remove(a))
		}
	}
	return err
}
