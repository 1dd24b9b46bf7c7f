package proxy

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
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

func TestControlPlaneIsProgrammedOnlyAfterItsAddressWasProbed(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	withPublication := func(status metav1.ConditionStatus, reason string) func(*evaluation) {
		return func(f *evaluation) {
			f.LoadBalancer.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionEndpointPublished, Status: status, Reason: reason}}
		}
	}
	for name, c := range map[string]struct {
		change            func(*evaluation)
		alreadyProgrammed bool
		withoutAnnouncer  bool
		unique            []netip.Addr
		want              bool
	}{
		"no report":                  {},
		"another address was probed": {unique: []netip.Addr{address.Next()}},
		"probed":                     {unique: []netip.Addr{address}, want: true},
		"Degraded reports a duplicate": {
			change: func(f *evaluation) {
				f.programmed.Degraded = []proxystate.Problem{{Reason: clusterv1.ReasonDuplicateAddress}}
			},
			want: true,
		},
		"the report of a duplicate vanishes before publication": {
			change:            withPublication(metav1.ConditionFalse, clusterv1.ReasonPending),
			alreadyProgrammed: true,
		},
		"a management cluster awaits the address": {
			change: func(f *evaluation) {
				f.LoadBalancer.Annotations = map[string]string{v1alpha1.AnnotationAwaitsPublication: "true"}
			},
			alreadyProgrammed: true,
		},
		"published":                {change: withPublication(metav1.ConditionTrue, clusterv1.ReasonPublished), want: true},
		"in use without a Cluster": {alreadyProgrammed: true, want: true},
		"BGP":                      {change: func(f *evaluation) { f.Class.Spec.Proxy.Announce = v1alpha1.AnnounceBGP }, want: true},
		"--announce=false":         {withoutAnnouncer: true, want: true},
		"announce: None":           {change: func(f *evaluation) { f.Class.Spec.Proxy.Announce = v1alpha1.AnnounceNone }, want: true},
		"a workload":               {change: func(f *evaluation) { f.LoadBalancer.Spec.Role = clusterv1.RoleWorkload }, want: true},
	} {
		f := &evaluation{pool: "edge", alreadyProgrammed: c.alreadyProgrammed}
		f.LoadBalancer = &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane}}
		f.Class = &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{}}}
		f.allocation.Entries = []ipam.Entry{{Address: address}}
		if c.change != nil {
			c.change(f)
		}

		s := backend.Status{Programmed: backend.Met(clusterv1.ReasonProgrammed, "")}
		proxy := &proxystate.Proxy{Live: true, Reported: true, Announces: !c.withoutAnnouncer, Unique: sets.New(c.unique...)}
		f.requireProbes(&s, []*proxystate.Proxy{proxy})
		if s.Programmed.OK != c.want {
			t.Errorf("%s: Programmed is %+v, want %t", name, s.Programmed, c.want)
		}
	}
}
