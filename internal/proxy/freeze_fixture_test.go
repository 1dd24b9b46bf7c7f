package proxy

import (
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// testObjects holds the objects of two tenants and of one namespace without a Tenant.
type testObjects struct {
	web, api, ops             *clusterv1.LoadBalancer
	webAddr, apiAddr, opsAddr *v1alpha1.Address
	webNodes, class, shop     watch.Object
}

func newTestObjects() testObjects {
	f := testObjects{webNodes: proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}}), class: proxytest.Class(), shop: proxytest.Tenant("shop", 0, 0)}
	f.web, f.webAddr = proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	f.api, f.apiAddr = proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	f.ops, f.opsAddr = proxytest.LoadBalancer("ops", "own", "192.0.2.3")
	return f
}

func (f testObjects) all() []watch.Object {
	return []watch.Object{f.web, f.webAddr, f.webNodes, f.api, f.apiAddr, f.ops, f.opsAddr, f.class, f.shop, proxytest.Tenant("lab", 0, 0)}
}

// allSockets are the listeners that testObjects produce.
var allSockets = []string{"192.0.2.1:80/TCP", "192.0.2.2:80/TCP", "192.0.2.3:80/TCP"}

// breakWatches ends all watches, as when the API server stops.
func (w *fixture) breakWatches() {
	for r := range watch.NumResources + 1 {
		w.proxy.inbox.Lost(r)
	}
}

// openProxyWatch simulates the start of the watch on this proxy's own Proxy object.
func (w *fixture) openProxyWatch() {
	w.proxy.inbox.Opened(watch.SelfProxy)
	w.hub.mu.Lock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	w.hub.mu.Unlock()
	if px == nil {
		w.proxy.self.Set(nil, "")
		return
	}
	w.proxy.self.Set(px, px.ResourceVersion)
}

func (w *fixture) hubChanged() metav1.Condition {
	st := w.status()
	if c := meta.FindStatusCondition(st.Conditions, v1alpha1.ConditionHubChanged); c != nil {
		return *c
	}
	return metav1.Condition{}
}

// expectFrozen checks that the Proxy status reports a hub restore or replacement, and no applied
// resource versions.
func (w *fixture) expectFrozen(reason string) {
	w.t.Helper()
	st, c := w.status(), w.hubChanged()
	if c.Status != metav1.ConditionTrue || c.Reason != reason || len(st.AppliedResourceVersions) != 0 || st.InstanceID != w.proxy.InstanceID() {
		w.t.Fatalf("want reason %s and no applied versions, got status %+v", reason, st)
	}
}

func (w *fixture) expectResynced(epoch int64) {
	w.t.Helper()
	st, c := w.status(), w.hubChanged()
	if c.Status != metav1.ConditionFalse || len(st.AppliedResourceVersions) == 0 || st.Epoch != epoch || st.ResyncedEpoch != epoch || len(st.UnconfirmedNamespaces) > 0 {
		w.t.Fatalf("want HubChanged=False, applied versions and epoch %d, got status %+v", epoch, st)
	}
}

// claims returns the addresses that the proxy reports as served but not allocated in the hub.
func (w *fixture) claims(namespace string) (out []string) {
	r := w.report(namespace)
	if r == nil {
		return nil
	}
	for _, s := range r.AddressClaims {
		out = append(out, s.Address+" "+s.LoadBalancer+" "+strings.Join(s.Ports, ","))
	}
	return out
}

func (w *fixture) expectClaims(namespace string, want ...string) {
	w.t.Helper()
	if got := w.claims(namespace); !slices.Equal(got, want) {
		w.t.Fatalf("claims in %s = %v, want %v", namespace, got, want)
	}
}

// startWithRestoredHub returns a proxy that serves the given objects, after its hub was restored
// from a backup that lacks them.
func startWithRestoredHub(t *testing.T, dir string, f testObjects) *fixture {
	w := newFixture(t, dir)
	w.openProxyWatch()
	w.list(f.class, proxytest.Tenant("shop", 0, 0))
	advance(time.Second)
	old := w.hub.backup()
	w.set(proxytest.Tenant("lab", 0, 0))
	for _, o := range f.all() {
		w.set(o)
	}
	advance(time.Second)
	w.expectListeners(allSockets...)
	w.breakWatches()
	w.hub.restore(old)
	w.version = 50
	w.openProxyWatch()
	advance(time.Second)
	return w
}

func (w *fixture) fence(f *v1alpha1.Fence) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	px.Spec.Fenced = f
	w.hub.put(px)
}

// waitFrozen waits until p reports HubChanged=True.
func (s *hostFixture) waitFrozen(p *process) {
	s.t.Helper()
	s.waitFor("the process reports HubChanged", func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		px := s.hub.proxies["edge-1"]
		return px != nil && px.Status.InstanceID == p.instanceID && meta.IsStatusConditionTrue(px.Status.Conditions, v1alpha1.ConditionHubChanged)
	})
}
