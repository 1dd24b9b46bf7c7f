package proxy

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/yaml"
)

// fakeHTTP is an HTTP data plane that can be slow, hang or fail.
type fakeHTTP struct {
	mu       sync.Mutex
	latency  time.Duration
	resumed  chan struct{} // Apply waits for it, unless it is nil.
	err      error
	problems []lb.Problem
	stale    chan struct{}
	external bool
	config   *lb.Config // The argument of the last Apply.
}

func (h *fakeHTTP) OutlivesProxy() bool               { return h.external }
func (h *fakeHTTP) Track(*lb.Config, lb.Changes) bool { return true }
func (h *fakeHTTP) Stale() <-chan struct{}            { return h.stale }
func (h *fakeHTTP) Changed() <-chan struct{}          { return nil }
func (h *fakeHTTP) Observe() dataplane.Observation    { return dataplane.Observation{} }
func (h *fakeHTTP) Close(context.Context) error       { return nil }

func (h *fakeHTTP) Apply(ctx context.Context, config *lb.Config) ([]lb.Problem, error) {
	h.mu.Lock()
	h.config = config
	latency, resumed, problems, err := h.latency, h.resumed, h.problems, h.err
	h.mu.Unlock()

	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	select {
	case <-time.After(latency):
		return problems, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (h *fakeHTTP) change(edit func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	edit()
}

func (h *fakeHTTP) hang() { h.change(func() { h.resumed = make(chan struct{}) }) }

func (h *fakeHTTP) resume() {
	h.change(func() {
		close(h.resumed)
		h.resumed = nil
	})
}

// fakeAnnouncer announces each address that has a frontend that is not rejected.
type fakeAnnouncer struct {
	mu        sync.Mutex
	frontends sets.Set[lb.FrontendID]
	announced sets.Set[string]
	// withdrawn holds the addresses that were ever announced and then withdrawn.
	withdrawn sets.Set[string]
	// allocated lists the calls to Allocated.
	allocated []string
	foreign   sets.Set[netip.Addr]
	changed   chan struct{}
}

func (*fakeAnnouncer) Start(func() bool) func(Exit)   { return func(Exit) {} }
func (a *fakeAnnouncer) Changed() <-chan struct{}     { return a.changed }
func (*fakeAnnouncer) Prepare([]lb.FrontendChange)    {}
func (*fakeAnnouncer) Freed(netip.Addr)               {}
func (*fakeAnnouncer) Describe(*v1alpha1.ProxyStatus) {}

func (a *fakeAnnouncer) Allocated(address netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.allocated = append(a.allocated, address.String())
}

func (a *fakeAnnouncer) Foreign() sets.Set[netip.Addr] {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.foreign
}

func (*fakeAnnouncer) Failures(_ *lb.Config, diagnosed map[lb.ObjectRef]lb.Problem) map[lb.ObjectRef]lb.Problem {
	return diagnosed
}

func (a *fakeAnnouncer) Apply(changes []lb.FrontendChange, s *report.State, _ watch.Versions) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range changes {
		if c.New != nil {
			a.frontends.Insert(c.ID)
		} else {
			a.frontends.Delete(c.ID)
		}
	}

	working := map[netip.Addr]int{}
	for id := range a.frontends {
		working[id.Address]++
	}
	for _, p := range s.Rejected {
		working[p.Object.Address]--
	}
	announced := sets.New[string]()
	for address, n := range working {
		if n > 0 {
			announced.Insert(address.String())
		}
	}
	a.withdrawn = a.withdrawn.Union(a.announced.Difference(announced))
	a.announced = announced
}

const (
	layer4Address = "192.0.2.1"
	httpAddress   = "192.0.2.2"
	newAddress    = "192.0.2.3"
)

// httpFixture is a proxy with a TCP LoadBalancer in the namespace "db", and an HTTP LoadBalancer
// with a Route in the namespace "shop".
type httpFixture struct {
	*fixture
	http      *fakeHTTP
	announcer *fakeAnnouncer

	layer4, ingress        *clusterv1.LoadBalancer
	layer4IP, ingressIP    *v1alpha1.Address
	layer4Nodes, httpNodes *v1alpha1.TargetGroup
	route                  *v1alpha1.Route
}

func httpLoadBalancer(name, address string) (*clusterv1.LoadBalancer, *v1alpha1.Address) {
	l, a := proxytest.LoadBalancer("shop", name, address)
	l.Spec.Selector = nil
	l.Spec.Ports = []clusterv1.Port{{Port: 80, Mode: "HTTP"}}
	return l, a
}

func newHTTPFixture(t *testing.T) *httpFixture {
	w := &httpFixture{
		fixture:   unstarted(t),
		http:      &fakeHTTP{stale: make(chan struct{}, 1)},
		announcer: &fakeAnnouncer{frontends: sets.New[lb.FrontendID](), changed: make(chan struct{})},
		route:     &v1alpha1.Route{},
	}
	w.configure = func(o *Options) { o.HTTP, o.Announcer = w.http, w.announcer }

	w.layer4, w.layer4IP = proxytest.LoadBalancer("db", "postgres", layer4Address)
	w.layer4Nodes = proxytest.TargetGroup("db", v1alpha1.Target{Name: "db-1", UID: "db-1", Addresses: []string{"10.0.0.1"}})
	w.ingress, w.ingressIP = httpLoadBalancer("ingress", httpAddress)
	w.httpNodes = proxytest.TargetGroup("shop", v1alpha1.Target{Name: "shop-1", UID: "shop-1", Addresses: []string{"10.0.0.2"}})
	const route = `
metadata: {namespace: shop, name: web, uid: web, generation: 1}
spec:
  className: edge
  loadBalancer: ingress
  backends: [{name: web, selector: {x: "y"}, port: 80}]
  virtualHosts: [{rules: [{backend: web}]}]`
	if err := yaml.UnmarshalStrict([]byte(route), w.route); err != nil {
		t.Fatal(err)
	}
	return w
}

// run starts the proxy and lets it apply the objects.
func (w *httpFixture) run() *httpFixture {
	w.start(w.t.TempDir())
	w.t.Cleanup(w.stop)
	return w.sync()
}

// sync lets a running proxy apply the objects.
func (w *httpFixture) sync() *httpFixture {
	w.openProxyWatch()
	w.list(proxytest.Class(), w.layer4, w.layer4IP, w.layer4Nodes, w.ingress, w.ingressIP, w.httpNodes, w.route)
	advance(5 * time.Second)
	return w
}

// update changes an object, and returns its new resource version.
func (w *httpFixture) update(o watch.Object) proxystate.Version {
	o.SetGeneration(o.GetGeneration() + 1)
	w.set(o)
	return proxystate.Version(w.version)
}

func (w *httpFixture) changeRoute() proxystate.Version {
	w.route.Spec.Precedence += "a"
	return w.update(w.route)
}

func (w *httpFixture) drain(group *v1alpha1.TargetGroup) {
	group.Spec.Targets[0].State = v1alpha1.TargetDraining
	w.update(group)
}

func (w *httpFixture) addHTTPLoadBalancer() {
	l, a := httpLoadBalancer("second", newAddress)
	w.set(l)
	w.set(a)
}

func (w *httpFixture) acknowledges(kind string, version proxystate.Version) bool {
	applied, _ := proxystate.ParseVersion(w.status().AppliedResourceVersions[kind])
	return applied >= version
}

func (w *httpFixture) reportOf(namespace string) *v1alpha1.ProxyReport {
	if r := w.report(namespace); r != nil {
		return r
	}
	return &v1alpha1.ProxyReport{}
}

func (w *httpFixture) isDrained(namespace string) bool {
	return slices.ContainsFunc(w.reportOf(namespace).Targets, func(t v1alpha1.ReportedTarget) bool { return t.State == v1alpha1.ReportedGone })
}

func (w *httpFixture) isReleased(namespace string) bool {
	return slices.ContainsFunc(w.reportOf(namespace).Addresses, func(a v1alpha1.ReportedAddress) bool { return a.State == v1alpha1.ReportedGone })
}

func (w *httpFixture) expectRejected(loadBalancers ...string) {
	w.t.Helper()
	var got []string
	for _, p := range w.reportOf("shop").Rejected {
		got = append(got, p.LoadBalancer)
	}
	if !slices.Equal(got, loadBalancers) {
		w.t.Errorf("rejected LoadBalancers = %v, want %v", got, loadBalancers)
	}
}

func (w *httpFixture) expectAnnounced(want ...string) {
	w.t.Helper()
	w.announcer.mu.Lock()
	defer w.announcer.mu.Unlock()
	if got := sets.List(w.announcer.announced); !slices.Equal(got, want) {
		w.t.Errorf("announced addresses = %v, want %v", got, want)
	}
	if interrupted := w.announcer.withdrawn.Intersection(sets.New(want...)); len(interrupted) > 0 {
		w.t.Errorf("%v were withdrawn in between", sets.List(interrupted))
	}
}

func (w *httpFixture) expectReadyReason(want string) {
	w.t.Helper()
	if c := meta.FindStatusCondition(w.status().Conditions, v1alpha1.ConditionReady); c == nil || c.Reason != want {
		w.t.Errorf("Ready condition = %+v, want reason %s", c, want)
	}
}

func TestHungHTTPDataplaneDoesNotDelayFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.hang()
		w.changeRoute()
		synctest.Wait()

		w.checker.setAll(lb.Unhealthy)
		synctest.Wait()

		w.dp.mu.Lock()
		defer w.dp.mu.Unlock()
		if len(w.dp.config.Health.Unhealthy()) == 0 {
			t.Error("the layer 4 data plane has not received the failed health checks")
		}
	})
}

