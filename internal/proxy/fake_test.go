package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/test/framework/lbchanges"
	"github.com/prometheus/client_golang/prometheus"
)

// fakeDataplane carries no traffic. It verifies that the changes passed to Apply turn the previous
// Config into the new one, and can inject failures.
type fakeDataplane struct {
	fault   dataplane.PathFault
	t       *testing.T
	mu      sync.Mutex
	config  *lb.Config
	applies int
	reject  map[lb.Socket]string
	failing float64
	latency time.Duration
	// degraded makes Check report an unsupported field for every frontend.
	degraded    bool
	observation dataplane.Observation
	changed     chan struct{}
	closed      bool
	journal     *journal
}

func (d *fakeDataplane) Name() string { return "fake" }

func (d *fakeDataplane) Capabilities() dataplane.Capabilities { return dataplane.Capabilities{} }

func (d *fakeDataplane) Check(s *lb.Snapshot) []lb.Problem {
	var out []lb.Problem
	for _, f := range s.Frontends {
		if d.degraded {
			out = append(out, lb.Problem{
				Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.ID.Tenant), Name: f.ID.LoadBalancer, Port: f.ID.Port, Protocol: f.ID.Protocol},
				Field:  "spec.proxy.sourceIP", Reason: "NotSupported", Message: "cannot preserve the source IP", Effect: lb.Degraded,
			})
		}
	}
	return out
}

func (d *fakeDataplane) Changed() <-chan struct{}    { return d.changed }
func (d *fakeDataplane) Close(context.Context) error { d.closed = true; return nil }
func (d *fakeDataplane) Observe() (o dataplane.Observation) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.observation
}

func (d *fakeDataplane) Recover(context.Context, *lb.Config) (dataplane.Drift, error) {
	return dataplane.Drift{}, nil
}

// probingLoadBalancer names the LoadBalancers for which Apply returns a Degraded problem.
const probingLoadBalancer = "probing"

func (d *fakeDataplane) Apply(_ context.Context, next *lb.Config, c lb.Changes) (dataplane.Outcome, error) {
	time.Sleep(d.latency)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.applies++
	if rand.Float64() < d.failing {
		return dataplane.Outcome{}, errors.New("injected failure")
	}
	again := lb.Diff(lbchanges.Apply(c, d.config), next)
	again.HTTPFrontends, again.Routes = nil, nil // ApplyTo covers only layer 4.
	if !again.Empty() {
		d.t.Errorf("applying the diff does not produce the next Config; remaining changes: %+v", again)
	}
	d.config = next
	d.journal.add("apply")
	out := dataplane.Outcome{Result: dataplane.Hot}
	for _, l := range next.Listeners {
		if reason := d.reject[l.Socket]; reason != "" {
			out.Rejected = append(out.Rejected, lb.Problem{
				Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(l.Frontends[0].Tenant), Name: l.Frontends[0].LoadBalancer, Port: l.Socket.Port, Protocol: l.Socket.Protocol},
				Reason: reason, Message: "port rejected",
			})
		}
		if f := l.Frontends[0]; f.LoadBalancer == probingLoadBalancer {
			out.Rejected = append(out.Rejected, lb.Problem{
				Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.Tenant), Name: f.LoadBalancer, Address: f.Address, Port: f.Port, Protocol: f.Protocol},
				Field:  "spec.forwarding", Reason: "ProbingDirectForwarding", Effect: lb.Degraded,
			})
		}
	}
	return out, nil
}

func (d *fakeDataplane) served() (sockets []string, applies int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.config != nil {
		for _, l := range d.config.Listeners {
			sockets = append(sockets, l.Socket.String())
		}
	}
	return sockets, d.applies
}

func (d *fakeDataplane) fail(rate float64) { d.mu.Lock(); defer d.mu.Unlock(); d.failing = rate }

func (d *fakeDataplane) observe(o dataplane.Observation) {
	d.mu.Lock()
	d.observation = o
	d.mu.Unlock()
	select {
	case d.changed <- struct{}{}:
	default:
	}
}

