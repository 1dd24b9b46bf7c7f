package layer7

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/hostaddr"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/wake"
)

// countInterval is the time between counts of the connections that are draining.
const countInterval = 500 * time.Millisecond

// Options configures a Dataplane.
type Options struct {
	// Proxy is the name of the proxy, and ServerName that of the Server.
	Proxy, ServerName string
	Server            Server
	// Bind returns the local address on which to serve a load balancer address.
	Bind   func(netip.Addr) netip.Addr
	Logger *slog.Logger
}

// drain is a socket address whose connections must end.
type drain struct {
	// at is the local address of a removed listener, or the remote address of a draining target.
	at     netip.AddrPort
	remote bool
	// Either frontend, or tenant and target, are set.
	frontend lb.FrontendID
	tenant   lb.TenantID
	target   lb.TargetKey
}

// Dataplane implements dataplane.HTTP on top of a Server.
type Dataplane struct {
	o              Options
	changed, stale chan struct{}
	stop           func()
	owner          hostaddr.Owner

	latest atomic.Pointer[lb.Config]

	// Only Apply uses these fields.
	compiler *compiler
	config   *lb.Config
	problems []lb.Problem

	mu                  sync.Mutex
	certificates        map[lb.CertificateID]*Certificate
	certificatesChanged bool
	// drains holds the time at which each drain ends, or zero for never.
	drains      map[drain]time.Time
	observation dataplane.Observation
	// wanted holds the addresses that listeners need on the host. synced is false if the host may
	// have other ones.
	wanted map[netip.Addr]bool
	synced bool
	// listeners holds the local addresses of the listeners.
	listeners []netip.AddrPort
}

// New returns a Dataplane without listeners.
func New(o Options) *Dataplane {
	ctx, cancel := context.WithCancel(context.Background())
	d := &Dataplane{
		o: o, changed: make(chan struct{}, 1), stale: make(chan struct{}, 1), stop: cancel, owner: hostaddr.HTTPOwner(), drains: map[drain]time.Time{},
		compiler: newCompiler(o, lb.HTTPSupport{Dataplane: o.ServerName, Features: o.Server.Features()}),
	}
	go d.watch(ctx)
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

// Apply implements dataplane.HTTP.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Config, changes lb.Changes, retry bool) []lb.Problem {
	d.latest.Store(next)
	routed := func(id lb.TenantID) bool { return d.compiler.tenants[id] != nil }
	if d.config != nil && !retry && len(changes.HTTPFrontends)+len(changes.Routes) == 0 && (len(d.compiler.tenants) == 0 || len(changes.Health)+len(changes.Limits) == 0 &&
		!slices.ContainsFunc(changes.Pools, func(c lb.PoolChange) bool { return routed(c.Tenant) }) &&
		!slices.ContainsFunc(changes.Groups, func(c lb.GroupChange) bool { return routed(c.Tenant) })) {
		return d.problems
	}
	d.mu.Lock()
	certificates, certificatesChanged := d.certificates, d.certificatesChanged
	d.certificatesChanged = false
	d.mu.Unlock()
	before := d.compiler.last
	config, problems := d.compiler.compile(compileInput{
		config:              next,
		certificates:        certificates,
		healthChanged:       len(changes.Health) > 0,
		certificatesChanged: certificatesChanged,
	})
	problems = append(problems, d.addAddresses(next, config, len(changes.HTTPFrontends) > 0 || retry || d.config == nil)...)
	problems = append(problems, d.o.Server.Apply(ctx, config)...)
	slices.SortStableFunc(problems, func(a, b lb.Problem) int { return a.Compare(b) })
	d.config, d.problems = next, problems
	d.trackDrains(next, before, config)
	d.count()
	return problems
}

