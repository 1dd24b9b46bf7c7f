package proxy

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOnlyAutomaticAddressesOfTenantObjectsCanMove(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	named := []string{address.String()}
	for _, c := range []struct {
		origin string
		spec   clusterv1.LoadBalancerSpec
		want   bool
	}{
		{origin: "Service/shop/web", want: true},
		{origin: "Gateway/shop/web", want: true},
		{origin: "Ingresses/edge", want: true},
		{origin: "LoadBalancer/clusters/api"},
		{origin: ""},
		{origin: "Service/shop/requested", spec: clusterv1.LoadBalancerSpec{Addresses: named}},
		{origin: "Service/shop/published", spec: clusterv1.LoadBalancerSpec{PublishedAddresses: named}},
	} {
		l := &clusterv1.LoadBalancer{Spec: c.spec}
		l.Annotations = map[string]string{v1alpha1.AnnotationOrigin: c.origin}
		if got := canMove(l, address); got != c.want {
			t.Errorf("origin %q: canMove = %t, want %t", c.origin, got, c.want)
		}
	}
}

func TestControlPlaneAddressCanMoveUntilItIsPublished(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane, ClusterName: "prod"}}
	l.OwnerReferences = []metav1.OwnerReference{{Kind: "Cluster", Name: "prod"}}
	if !canMove(l, address) {
		t.Error("the address of an unpublished endpoint cannot be replaced")
	}

	l.Spec.Endpoint = &clusterv1.Endpoint{Host: address.String(), Port: 6443}
	if canMove(l, address) {
		t.Error("the address of a published endpoint can be replaced")
	}
}