func TestHungHTTPDataplaneBlocksOnlyItsOwnAcknowledgements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.hang()
		routeVersion := w.changeRoute()
		w.drain(w.httpNodes)
		w.update(proxytest.WithPhase(w.ingressIP, v1alpha1.AddressReleasing))
		synctest.Wait()

		w.drain(w.layer4Nodes)
		addressVersion := w.update(proxytest.WithPhase(w.layer4IP, v1alpha1.AddressReleasing))
		synctest.Wait()
		w.expectListeners()
		advance(3 * time.Second)
		if !w.acknowledges(proxystate.Addresses, addressVersion) || !w.isDrained("db") || !w.isReleased("db") {
			t.Errorf("layer 4 changes are not acknowledged: %+v, %+v", w.status(), w.reportOf("db"))
		}

		advance(time.Minute)
		if w.acknowledges(proxystate.Routes, routeVersion) || w.isDrained("shop") || w.isReleased("shop") {
			t.Errorf("HTTP changes are acknowledged too early: %+v, %+v", w.status(), w.reportOf("shop"))
		}
		w.expectReadyReason(report.ReasonApplyFailed)

		w.http.resume()
		advance(time.Second)
		if !w.acknowledges(proxystate.Routes, routeVersion) || !w.isDrained("shop") || !w.isReleased("shop") {
			t.Errorf("HTTP changes are not acknowledged: %+v, %+v", w.status(), w.reportOf("shop"))
		}
		w.expectReadyReason(report.ReasonServing)
	})
}

