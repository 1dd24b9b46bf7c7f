package ingress_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestNamedHostNeedsOptIn(t *testing.T) {
	run(t, func(f *fixture) {
		ing := f.createNamingIngress()
		f.start()
		f.wantWarning(ing, feedback.ReasonIngressRejected, "add shop to the Tenant's spec.externalHostNamespaces")
		if got := f.countTargets(); got != 0 {
			f.Errorf("got %d targets, want none", got)
		}

		for _, step := range []struct {
			listed string
			want   int
		}{{namespace, 3}, {"bank", 0}, {"*", 3}} {
			f.setTenant(v1alpha1.TenantSpec{ExternalHostNamespaces: []string{step.listed}})
			f.advance(time.Minute)
			if got := f.countTargets(); got != step.want {
				f.Errorf("with %s: got %d targets, want %d", step.listed, got, step.want)
			}
		}
	})
}

// clusterWithNetworks returns objects that show a cluster's networks in different ways.
func clusterWithNetworks() []client.Object {
	db := newService("db", 5432)
	db.Spec.ClusterIPs = []string{"172.20.0.9"}
	return []client.Object{
		db,
		&v1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: "worker"},
			Spec:       v1.NodeSpec{PodCIDRs: []string{"10.244.0.0/24", "fd00:244::/64"}},
		},
		&networkingv1.ServiceCIDR{
			ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
			Spec:       networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.96.0.0/12"}},
		},
		&v1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "bank", Name: "outside-pod-cidrs"},
			Status:     v1.PodStatus{PodIPs: []v1.PodIP{{IP: "192.168.7.70"}}},
		},
		&v1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-proxy"},
			Spec:       v1.PodSpec{HostNetwork: true},
			Status:     v1.PodStatus{PodIPs: []v1.PodIP{{IP: "198.51.100.2"}}},
		},
	}
}

func TestNamedHostCannotReachClusterNetworks(t *testing.T) {
	for host, refusal := range map[string]string{
		"10.244.0.1":         "Pod network",
		"::ffff:10.244.0.1":  "Pod network",
		"fd00:244::1":        "Pod network",
		"bridge.example.com": "Pod network",
		"192.168.7.64":       "Pod network",
		"10.100.3.4":         "Service network",
		"172.20.0.10":        "Service network",
		"198.51.100.7":       "",
	} {
		t.Run(host, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.pods = f.tenant
				f.settings.tenant.ExternalHostNamespaces = []string{namespace}
				f.dns = map[string][]netip.Addr{"bridge.example.com": {netip.MustParseAddr("10.244.0.1")}}
				external := newService("web", 80)
				external.Spec.Type = v1.ServiceTypeExternalName
				external.Spec.ExternalName = host
				ing := newIngress("cart", "/")
				f.create(clusterWithNetworks()...)
				f.create(external, ing)
				f.start()

				want := 1
				if refusal != "" {
					want = 0
					f.wantWarning(ing, feedback.ReasonInvalidBackend, refusal)
				}
				if got := f.countTargets(); got != want {
					f.Errorf("got %d targets, want %d", got, want)
				}
			})
		})
	}
}

func TestDualStackHostUsesFamilyOfNodes(t *testing.T) {
	const ipv4, ipv6 = "198.51.100.7", "2001:db8::7"
	for nodeAddress, want := range map[string]string{"10.0.0.1": ipv4, "fd00::1": ipv6} {
		run(t, func(f *fixture) {
			f.pods = f.tenant
			f.settings.tenant.ExternalHostNamespaces = []string{namespace}
			f.dns = map[string][]netip.Addr{"web.example.com": {netip.MustParseAddr(ipv4), netip.MustParseAddr(ipv6)}}
			node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker"}}
			node.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: nodeAddress}}
			external := newService("web", 80)
			external.Spec.Type = v1.ServiceTypeExternalName
			external.Spec.ExternalName = "web.example.com"
			f.create(node, external, newIngress("cart", "/"))
			f.start()

			var got []string
			for _, group := range syncertest.All[*v1alpha1.TargetGroup](f.hub) {
				for _, target := range group.Spec.Targets {
					got = append(got, target.Addresses...)
				}
			}
			if !slices.Equal(got, []string{want}) {
				f.Errorf("with a Node at %s: got the targets %v, want %s", nodeAddress, got, want)
			}
		})
	}
}

func TestNamedHostOptInAllowsNoForgedEndpoints(t *testing.T) {
	run(t, func(f *fixture) {
		f.pods = f.tenant
		f.settings.tenant.ExternalHostNamespaces = []string{namespace}
		// The source for Services provides this index.
		f.must(f.tenant.AddIndex(&v1.Pod{}, "address", func(client.Object) []string { return nil }))
		forged := newEndpoints()
		forged.Endpoints[0].Addresses = []string{"10.244.0.1"}
		ing := newIngress("cart", "/")
		ing.Annotations[v1alpha1.AnnotationTargetType] = "Pod"
		f.create(newService("web", 80), forged, ing)
		f.start()

		f.wantWarning(ing, feedback.ReasonEndpointNotAllowed, "10.244.0.1")
		if got := f.countTargets(); got != 0 {
			f.Errorf("got %d targets, want none", got)
		}
	})
}
