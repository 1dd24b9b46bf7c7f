package proxy

import (
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// fixture is a Backend with a real proxy tracker and one LoadBalancer, which is served on the
// hosts' own addresses in the proxy pool "edge".
type fixture struct {
	*testing.T
	*Backend
	queue         workqueue.TypedRateLimitingInterface[reconcile.Request]
	lb            *clusterv1.LoadBalancer
	held          []ipam.Entry
	version       proxystate.Version // The resource version of the Address.
	reports       []any
	reportVersion string // The resource version of the ProxyReport list.
}

func newFixture(t *testing.T, ports ...int32) *fixture {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	alloc := allocator.New(allocator.Options{
		Logger: log, Applied: func(string, proxystate.Version) bool { return true },
		PoolsOf: func(string) []string { return []string{"hosts"} }, Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {},
	})
	s := &fixture{T: t, version: 5, reportVersion: "1"}
	s.lb = &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web", UID: "u", Generation: 3, ResourceVersion: "5"}}
	s.Backend = New(Options{Queue: &kube.Queue{}, Logger: log, Allocator: alloc, Versions: kube.NewVersions(), Tracker: proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now}), Now: time.Now})
	s.queue = workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	t.Cleanup(s.queue.ShutDown)
	if err := s.Queue.Start(t.Context(), s.queue); err != nil {
		t.Fatal(err)
	}
	for _, n := range ports {
		s.lb.Spec.Ports = append(s.lb.Spec.Ports, port(n))
		s.allocatePort(netip.IPv4Unspecified(), n)
	}
	return s
}

// allocatePort allocates a port on all proxy hosts.
func (s *fixture) allocatePort(family netip.Addr, n int32) {
	p := ipam.Port{Protocol: "TCP", Number: n}
	s.held = append(s.held, ipam.Entry{
		Name: ipam.Key{Address: family, Hosts: "edge", Port: p}.Name(), Address: family, Port: p, Pool: "hosts", ProxyPool: "edge", Phase: ipam.Allocated,
		Holders: []ipam.Holder{{Ref: ipam.Ref{Namespace: "prod", Name: "web"}, Ports: []ipam.Port{p}}},
	})
}

// setProxy registers a live proxy with its host address, applied resource version and rejected
// ports.
func (s *fixture) setProxy(name, address, applied string, change func(*v1alpha1.Proxy), rejected ...int32) {
	s.Helper()
	p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: "edge", Addresses: []string{address}}}
	p.Status = v1alpha1.ProxyStatus{InstanceID: "b", Sequence: 1, Phase: v1alpha1.ProxyServing, ReportResourceVersion: "1", AppliedResourceVersions: v1alpha1.ResourceVersions{
		proxystate.LoadBalancers: applied, proxystate.Addresses: applied, proxystate.TargetGroups: applied, proxystate.Classes: applied, proxystate.Tenants: applied,
	}}
	if change != nil {
		change(p)
	}
	s.Tracker.SetProxy(p)
	for range 2 { // The tracker sees the second update as a Lease renewal.
		now := metav1.NewMicroTime(time.Now())
		s.Tracker.SetLease(&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: coordinationv1.LeaseSpec{RenewTime: &now}})
	}
	s.reports = slices.DeleteFunc(s.reports, func(r any) bool { return r.(*v1alpha1.ProxyReport).Name == name })
	if len(rejected) > 0 {
		r := &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: name}, InstanceID: "b"}
		for _, n := range rejected {
			r.Rejected = append(r.Rejected, v1alpha1.FrontendProblem{LoadBalancer: "web", Port: n, Problem: v1alpha1.Problem{Reason: clusterv1.ReasonPortInUse, Message: "it is in use"}})
		}
		s.reports = append(s.reports, r)
	}
	s.report(s.reportVersion)
}

// report delivers the ProxyReports to the tracker as a list at the given resource version.
func (s *fixture) report(version string) {
	s.Helper()
	s.reportVersion = version
	if err := s.Tracker.Reports().Replace(s.reports, version); err != nil {
		s.Fatal(err)
	}
}

// notify signals a proxy change and reports whether the backend enqueued the LoadBalancer.
func (s *fixture) notify() bool {
	s.proxiesChanged(proxytracker.Change{Pools: map[string]struct{}{"edge": {}}})
	enqueued := s.queue.Len() > 0
	for s.queue.Len() > 0 {
		key, _ := s.queue.Get()
		s.queue.Done(key)
	}
	return enqueued
}

// expectStatus updates the status and checks its addresses and the reason of Programmed.
func (s *fixture) expectStatus(reason string, want ...string) {
	s.Helper()
	f := evaluation{Request: backend.Request{LoadBalancer: s.lb, Selection: backend.Selection{Groups: make([]v1alpha1.TargetGroup, 1)}}, allocation: allocator.Result{Entries: s.held, Version: s.version}}
	s.evaluate(&f)
	s.lb.Status = describe(f)
	var got []string
	for _, a := range s.lb.Status.Addresses {
		got = append(got, a.Value)
	}
	c := meta.FindStatusCondition(s.lb.Status.Conditions, clusterv1.ConditionProgrammed)
	if !slices.Equal(got, want) || c.Reason != reason || (c.Status == metav1.ConditionTrue) != (reason == clusterv1.ReasonProgrammed) {
		s.Errorf("got addresses %v, %s=%s/%s (%s); want %v, %s", got, c.Type, c.Status, c.Reason, c.Message, want, reason)
	}
}

