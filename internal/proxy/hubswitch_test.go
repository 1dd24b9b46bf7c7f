package proxy

import (
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// In these tests, writes reach a different hub while the watches stay connected to the original
// one.

// redirectWrites sends the proxy's writes to a different hub that has a Proxy with the same name.
// The proxy's watches stay connected to the original hub.
func (w *fixture) redirectWrites() {
	w.hub.replace("another")
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.version = 5000
	w.hub.proxies["edge-1"] = &v1alpha1.Proxy{
		ObjectMeta: metav1.ObjectMeta{Name: "edge-1", UID: "theirs", ResourceVersion: w.hub.next()},
		Spec:       v1alpha1.ProxySpec{Pool: "edge"},
		Status:     v1alpha1.ProxyStatus{InstanceID: "theirs", Sequence: 1000},
	}
}

func TestWriteConflictDetectsReplacedHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.redirectWrites()
		more, moreAt := proxytest.LoadBalancer("shop", "more", "192.0.2.4")
		w.set(more)
		w.set(moreAt)
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		w.breakWatches()
		w.openProxyWatch()
		w.version = 6000
		w.list()
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		w.expectListeners(append(allSockets[:3:3], "192.0.2.4:80/TCP")...)
	})
}

func TestReregistrationVerifiesHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(2 * time.Second)
		w.hub.mu.Lock()
		px := w.hub.proxies["edge-1"].DeepCopy()
		w.hub.mu.Unlock()
		w.redirectWrites()
		// A final watch event from the original hub clears the Proxy's status, which makes the proxy
		// register again.
		px.Status, px.ResourceVersion = v1alpha1.ProxyStatus{}, "2000"
		w.proxy.self.Set(px, px.ResourceVersion)
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		w.expectListeners(allSockets...)
	})
}

func TestRecordWriteRejectsDifferentHub(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.RecordWrite(0, "one", "px", 5)
	in.RecordWrite(0, "two", "other", 1)
	if m := in.Identity(); m.HubUID != "one" || m.ProxyUID != "px" || m.Sequence != 5 || in.Verified() {
		t.Errorf("identity = %+v, verified = %v; want the original hub, unverified", m, in.Verified())
	}
}