// journal records calls to the test's fakes, so that tests can check their order.
type journal struct {
	mu      sync.Mutex
	entries []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = append(j.entries, fmt.Sprintf(format, args...))
}

func (j *journal) take() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	out := j.entries
	j.entries = nil
	return out
}

// fakeChecker returns the health results that the test sets.
type fakeChecker struct {
	mu        sync.Mutex
	probes    []lb.Probe
	statuses  lb.Health
	slowed    map[lb.TenantID]map[lb.Check]bool
	hints     []string
	fallbacks lb.Fallbacks // of the tenant that changed last
	changed   chan struct{}
}

func (c *fakeChecker) SetProbes(p map[lb.TenantID]map[lb.Probe]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := map[lb.Probe]struct{}{}
	for _, entries := range p {
		maps.Copy(seen, entries)
	}
	c.probes = slices.Collect(maps.Keys(seen))
	kept := lb.Health{} // Like the real checker, drop the results of removed probes without a signal.
	for p := range seen {
		if v, ok := c.statuses[p.Check][p.Address]; ok {
			if kept[p.Check] == nil {
				kept[p.Check] = lb.HealthStatuses{}
			}
			kept[p.Check][p.Address] = v
		}
	}
	c.statuses = kept
}

func (c *fakeChecker) Statuses() lb.Health      { c.mu.Lock(); defer c.mu.Unlock(); return c.statuses }
func (c *fakeChecker) Changed() <-chan struct{} { return c.changed }

func (c *fakeChecker) SetFallbacks(_ lb.TenantID, fallbacks lb.Fallbacks) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fallbacks = fallbacks
}

func (*fakeChecker) Detail(lb.Probe) (health.Detail, bool) { return health.Detail{}, false }

func (*fakeChecker) SetRateLimits(map[lb.TenantID]int) {}

func (c *fakeChecker) Slowed() map[lb.TenantID]map[lb.Check]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slowed
}

func (c *fakeChecker) Hint(check lb.Check, ready, others []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hints = append(c.hints, fmt.Sprint(check, ready, others))
}

func (c *fakeChecker) setAll(v lb.HealthStatus) {
	c.mu.Lock()
	next := lb.Health{}
	for _, p := range c.probes {
		if next[p.Check] == nil {
			next[p.Check] = lb.HealthStatuses{}
		}
		next[p.Check][p.Address] = v
	}
	c.statuses = next
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// fakeResolver returns the DNS results that the test sets.
type fakeResolver struct {
	mu        sync.Mutex
	wanted    []string
	addresses map[string][]netip.Addr
	errs      map[string]error
	changed   chan struct{}
}

func (n *fakeResolver) SetNames(names map[lb.TenantID][]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wanted = names["shop"]
}

func (n *fakeResolver) Addresses() map[string][]netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addresses
}

func (n *fakeResolver) Changed() <-chan struct{} { return n.changed }
func (n *fakeResolver) Err(name string) error    { n.mu.Lock(); defer n.mu.Unlock(); return n.errs[name] }

