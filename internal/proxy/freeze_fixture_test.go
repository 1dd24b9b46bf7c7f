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
type fleetOf struct {
	web, api, own          *clusterv1.LoadBalancer
	webAt, apiAt, ownAt    *v1alpha1.Address
	webNodes, class_, shop watch.Object
}

func newFleet() fleetOf {
	f := fleetOf{webNodes: proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}}), class_: proxytest.Class(), shop: proxytest.Tenant("shop", 0, 0)}
	f.web, f.webAt = proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	f.api, f.apiAt = proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	f.own, f.ownAt = proxytest.LoadBalancer("ops", "own", "192.0.2.3")
	return f
}

func (f fleetOf) all() []watch.Object {
	return []watch.Object{f.web, f.webAt, f.webNodes, f.api, f.apiAt, f.own, f.ownAt, f.class_, f.shop, proxytest.Tenant("lab", 0, 0)}
}

// allSockets are the listeners that testObjects produce.
var ours = []string{"192.0.2.1:80/TCP", "192.0.2.2:80/TCP", "192.0.2.3:80/TCP"}

// breakWatches ends all watches, as when the API server stops.
func (w *world) lost() {
	for r := range watch.NumResources + 1 {
		w.proxy.inbox.Lost(r)
	}
}

// openProxyWatch opens the watch of the Proxy. Other watches open with their lists.
func (w *world) opened() {
	w.proxy.inbox.Opened(watch.SelfProxy)
	w.hub.mu.Lock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	w.hub.mu.Unlock()
	if px == nil {
		w.proxy.own.Set(nil, "")
		return
	}
	w.proxy.own.Set(px, px.ResourceVersion)
}

func (w *world) condition() metav1.Condition {
	st := w.status()
	if c := meta.FindStatusCondition(st.Conditions, v1alpha1.ConditionHubChanged); c != nil {
		return *c
	}
	return metav1.Condition{}
}

// expectFrozen checks that HubChanged is True with the given reason and that no versions are
// acknowledged.
func (w *world) isFrozen(reason string) {
	w.t.Helper()
	st, c := w.status(), w.condition()
	if c.Status != metav1.ConditionTrue || c.Reason != reason || len(st.AppliedResourceVersions) != 0 || st.Boot != w.proxy.Boot() {
		w.t.Fatalf("want reason %s and no applied versions, got status %+v", reason, st)
	}
}

func (w *world) isThawed(epoch int64) {
	w.t.Helper()
	st, c := w.status(), w.condition()
	if c.Status != metav1.ConditionFalse || len(st.AppliedResourceVersions) == 0 || st.Epoch != epoch || st.ThawedEpoch != epoch || len(st.Held) > 0 {
		w.t.Fatalf("want HubChanged=False, applied versions and epoch %d, got status %+v", epoch, st)
	}
}

// claims returns the address claims in a namespace's ProxyReport.
func (w *world) against(namespace string) (out []string) {
	r := w.report(namespace)
	if r == nil {
		return nil
	}
	for _, s := range r.Serves {
		out = append(out, s.Address+" "+s.LoadBalancer+" "+strings.Join(s.Ports, ","))
	}
	return out
}

func (w *world) wantAgainst(namespace string, want ...string) {
	w.t.Helper()
	if got := w.against(namespace); !slices.Equal(got, want) {
		w.t.Fatalf("claims in %s = %v, want %v", namespace, got, want)
	}
}

// startWithRestoredHub returns a proxy that serves f, and whose hub was restored to a backup
// without f.
func restored(t *testing.T, dir string, f fleetOf) *world {
	w := newWorld(t, dir)
	w.opened()
	w.list(f.class_, proxytest.Tenant("shop", 0, 0))
	settle(time.Second)
	old := w.hub.copy()
	w.set(proxytest.Tenant("lab", 0, 0))
	for _, o := range f.all() {
		w.set(o)
	}
	settle(time.Second)
	w.serves(ours...)
	w.lost()
	w.hub.restore(old)
	w.version = 50
	w.opened()
	settle(time.Second)
	return w
}

func (w *world) fence(f *v1alpha1.Fence) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	px.Spec.Fenced = f
	w.hub.put(px)
}

// waitFrozen waits until p reports HubChanged=True.
func (s *site) frozen(p *process) {
	s.t.Helper()
	s.until("the process reports HubChanged", func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		px := s.hub.proxies["edge-1"]
		return px != nil && px.Status.Boot == p.boot && meta.IsStatusConditionTrue(px.Status.Conditions, v1alpha1.ConditionHubChanged)
	})
}
