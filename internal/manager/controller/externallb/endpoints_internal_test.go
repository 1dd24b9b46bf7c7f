package externallb

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/verdict"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// endpointsFixture has one Service, from which all proxies receive traffic. The first two are a and b.
type endpointsFixture struct {
	*testing.T
	reconciler *endpointsReconciler
	now        time.Time
	proxies    []*proxystate.Proxy
	a, b       *proxystate.Proxy
}

func newEndpointsFixture(t *testing.T) *endpointsFixture { return newEndpointsFixtureOf(t, "ab") }

// newEndpointsFixtureOf has a proxy for each letter.
func newEndpointsFixtureOf(t *testing.T, letters string) *endpointsFixture {
	f := &endpointsFixture{T: t, now: time.Unix(1, 0)}
	scheme := runtime.NewScheme()
	f.must(errors.Join(corev1.AddToScheme(scheme), discoveryv1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)))

	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "shared"}}
	service.Labels = map[string]string{v1alpha1.LabelExternalLoadBalancer: "true"}
	service.Spec.IPFamilies = []corev1.IPFamily{corev1.IPv4Protocol}
	service.Spec.Ports = []corev1.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80, NodePort: 30080}}
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "198.19.0.1"}}
	address.Spec = v1alpha1.AddressSpec{Address: address.Name, Pool: "shared", ProxyPool: "edge", External: &v1alpha1.AddressExternal{ServiceName: "shared"}}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(service, address).
		WithIndex(&v1alpha1.Address{}, endpointsIndex, endpointsIndexKeys).Build()

	for _, letter := range []byte(letters) {
		f.must(hub.Create(t.Context(), &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: string(letter)}}))
		f.proxies = append(f.proxies, &proxystate.Proxy{
			Name: string(letter), Pool: "edge", Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, letter})},
			OnHubNode: true, Live: true, Renewed: true, Reported: true,
		})
	}
	f.a, f.b = f.proxies[0], f.proxies[1]
	f.reconciler = &endpointsReconciler{
		client:  hub,
		proxies: func() []*proxystate.Proxy { return f.proxies },
		now:     func() time.Time { return f.now },
	}
	f.expectAfter(0, letters, v1alpha1.ExternalJoining)
	f.expectAfter(defaultDeregistration, letters, v1alpha1.ExternalReceiving)
	return f
}

func (f *endpointsFixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// reconcileAfter advances the clock, reconciles, and returns the EndpointSlice.
func (f *endpointsFixture) reconcileAfter(elapsed time.Duration) *discoveryv1.EndpointSlice {
	f.Helper()
	f.now = f.now.Add(elapsed)
	_, err := f.reconciler.Reconcile(f.Context(), reconcile.Request{})
	f.must(err)
	for _, p := range f.reconciler.proxies() {
		proxy := &v1alpha1.Proxy{}
		f.must(f.reconciler.client.Get(f.Context(), client.ObjectKey{Name: p.Name}, proxy))
		p.ExternalTraffic = proxy.ExternalTraffic()
	}

	slice := &discoveryv1.EndpointSlice{}
	f.must(f.reconciler.client.Get(f.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "shared-ipv4"}, slice))
	return slice
}

// expectAfter reconciles, and checks the ready Nodes and the state of a. Terminating Nodes are in parentheses.
func (f *endpointsFixture) expectAfter(elapsed time.Duration, want string, state v1alpha1.ExternalTraffic) {
	f.Helper()
	slice := f.reconcileAfter(elapsed)
	got := ""
	for _, endpoint := range slice.Endpoints {
		if *endpoint.Conditions.Ready {
			got += *endpoint.NodeName
		} else if *endpoint.Conditions.Serving {
			got += "(" + *endpoint.NodeName + ")"
		}
	}
	if got != want || f.a.ExternalTraffic != state {
		f.Fatalf("got endpoints %q and state %q, want %q and %q", got, f.a.ExternalTraffic, want, state)
	}
	if port := *slice.Ports[0].Port; port != 30080 {
		f.Fatalf("got port %d, want the node port", port)
	}
}