func TestUnconfirmedHTTPUpdateAnnouncesOnlyServedAddresses(t *testing.T) {
	for name, c := range map[string]struct{ begin, end func(*fakeHTTP) }{
		"hang": {(*fakeHTTP).hang, (*fakeHTTP).resume},
		"failed reload": {
			begin: func(h *fakeHTTP) { h.change(func() { h.err = errors.New("injected failure") }) },
			end:   func(h *fakeHTTP) { h.change(func() { h.err = nil }) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newHTTPFixture(t).run()
				c.begin(w.http)
				w.changeRoute()
				w.addHTTPLoadBalancer()
				synctest.Wait()
				w.expectAnnounced(layer4Address, httpAddress)

				advance(time.Minute)
				w.expectAnnounced(layer4Address, httpAddress)
				w.expectRejected("second")

				// A modified port is not programmed, but still serves its previous settings.
				w.ingress.Spec.Ports[0].Mode = "HTTPS"
				w.update(w.ingress)
				advance(time.Minute)
				w.expectAnnounced(layer4Address, httpAddress)
				w.expectRejected("ingress", "second")

				c.end(w.http)
				advance(maxRejectedBackoff + time.Second)
				w.expectAnnounced(layer4Address, httpAddress, newAddress)
				w.expectRejected()
			})
		})
	}
}

