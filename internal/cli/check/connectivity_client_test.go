package check

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
)

func TestClientPodFailsTheCheckOnlyAfterARequest(t *testing.T) {
	ended := func(reason, message string) corev1.PodStatus {
		state := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: reason, Message: message}}
		return corev1.PodStatus{Phase: corev1.PodFailed, ContainerStatuses: []corev1.ContainerStatus{{State: state}}}
	}
	for name, c := range map[string]struct {
		status   corev1.PodStatus
		failure  string
		untested bool
	}{
		"answered":    {status: corev1.PodStatus{Phase: corev1.PodSucceeded}},
		"unanswered":  {status: ended("Error", "timeout"), failure: "timeout"},
		"old image":   {status: ended("Error", ""), untested: true},
		"not started": {status: ended("StartError", "no such file"), untested: true},
		"full node":   {status: corev1.PodStatus{Phase: corev1.PodFailed, Reason: "OutOfpods"}, untested: true},
	} {
		if failure, err := requestFailure(&c.status); failure != c.failure || (err != nil) != c.untested {
			t.Errorf("%s: got %q and %v, want %q and untested=%t", name, failure, err, c.failure, c.untested)
		}
	}
}

func TestConnectivityWaitsLongerForHostname(t *testing.T) {
	for host, want := range map[string]time.Duration{"2001:db8::7": requestTimeout, "lb.example.com": hostnameTimeout} {
		if got := responseTimeout(host); got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
}

func TestConnectivityRecognizesPublicAddresses(t *testing.T) {
	l := &clusterv1.LoadBalancer{}
	l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Pool: "used"}}
	external := v1alpha1.AddressPoolSpec{ExternalLoadBalancer: &v1alpha1.ExternalLoadBalancer{}}
	for name, c := range map[string]struct {
		pool string
		spec v1alpha1.AddressPoolSpec
		want bool
	}{
		"announced":    {"used", v1alpha1.AddressPoolSpec{}, false},
		"NAT":          {"used", v1alpha1.AddressPoolSpec{NAT: []v1alpha1.NATMapping{{}}}, true},
		"external":     {"used", external, true},
		"another pool": {"other", external, false},
	} {
		pool := &v1alpha1.AddressPool{Spec: c.spec}
		pool.Name = c.pool
		if got := hasPublicAddressFrom(l, pool); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