func (s *fixture) expectDegraded(reason, message string) {
	s.Helper()
	if c := meta.FindStatusCondition(s.lb.Status.Conditions, clusterv1.ConditionDegraded); c.Reason != reason || c.Message != message {
		s.Errorf("got %+v, want %s %q", c, reason, message)
	}
}

// The LoadBalancer's status must omit a proxy host that cannot serve a port, or some client
// connections would fail.
func TestHostThatRejectsPortIsNotPublished(t *testing.T) {
	const yes = clusterv1.ReasonProgrammed
	s := newFixture(t, 20001)
	s.setProxy("a", "192.0.2.20", "9", nil)
	s.expectStatus(yes, "192.0.2.20")
	s.setProxy("b", "192.0.2.21", "9", nil, 20001)
	s.expectStatus(yes, "192.0.2.20")
	s.expectDegraded(clusterv1.ReasonPortInUse, "The addresses of some proxy hosts are not published because those hosts cannot serve these ports: TCP/20001 PortInUse (It is in use).")
	s.lb.Generation++ // Editing the LoadBalancer does not change the result.
	s.expectStatus(yes, "192.0.2.20")
	s.expectDegraded(clusterv1.ReasonPortInUse, "The addresses of some proxy hosts are not published because those hosts cannot serve these ports: TCP/20001 PortInUse (It is in use).")
	s.setProxy("b", "192.0.2.21", "9", nil)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	s.expectDegraded(clusterv1.ReasonAsExpected, "")
	s.setProxy("a", "192.0.2.20", "9", nil, 20001) // A host stays in the status even if it later rejects a port.
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	const somewhere = "Every port is unavailable on at least one proxy: TCP/20001 PortInUse (It is in use)."
	s.expectDegraded(clusterv1.ReasonNotServed, somewhere)
	s.lb.Generation++ // After an edit, the LoadBalancer stays Programmed as long as one host serves it.
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	s.expectDegraded(clusterv1.ReasonNotServed, somewhere)
	if p := s.lb.Status.Ports; len(p) != 1 || p[0].Error != clusterv1.ReasonPortInUse {
		t.Errorf("got ports %+v, want one with PortInUse", p)
	}
	s.setProxy("b", "192.0.2.21", "9", nil, 20001)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	s.lb.Generation++ // No host serves the new generation.
	s.expectStatus(clusterv1.ReasonNotServed, "192.0.2.20", "192.0.2.21")
	s.setProxy("b", "192.0.2.21", "9", nil)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")

	s = newFixture(t, 20001, 20002)
	s.setProxy("a", "192.0.2.20", "9", nil, 20002)
	s.expectStatus(yes, "192.0.2.20") // The status lists the only host, although that host cannot serve one of the ports.
	s.setProxy("b", "192.0.2.21", "9", nil, 20002)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21") // Host b serves the same ports as a.
	s.setProxy("c", "192.0.2.22", "9", nil, 20001)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21", "192.0.2.22") // No host serves both ports, so the status lists every host.
	s.setProxy("d", "192.0.2.23", "9", nil)
	s.setProxy("e", "192.0.2.24", "9", nil, 20001)
	s.setProxy("f", "192.0.2.25", "9", nil, 0)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21", "192.0.2.22", "192.0.2.23")

	// While the proxy that served all ports restarts, the status must not list another host that
	// serves only some of the ports.
	s = newFixture(t, 20001, 20002)
	s.setProxy("a", "192.0.2.20", "9", nil)
	s.expectStatus(yes, "192.0.2.20")
	s.setProxy("a", "192.0.2.20", "9", func(p *v1alpha1.Proxy) { p.Status.Phase = v1alpha1.ProxyStarting })
	s.setProxy("b", "192.0.2.21", "9", nil, 20002)
	s.expectStatus(yes, "192.0.2.20")
	s.notify()
	s.Allocator.Observe(&v1alpha1.Address{
		ObjectMeta: metav1.ObjectMeta{Name: "hosts-edge.ipv4.tcp.20001", UID: "a", ResourceVersion: "5"},
		Spec: v1alpha1.AddressSpec{Address: "0.0.0.0", Pool: "hosts", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
			Holders: []v1alpha1.Holder{{Namespace: "prod", Name: "web", Ports: []string{"TCP/20001"}}}},
	})
	if s.notify() {
		t.Error("LoadBalancer was enqueued although nothing changed")
	}
	s.Tracker.DeleteLease("a")
	if !s.notify() {
		t.Error("LoadBalancer was not enqueued when the restarting proxy became unreachable")
	}
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
}

