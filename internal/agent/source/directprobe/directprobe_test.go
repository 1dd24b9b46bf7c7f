package directprobe

import (
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestServiceExistsOnlyWhileNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		scheme, err := kubeclient.Scheme()
		must(err)
		api := fake.NewClientBuilder().WithScheme(scheme).Build()
		r := NewSource(&syncer.Env{Tenant: api, TenantLive: api, Hub: api, Namespace: "t", Metrics: syncer.NewMetrics("t")})
		expect := func(when string, want bool) {
			t.Helper()
			_, err := r.Reconcile(t.Context(), reconcile.Request{})
			must(err)
			s, err := syncer.Get[*v1.Service](t.Context(), api, key())
			must(err)
			if got := s != nil; got != want {
				t.Errorf("%s: got Service %t, want %t", when, got, want)
			}
		}
		expect("before any use", false)
		must(r.Ensure(t.Context()))
		expect("before the LoadBalancer is written", true)

		l := &clusterv1.LoadBalancer{
			ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: "web", Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/default/web"}},
			Spec:       clusterv1.LoadBalancerSpec{Forwarding: clusterv1.ForwardingDirect, Selector: &metav1.LabelSelector{}},
		}
		must(api.Create(t.Context(), l))
		time.Sleep(2 * linger)
		expect("in use", true)

		time.Sleep(2 * linger)
		must(api.Delete(t.Context(), l))
		expect("just after the last use", true)
		time.Sleep(linger)
		expect("long after the last use", false)
	})
}

func TestEachNodeIsItsOwnEndpoint(t *testing.T) {
	node := func(name string, addresses ...string) v1.Node {
		n := v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
		for _, a := range addresses {
			n.Status.Addresses = append(n.Status.Addresses, v1.NodeAddress{Type: v1.NodeInternalIP, Address: a})
		}
		return n
	}
	s := newService()
	s.Spec.IPFamilies = []v1.IPFamily{v1.IPv4Protocol, v1.IPv6Protocol}

	got := ""
	for _, slice := range slicesOf(s, []v1.Node{node("b", "10.0.0.2", "fd00::2"), node("a", "10.0.0.1"), node("loopback", "127.0.0.2")}, 10256) {
		for _, e := range slice.Endpoints {
			got += string(slice.AddressType) + " " + *e.NodeName + " " + e.Addresses[0] + "; "
		}
	}
	if want := "IPv4 a 10.0.0.1; IPv4 b 10.0.0.2; IPv6 b fd00::2; "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
