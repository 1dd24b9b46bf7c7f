package proxy

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLostObjectsAreRetainedWhileAllocated(t *testing.T) {
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	tg := proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}})
	other, _ := proxytest.LoadBalancer("lab", "web", "192.0.2.1")
	ends := map[string]func(w *fixture){
		"releasing": func(w *fixture) { w.set(proxytest.WithPhase(a, v1alpha1.AddressReleasing)) },
		"gone":      func(w *fixture) { w.delete(a) },
		"different holder": func(w *fixture) {
			b := proxytest.WithPhase(a, a.Spec.Phase)
			b.Spec.Holders[0].Namespace = other.Namespace
			w.set(b)
		},
		"different proxy pool": func(w *fixture) { b := proxytest.WithPhase(a, a.Spec.Phase); b.Spec.ProxyPool = "core"; w.set(b) },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, "")
				defer w.stop()
				w.list(l, a, proxytest.Class(), tg)
				advance(time.Second)
				w.delete(l)
				w.delete(tg)
				w.delete(proxytest.Class())
				advance(time.Minute)
				w.expectListeners("192.0.2.1:80/TCP")
				w.expectTargets("10.0.0.1")
				end(w)
				advance(time.Second)
				w.expectListeners()
				w.set(proxytest.WithPhase(a, v1alpha1.AddressAllocated))
				advance(time.Second)
				w.expectListeners()
			})
		})
	}
}

func TestRecreatedObjectReplacesRetainedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w := newFixture(t, "")
		defer w.stop()
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		w.delete(l)
		advance(time.Second)
		l2 := l.DeepCopy()
		l2.UID, l2.Spec.Ports = "recreated", nil
		w.set(l2)
		advance(time.Second)
		w.expectListeners()
	})
}

func TestGracefullyDeletedObjectIsNotRetained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		dir := t.TempDir()
		w := newFixture(t, dir)
		defer w.stop()
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		l = l.DeepCopy()
		l.DeletionTimestamp = &metav1.Time{Time: time.Now()}
		l.Generation++
		w.set(l)
		advance(time.Second)
		w.expectListeners()
		w.delete(l)
		advance(time.Second)
		w.expectListeners()
		advance(time.Second)
		if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || len(g.Objects[watch.LoadBalancers]) > 0 {
			t.Errorf("checkpoint has %d LoadBalancers (error %v), want 0", len(g.Objects[watch.LoadBalancers]), err)
		}
	})
}

func TestMovedLoadBalancerKeepsServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}})
		w := newFixture(t, "")
		defer w.stop()
		w.list(l, a, proxytest.Class(), tg)
		advance(time.Second)
		for _, o := range []watch.Object{tg, l} {
			o = o.DeepCopyObject().(watch.Object)
			o.SetAnnotations(map[string]string{clusterv1.MoveAnnotation: ""})
			w.set(o)
			advance(time.Second)
			o.SetDeletionTimestamp(&metav1.Time{Time: time.Now()})
			o.SetGeneration(2)
			w.set(o)
			advance(time.Second)
			if o.GetName() == "web" {
				w.set(proxytest.WithPhase(a, v1alpha1.AddressMoved))
			}
			w.delete(o)
			advance(time.Second)
			w.expectListeners("192.0.2.1:80/TCP")
			w.expectTargets("10.0.0.1")
		}
		w.delete(a)
		advance(time.Second)
		w.expectListeners()
	})
}

func TestRetainedObjectsSurviveRestart(t *testing.T) {
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		w.delete(l)
		advance(time.Second)
		w.stop()
		w.restart(dir)
		defer func() { w.stop() }()
		w.list(a, proxytest.Class())
		advance(time.Minute)
		w.expectListeners("192.0.2.1:80/TCP")
		w.set(proxytest.WithPhase(a, v1alpha1.AddressReleasing))
		advance(time.Second)
		w.expectListeners()
	})
}

// If several Tenants claim a namespace, the proxy normally uses the oldest. It also keeps using a
// deleted Tenant while the namespace has addresses. Even so, a new Tenant must replace the deleted
// one.
func TestNewTenantReplacesRetainedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}}, v1alpha1.Target{Name: "n2", UID: "n2", Addresses: []string{"172.16.0.1"}})
		first, second := proxytest.Tenant("shop", 0, 0), proxytest.Tenant("shop-2", 0, 0)
		first.CreationTimestamp = metav1.Time{Time: time.Now()}
		second.CreationTimestamp = metav1.Time{Time: time.Now().Add(time.Hour)}
		second.Spec.Namespace, second.Spec.TargetCIDRs = "shop", []string{"172.16.0.0/12"}
		w := newFixture(t, "")
		defer w.stop()
		w.list(l, a, proxytest.Class(), tg, first)
		advance(time.Second)
		w.delete(first)
		advance(time.Second)
		w.expectTargets("10.0.0.1")
		w.set(second)
		advance(time.Second)
		w.expectTargets("172.16.0.1")

		// If both Tenants are deleted at the same time, the proxy keeps using the older one.
		w.set(first)
		advance(time.Second)
		w.expectTargets("10.0.0.1")
		w.list(l, a, proxytest.Class(), tg)
		advance(time.Second)
		w.expectTargets("10.0.0.1")
	})
}

func TestRejectedTenantHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"172.16.0.1"}})
		tenant := proxytest.Tenant("shop", 0, 0)
		if err := json.Unmarshal([]byte(`{"namespaceState": "Unclaimed"}`), &tenant.Status); err != nil {
			t.Fatal(err)
		}
		w := newFixture(t, "")
		defer w.stop()
		w.list(l, a, proxytest.Class(), tg, tenant)
		advance(time.Second)
		w.expectTargets("172.16.0.1")
		w.delete(tenant)
		advance(time.Second)
		w.expectTargets("172.16.0.1")
	})
}

func TestRecreatedTenantKeepsServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", v1alpha1.Target{Name: "n1", UID: "n1", Addresses: []string{"10.0.0.1"}})
		tg.Status.Tenant = "shop"
		w := newFixture(t, "")
		defer w.stop()
		w.list(l, a, proxytest.Class(), tg, proxytest.Tenant("shop", 0, 0))
		advance(time.Second)
		recreated := proxytest.Tenant("shop", 0, 0)
		recreated.UID, recreated.Status.NamespaceState = "recreated", v1alpha1.NamespaceUnclaimed
		w.set(recreated)
		advance(time.Second)
		w.expectTargets("10.0.0.1")
	})
}