// addAddresses adds the addresses that listeners need to the host, if they may have changed.
func (d *Dataplane) addAddresses(in *lb.Config, c *Config, changed bool) (problems []lb.Problem) {
	if !changed {
		return slices.DeleteFunc(slices.Clone(d.problems), func(p lb.Problem) bool { return p.Field != addressField })
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted, d.listeners, d.synced = map[netip.Addr]bool{}, nil, false
	present := sync.OnceValues(d.owner.List)
	for _, l := range c.Listeners {
		d.listeners = append(d.listeners, l.Bind)
		if !slices.ContainsFunc(in.Tenants[l.ID.Tenant].HTTPFrontends, func(f *lb.Frontend) bool { return f.ID == l.ID && f.AssignAddress }) {
			continue
		}
		a := l.Bind.Addr()
		d.wanted[a] = true
		host, err := present()
		if _, ok := host[a]; !ok && err == nil {
			err = d.owner.Add(a)
		}
		if err != nil {
			p := l.Problem("AddressNotLocal", fmt.Sprintf("the proxy cannot add the address to its host: %v; ask the hub administrator to grant it CAP_NET_ADMIN", err))
			p.Field = addressField
			problems = append(problems, p)
		}
	}
	return problems
}

const addressField = "status.addresses"

// trackDrains records the listeners that were removed and the targets that are draining.
func (d *Dataplane) trackDrains(in *lb.Config, before, now *Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	drains := map[drain]time.Time{}
	add := func(x drain, timeout time.Duration) {
		deadline, known := d.drains[x]
		if !known && timeout > 0 {
			deadline = time.Now().Add(timeout)
		}
		drains[x] = deadline
	}
	for x := range d.drains {
		if !x.remote && !slices.Contains(d.listeners, x.at) {
			add(x, 0)
		}
	}
	for _, l := range before.Listeners {
		if d.compiler.lastListener(l.ID).ID != l.ID && !slices.Contains(d.listeners, l.Bind) {
			add(drain{at: l.Bind, frontend: l.ID}, listenerDrainTimeout)
		}
	}
	for id := range now.Backends {
		s := in.Tenants[id.Tenant]
		pool := s.Pools[id.Pool]
		for _, t := range s.Groups[pool.Group].Targets {
			if timeout := t.DrainTimeout; t.Draining {
				if timeout == lb.DrainUnset {
					timeout = pool.DrainTimeout
				}
				add(drain{at: netip.AddrPortFrom(t.Address, pool.Port), remote: true, tenant: id.Tenant, target: t.Key()}, timeout)
			}
		}
	}
	d.drains = drains
}

// listenerDrainTimeout is how long the connections of a removed listener stay open.
const listenerDrainTimeout = 5 * time.Minute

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
		}
	}
}

// count updates the observation, cuts the connections whose time is up, and removes the addresses
// that are no longer used. The kernel's socket table is the source, so it works for every Server.
func (d *Dataplane) count() {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	open, err := d.countDrains()
	if err != nil {
		d.o.Logger.Warn("failed to count HTTP connections", "err", err)
	}
	for x := range d.drains {
		n := open[x]
		if err != nil {
			n = 1 // Never report a drain as complete without proof.
		}
		switch {
		case n == 0 && !x.remote:
			delete(d.drains, x)
			d.synced = false
		case n == 0:
		case !x.remote:
			o.Closing[x.frontend] += n
		case o.Draining[x.tenant] == nil:
			o.Draining[x.tenant] = map[lb.TargetKey]int64{x.target: n}
		default:
			o.Draining[x.tenant][x.target] += n
		}
	}
	if !d.synced && d.wanted != nil {
		if err := d.syncAddresses(); err != nil {
			d.o.Logger.Debug("failed to update the host's addresses", "err", err)
		}
	}
	if !maps.Equal(o.Closing, d.observation.Closing) || !maps.EqualFunc(o.Draining, d.observation.Draining, maps.Equal) {
		d.observation = o
		wake.Signal(d.changed)
	}
}

// syncAddresses removes unused addresses from the host, and restores missing ones. An address can
// also have layer 4 ports. It then belongs to the data plane that added it first, which may remove it.
func (d *Dataplane) syncAddresses() error {
	d.synced = true
	host, err := d.owner.List()
	if err != nil {
		return err
	}
	for a := range d.wanted {
		if owned, ok := host[a]; !ok {
			err = errors.Join(err, d.owner.Add(a))
		} else if !owned {
			d.synced = false
		}
		delete(host, a)
	}
	for x := range d.drains {
		delete(host, x.at.Addr())
	}
	for a, owned := range host {
		switch {
		case !owned:
		case slices.ContainsFunc(d.latest.Load().Listeners, func(l lb.Listener) bool { return d.o.Bind(l.Socket.Address) == a }):
			d.synced = false
		default:
			err = errors.Join(err, d.owner.Remove(a))
		}
	}
	return err
}

// countDrains counts the connections of each drain. When the time is up, it resets those of a
// listener. Those to a target may belong to another program, so it only stops counting them.
func (d *Dataplane) countDrains() (map[drain]int64, error) {
	if len(d.drains) == 0 {
		return nil, nil
	}
	byAddress, open := map[netip.AddrPort][]drain{}, map[drain]int64{}
	for x := range d.drains {
		byAddress[x.at] = append(byAddress[x.at], x)
	}
	err := eachConnection(func(local, remote netip.AddrPort) (cut bool) {
		for _, x := range slices.Concat(byAddress[local], byAddress[remote]) {
			expired := !d.drains[x].IsZero() && time.Now().After(d.drains[x])
			if x.remote == (x.at == remote) && !(x.remote && expired) {
				open[x]++
				cut = cut || expired
			}
		}
		return cut
	})
	return open, err
}

// CountConnections implements dataplane.ConnectionCounter.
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

// Close implements dataplane.HTTP. The addresses stay on the host for the next process.
func (d *Dataplane) Close(ctx context.Context) error {
	d.stop()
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
