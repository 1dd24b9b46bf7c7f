package service

import (
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestTargetHealthComesFromOwnedEndpointSlices(t *testing.T) {
	yes, no := true, false
	slice := func(owner string, ready *bool) discoveryv1.EndpointSlice {
		return discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Name: "s", Labels: map[string]string{v1alpha1.LabelLoadBalancerName: owner}},
			Endpoints:  []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.1"}, Conditions: discoveryv1.EndpointConditions{Ready: ready}}},
		}
	}
	for name, c := range map[string]struct {
		slices  []discoveryv1.EndpointSlice
		ready   *bool
		healthy int
		why     string
	}{
		"ready":              {slices: []discoveryv1.EndpointSlice{slice("api", &yes)}, healthy: 1},
		"listed nowhere":     {why: "no EndpointSlice lists the target"},
		"unrelated slice":    {slices: []discoveryv1.EndpointSlice{slice("", &yes)}, why: "no EndpointSlice lists the target"},
		"Machine not ready":  {slices: []discoveryv1.EndpointSlice{slice("api", &no)}, ready: &no, why: "see the conditions"},
		"endpoint not ready": {slices: []discoveryv1.EndpointSlice{slice("api", &no)}, why: "EndpointSlice s"},
		"fail open":          {slices: []discoveryv1.EndpointSlice{slice("api", &yes)}, ready: &no, healthy: 1},
	} {
		e := &targetObserver{loadBalancer: types.NamespacedName{Namespace: "ns", Name: "api"}, service: "api", slices: c.slices}
		s := e.observeServing(&v1alpha1.TargetGroup{}, &v1alpha1.Target{Addresses: []string{"10.0.0.1"}, Ready: c.ready})
		if s.Healthy != c.healthy || s.Live != 1 || s.Unhealthy != 1-c.healthy || !strings.Contains(s.UnhealthyReason, c.why) {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

func TestEffectiveDrainTimeout(t *testing.T) {
	d := func(d time.Duration) *metav1.Duration { return &metav1.Duration{Duration: d} }
	for _, c := range []struct {
		own, class, maxWait *metav1.Duration
		want                time.Duration
	}{
		{want: 5 * time.Minute},
		{class: d(time.Minute), want: time.Minute},
		{own: d(time.Second), class: d(time.Minute), want: time.Second},
		{own: d(0), want: machines.DefaultMaxWait},
		{class: d(0), maxWait: d(time.Hour), want: time.Hour},
	} {
		l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod", DrainTimeout: c.own, MachineHooks: &clusterv1.MachineHooks{MaxWait: c.maxWait}}}
		class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Defaults: &v1alpha1.ClassDefaults{DrainTimeout: c.class}}}
		if got := effectiveDrainTimeout(l, class); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