func TestStoppedHTTPDataplaneWithdrawsItsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		port := lb.ObjectRef{
			Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "ingress",
			Address: netip.MustParseAddr(httpAddress), Protocol: lb.TCP, Port: 80,
		}
		w.http.change(func() { w.http.problems = []lb.Problem{{Object: port, Reason: "DataplaneUnavailable"}} })
		w.http.stale <- struct{}{}
		synctest.Wait()
		w.expectAnnounced(layer4Address)
		advance(time.Second)
		w.expectRejected("ingress")

		w.http.change(func() { w.http.problems = nil })
		advance(maxRejectedBackoff + time.Second)
		w.expectRejected()
	})
}

func TestOrdinaryHTTPUpdateCostsOneStatusWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.change(func() { w.http.latency = 300 * time.Millisecond })
		before := w.statuses()

		version := w.changeRoute()
		w.addHTTPLoadBalancer()
		advance(200 * time.Millisecond)
		if w.statuses() != before {
			t.Error("the status was written before the HTTP data plane applied the change")
		}

		advance(time.Minute)
		if !w.acknowledges(proxystate.Routes, version) || len(w.reportOf("shop").Rejected) > 0 {
			t.Errorf("the change is not acknowledged: %+v, %+v", w.status(), w.reportOf("shop"))
		}
		before = w.statuses()
		w.changeRoute()
		advance(time.Minute)
		if n := w.statuses() - before; n != 1 {
			t.Errorf("got %d status writes, want 1", n)
		}
	})
}

func TestContinuousHTTPUpdatesAreAcknowledgedWithoutProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.change(func() { w.http.latency = 250 * time.Millisecond })

		var versions []proxystate.Version
		for i := range 100 {
			versions = append(versions, w.changeRoute())
			w.ingress.Spec.Ports[0].Mode = []clusterv1.Mode{"HTTPS", "HTTP"}[i%2]
			w.update(w.ingress)
			advance(100 * time.Millisecond)

			w.expectRejected()
			if w.acknowledges(proxystate.Routes, versions[i]) {
				t.Fatalf("change %d is acknowledged before it is applied", i)
			}
			if i >= 15 && !w.acknowledges(proxystate.Routes, versions[i-15]) {
				t.Fatalf("change %d is not acknowledged after 1.5 s", i-15)
			}
		}
	})
}

// Envoy outlives the proxy, so a new process does not know what it serves.
func TestProxyConfirmsNoDrainBeforeFirstHTTPUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t)
		w.httpNodes.Spec.Targets[0].State = v1alpha1.TargetDraining
		w.http.hang()
		w.run()
		w.expectListeners(layer4Address + ":80/TCP")

		advance(time.Minute)
		w.expectAnnounced(layer4Address)
		w.expectRejected("ingress")
		if w.isDrained("shop") || w.acknowledges(proxystate.Routes, 1) {
			t.Errorf("HTTP changes are acknowledged too early: %+v, %+v", w.status(), w.reportOf("shop"))
		}

		w.http.resume()
		advance(time.Second)
		w.expectAnnounced(layer4Address, httpAddress)
		if !w.isDrained("shop") {
			t.Errorf("the drain is not complete: %+v", w.reportOf("shop"))
		}
	})
}

func TestFenceIsReportedOnlyAfterHTTPDataplaneStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.hang()
		w.fence(&v1alpha1.Fence{By: "admin", Reason: "test"})
		synctest.Wait()
		w.expectListeners()

		advance(5 * time.Second)
		w.expectReadyReason(report.ReasonApplyFailed)

		w.http.resume()
		advance(time.Second)
		w.expectReadyReason(report.ReasonFenced)
	})
}

func TestDegradedPortIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t)
		w.layer4, w.layer4IP = proxytest.LoadBalancer("db", probingLoadBalancer, layer4Address)
		w.run()

		w.announcer.mu.Lock()
		defer w.announcer.mu.Unlock()
		if !w.announcer.announced.Has(layer4Address) {
			t.Errorf("got the announced addresses %v, want %s", w.announcer.announced, layer4Address)
		}
	})
}
