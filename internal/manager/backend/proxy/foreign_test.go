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
	for name, c := range map[string]struct {
		change func(*clusterv1.LoadBalancer)
		want   bool
	}{
		"unpublished": {func(*clusterv1.LoadBalancer) {}, true},
		"published": {func(l *clusterv1.LoadBalancer) {
			l.Spec.Endpoint = &clusterv1.Endpoint{Host: address.String(), Port: 6443}
		}, false},
		"requested": {func(l *clusterv1.LoadBalancer) { l.Spec.Addresses = []string{address.String()} }, false},
		"not the Cluster's endpoint": {func(l *clusterv1.LoadBalancer) {
			l.Status.Conditions = []metav1.Condition{
				{Type: clusterv1.ConditionEndpointPublished, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonNotPrimary},
			}
		}, false},
		"copied from a management cluster": {func(l *clusterv1.LoadBalancer) {
			l.Spec = clusterv1.LoadBalancerSpec{}
			l.Annotations = map[string]string{v1alpha1.AnnotationAwaitsPublication: "true"}
		}, true},
	} {
		l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane, ClusterName: "prod"}}
		c.change(l)
		if got := canMove(l, address); got != c.want {
			t.Errorf("%s: the address can move: %t, want %t", name, got, c.want)
		}
	}
}