func TestHostsAreComparedWithinAFamily(t *testing.T) {
	s := newFixture(t, 20001, 20002)
	s.allocatePort(netip.IPv6Unspecified(), 20001)
	s.allocatePort(netip.IPv6Unspecified(), 20002)
	s.setProxy("a", "192.0.2.20", "9", nil, 20002)
	s.setProxy("b", "2001:db8::20", "9", nil)
	s.expectStatus(clusterv1.ReasonProgrammed, "192.0.2.20", "2001:db8::20")
}

func TestHostIsPublishedAfterProxyApplies(t *testing.T) {
	const yes = clusterv1.ReasonProgrammed
	s := newFixture(t, 20001)
	s.setProxy("a", "192.0.2.20", "9", nil)
	s.expectStatus(yes, "192.0.2.20")
	s.notify()
	s.setProxy("b", "192.0.2.21", "4", nil) // Proxy b has applied only resource version 4, which predates the LoadBalancer.
	if !s.notify() {
		t.Error("LoadBalancer was not enqueued when a host joined")
	}
	s.expectStatus(yes, "192.0.2.20")
	s.setProxy("b", "192.0.2.21", "5", nil)
	if !s.notify() {
		t.Error("LoadBalancer was not enqueued when the proxy applied it")
	}
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	if len(s.joining.pools) != 0 {
		t.Error("backend still waits for a host")
	}
}

func TestNewHostIsPublishedWhenReportCompletes(t *testing.T) {
	const yes = clusterv1.ReasonProgrammed
	for name, short := range map[string]func(*fixture){
		"reports not delivered": func(s *fixture) {
			s.setProxy("b", "192.0.2.21", "9", func(p *v1alpha1.Proxy) { p.Status.ReportResourceVersion = "8" })
		},
		"report write failed": func(s *fixture) {
			s.setProxy("b", "192.0.2.21", "9", func(p *v1alpha1.Proxy) { p.Status.UnconfirmedNamespaces = []string{"prod"} })
		},
		"report truncated": func(s *fixture) {
			s.setProxy("b", "192.0.2.21", "9", nil, 443)
			s.reports[0].(*v1alpha1.ProxyReport).Truncated = true
			s.report("1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t, 20001)
			s.setProxy("a", "192.0.2.20", "9", nil)
			s.expectStatus(yes, "192.0.2.20")
			s.setProxy("b", "192.0.2.21", "9", nil)
			s.notify()
			short(s)
			s.notify()
			s.expectStatus(yes, "192.0.2.20")
			s.setProxy("b", "192.0.2.21", "9", nil)
			if !s.notify() {
				t.Error("LoadBalancer was not enqueued when the report was complete")
			}
			s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
		})
	}
}

func TestHostPortsNeedHostAddressOfSameFamily(t *testing.T) {
	s := newFixture(t, 20001)
	s.expectStatus(clusterv1.ReasonNoProxies)
	s.setProxy("a", "2001:db8::20", "9", nil)
	s.expectStatus(clusterv1.ReasonNotServed)
	c := meta.FindStatusCondition(s.lb.Status.Conditions, clusterv1.ConditionReady)
	const want = "No proxy in pool edge serves this load balancer on an IPv4 host address; ask the hub administrator to start a proxy with an --address of that family."
	if c.Status != metav1.ConditionFalse || c.Message != want {
		t.Errorf("%+v", c)
	}
	s.setProxy("b", "192.0.2.21", "9", nil)
	s.expectStatus(clusterv1.ReasonProgrammed, "192.0.2.21")
	s.Tracker.DeleteProxy(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "b"}})
	s.expectStatus(clusterv1.ReasonNotServed)
}

func TestMissingOptionalFamilyOnlyDegrades(t *testing.T) {
	const yes, six = clusterv1.ReasonProgrammed, "No proxy in pool edge serves this load balancer on an IPv6 host address; ask the hub administrator to start a proxy with an --address of that family."
	dual := func(policy clusterv1.IPFamilyPolicy) *fixture {
		s := newFixture(t, 20001)
		s.allocatePort(netip.IPv6Unspecified(), 20001)
		s.lb.Spec.IPFamilyPolicy = policy
		s.setProxy("a", "192.0.2.20", "9", nil)
		return s
	}
	s := dual(clusterv1.PreferDualStack) // The ports were allocated for IPv4 and IPv6 before any proxy registered.
	s.expectStatus(yes, "192.0.2.20")
	s.expectDegraded(clusterv1.ReasonFamilyNotInPool, six)
	s.setProxy("b", "2001:db8::20", "9", nil)
	s.expectStatus(yes, "192.0.2.20", "2001:db8::20")
	s.expectDegraded(clusterv1.ReasonAsExpected, "")
	s.Tracker.DeleteProxy(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "b"}})
	s.expectStatus(yes, "192.0.2.20")
	s.setProxy("c", "192.0.2.21", "4", nil)
	s.expectStatus(yes, "192.0.2.20") // The LoadBalancer stays Programmed although the new proxy has not applied it yet.
	s.setProxy("c", "192.0.2.21", "9", nil)
	s.expectStatus(yes, "192.0.2.20", "192.0.2.21")
	s.expectDegraded(clusterv1.ReasonFamilyNotInPool, six)

	s = dual(clusterv1.RequireDualStack)
	s.expectStatus(clusterv1.ReasonNotServed, "192.0.2.20")
}