func TestEndpointsFollowProxies(t *testing.T) {
	const stays, leaves, required = v1alpha1.ExternalReceiving, v1alpha1.ExternalLeaving, v1alpha1.ExternalRequired
	for name, c := range map[string]struct {
		change func(a, b *proxystate.Proxy)
		want   string
		state  v1alpha1.ExternalTraffic
	}{
		"restart":            {func(a, _ *proxystate.Proxy) { a.Reported = false }, "ab", stays},
		"full disk":          {func(a, _ *proxystate.Proxy) { a.NotReady, a.Fitness = "CheckpointWriteFailed", v1alpha1.ProxyFit }, "ab", stays},
		"all Leases expired": {func(a, b *proxystate.Proxy) { a.Live, b.Live = false, false }, "ab", stays},
		"dead":               {func(a, _ *proxystate.Proxy) { a.Live = false }, "b", leaves},
		"slow Envoy":         {func(a, _ *proxystate.Proxy) { a.NotReady, a.Fitness = "ApplyFailed", v1alpha1.ProxyFit }, "ab", stays},
		"failing":            {func(a, _ *proxystate.Proxy) { a.Fitness = v1alpha1.ProxyFailing }, "b", leaves},
		"fenced":             {func(a, _ *proxystate.Proxy) { a.OutOfService = true }, "b", leaves},
		"outside the hub":    {func(a, _ *proxystate.Proxy) { a.OnHubNode = false }, "b", leaves},
		"last one fails":     {func(a, b *proxystate.Proxy) { a.Fitness, b.Live = v1alpha1.ProxyFailing, false }, "a", stays},
		"last one drains":    {func(a, b *proxystate.Proxy) { a.Draining, b.Live = true, false }, "a", required},
		"peer is excluded":   {func(a, b *proxystate.Proxy) { a.Draining, b.NodeExcluded = true, true }, "ab", required},
	} {
		t.Run(name, func(t *testing.T) {
			f := newEndpointsFixture(t)
			c.change(f.a, f.b)
			f.expectAfter(0, c.want, c.state)
		})
	}
}

func TestEndpointsKeepOneProxyDuringRollingDrains(t *testing.T) {
	f := newEndpointsFixture(t)
	f.a.Draining = true
	f.expectAfter(0, "(a)b", v1alpha1.ExternalLeaving)
	f.expectAfter(defaultDeregistration/2, "b", v1alpha1.ExternalLeaving)
	f.expectAfter(defaultDeregistration/2, "b", v1alpha1.ExternalNone)

	f.b.Draining = true
	f.expectAfter(0, "b", v1alpha1.ExternalNone)

	f.a.Draining = false
	f.expectAfter(0, "ab", v1alpha1.ExternalJoining)
	f.expectAfter(defaultDeregistration, "a(b)", v1alpha1.ExternalReceiving)
}

func TestEndpointsSurviveManagerRestart(t *testing.T) {
	f := newEndpointsFixture(t)
	f.b.Live = false
	f.expectAfter(0, "a", v1alpha1.ExternalReceiving)

	f.reconciler.members = nil
	f.b.Live = true // A new manager presumes that.
	f.a.Renewed, f.b.Renewed = false, false
	f.expectAfter(0, "a", v1alpha1.ExternalReceiving)
}

func impaired(faults int, margin uint8, ofHost bool) map[netip.Addr]verdict.Finding {
	finding := verdict.Finding{Impairment: verdict.Impairment{Faults: faults, Margin: margin}, OfHost: ofHost}
	return map[netip.Addr]verdict.Finding{netip.MustParseAddr("198.19.0.1"): finding}
}

func TestEndpointsFollowVerdictsOnTheirAddress(t *testing.T) {
	for name, c := range map[string]struct {
		a, b          map[netip.Addr]verdict.Finding
		atOnce, later string
	}{
		"stopped Envoy":             {a: impaired(2, 2, true), atOnce: "b", later: "b"},
		"all Envoys stopped":        {a: impaired(2, 2, true), b: impaired(2, 2, true), atOnce: "ab", later: "ab"},
		"unreachable targets":       {a: impaired(1, 1, false), atOnce: "ab", later: "b"},
		"targets fail for all":      {a: impaired(1, 1, false), b: impaired(1, 1, false), atOnce: "ab", later: "ab"},
		"one of the tenants' fails": {a: impaired(1, 2, false), atOnce: "ab", later: "ab"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newEndpointsFixture(t)
			f.a.Impaired, f.b.Impaired = c.a, c.b
			f.expectAfter(0, c.atOnce, v1alpha1.ExternalReceiving)
			f.expectAfter(targetFaultDelay, c.later, v1alpha1.ExternalReceiving)

			f.reconciler.members = nil // The manager restarts, and then the proxy.
			f.expectAfter(0, c.later, v1alpha1.ExternalReceiving)
			f.a.Reported, f.a.Impaired = false, nil
			f.expectAfter(0, c.later, v1alpha1.ExternalReceiving)

			f.a.Reported, f.b.Impaired = true, nil
			f.expectAfter(0, "ab", v1alpha1.ExternalReceiving)
		})
	}
}

func TestDrainWaitsForReplacementWithRunningEnvoy(t *testing.T) {
	f := newEndpointsFixture(t)
	f.a.Draining, f.b.Impaired = true, impaired(2, 2, true)
	f.expectAfter(defaultDeregistration, "a", v1alpha1.ExternalReceiving)
}