func (n *fakeResolver) setResult(name string, err error, addresses ...string) {
	n.mu.Lock()
	n.addresses, n.errs = maps.Clone(n.addresses), maps.Clone(n.errs)
	n.addresses[name], n.errs[name] = nil, err
	for _, a := range addresses {
		n.addresses[name] = append(n.addresses[name], netip.MustParseAddr(a))
	}
	n.mu.Unlock()
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// fixture runs a proxy with fake dependencies. The test delivers the watch events.
type fixture struct {
	probe         func(lb.Probe) error
	t             *testing.T
	hub           *fakeHub
	dp            *fakeDataplane
	checker       *fakeChecker
	names         *fakeResolver
	journal       *journal
	proxy         *Proxy
	stop          func()
	version       int
	hostAddresses []netip.Addr
	// configure, if not nil, edits the options of each process.
	configure func(*Options)
}

type fakeSource struct{}

func (fakeSource) Watch(ctx context.Context, _ *watch.Inbox, _ *watch.Self) { <-ctx.Done() }

// newFixture starts a proxy. It must be called in a synctest bubble.
func newFixture(t *testing.T, stateDir string) *fixture {
	t.Helper()
	w := unstarted(t)
	w.start(stateDir)
	return w
}

func unstarted(t *testing.T) *fixture {
	j := &journal{}
	return &fixture{
		t: t, journal: j, hub: newFakeHub(j), version: 100,
		dp:      &fakeDataplane{t: t, reject: map[lb.Socket]string{}, changed: make(chan struct{}, 1), journal: j},
		checker: &fakeChecker{changed: make(chan struct{}, 1)},
		names:   &fakeResolver{addresses: map[string][]netip.Addr{}, errs: map[string]error{}, changed: make(chan struct{}, 1)},
	}
}

// newProcess sets w.proxy to a Proxy that is not running yet.
func (w *fixture) newProcess(stateDir string) {
	o := Options{
		Name: "edge-1", Pool: "edge", Version: "test", Addresses: w.hostAddresses, Hub: w.hub, Source: fakeSource{},
		NewBuilder: func() Builder {
			return translate.New(translate.Options{ProxyPool: "edge", Addresses: w.hostAddresses, Check: w.dp.Check})
		},
		Dataplane: w.dp, Checker: w.checker, Names: w.names, StateDir: stateDir, ShutdownTimeout: time.Second,
		Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(prometheus.NewRegistry()),
	}
	if w.configure != nil {
		w.configure(&o)
	}
	if w.probe != nil {
		o.Monitor = monitor.New(monitor.Options{Name: o.Name, Probe: w.probe, Layer4: monitor.EvidenceOf(o.Dataplane), Logger: o.Logger})
	}
	w.proxy = New(o)
	w.proxy.o.env.Listen = nil // A real socket would stop the clock of the synctest bubble.
	w.hub.self = w.proxy.self
}

func (w *fixture) start(stateDir string) {
	w.newProcess(stateDir)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.proxy.Run(ctx) }()
	w.stop = func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Errorf("proxy: %v", err)
		}
	}
}

// restart starts a new process with an empty data plane and the same hub. Call stop first.
func (w *fixture) restart(stateDir string) {
	w.dp = &fakeDataplane{t: w.t, reject: map[lb.Socket]string{}, changed: make(chan struct{}, 1), journal: w.journal}
	w.start(stateDir)
}

func (w *fixture) next() string { w.version++; return strconv.Itoa(w.version) }

// list sends the given objects to the proxy, as if it had just listed every watched kind.
func (w *fixture) list(objects ...watch.Object) {
	by := map[watch.Resource][]watch.Object{}
	for _, o := range objects {
		by[watch.ResourceOf(o)] = append(by[watch.ResourceOf(o)], o.DeepCopyObject().(watch.Object))
	}
	for r := range watch.NumResources {
		w.proxy.inbox.Replace(r, by[r], w.next())
	}
}

func (w *fixture) set(o watch.Object) {
	o = o.DeepCopyObject().(watch.Object)
	o.SetResourceVersion(w.next())
	w.proxy.inbox.Set(watch.ResourceOf(o), o)
}

func (w *fixture) delete(o watch.Object) {
	w.proxy.inbox.Delete(watch.ResourceOf(o), watch.KeyOf(o), w.next())
}

func (w *fixture) status() v1alpha1.ProxyStatus {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if px := w.hub.proxies["edge-1"]; px != nil {
		return *px.Status.DeepCopy()
	}
	return v1alpha1.ProxyStatus{}
}

func (w *fixture) report(namespace string) *v1alpha1.ProxyReport {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.hub.reports[watch.Key{Namespace: namespace, Name: "edge-1"}].DeepCopy()
}

func (w *fixture) statuses() int {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.hub.statuses
}

// expectListeners fails the test unless the proxy listens on exactly these sockets.
func (w *fixture) expectListeners(want ...string) {
	w.t.Helper()
	got, _ := w.dp.served()
	if !slices.Equal(got, want) {
		w.t.Errorf("listeners = %v, want %v", got, want)
	}
}

// advance moves the fake clock forward and waits until all goroutines are idle.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
