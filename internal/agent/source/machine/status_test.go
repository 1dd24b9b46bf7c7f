package machine

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// inHub returns the copy of l that the agent creates in the hub, marked as Programmed and Ready.
func inHub(l *clusterv1.LoadBalancer) *clusterv1.LoadBalancer {
	w := NewDesired(l, nil)
	hubCopy := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Generation: 9, Annotations: w.Annotations, Finalizers: []string{clusterv1.Finalizer}}, Spec: w.Spec}
	hubCopy.Status.Addresses = l.Status.Addresses
	for _, kind := range []string{clusterv1.ConditionProgrammed, clusterv1.ConditionReady} {
		meta.SetStatusCondition(&hubCopy.Status.Conditions, metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: kind, ObservedGeneration: 9})
	}
	return hubCopy
}

// A Cluster's endpoint is hard to change later, so the agent sets it only after the hub confirms
// that it serves the address.
func TestUnverifiedReason(t *testing.T) {
	l := api()
	l.Annotations = map[string]string{clusterv1.HubUIDAnnotation: "hub"}
	l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.7"}}
	for name, c := range map[string]struct {
		have func(*clusterv1.LoadBalancer) *clusterv1.LoadBalancer
		uid  string
		want string
	}{
		"served":          {nil, "hub", ""},
		"unknown hub UID": {nil, "", ""},
		"another hub":     {nil, "another", "hub was replaced"},
		"no hub copy":     {func(*clusterv1.LoadBalancer) *clusterv1.LoadBalancer { return nil }, "hub", "has not been synced"},
		"different spec": {func(h *clusterv1.LoadBalancer) *clusterv1.LoadBalancer {
			h.Spec.Ports = append(h.Spec.Ports, clusterv1.Port{Port: 80})
			return h
		}, "hub", "spec has not been synced to the hub"},
		"on another address": {func(h *clusterv1.LoadBalancer) *clusterv1.LoadBalancer {
			h.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.8"}}
			return h
		}, "hub", "or has different addresses"},
		"not programmed yet": {func(h *clusterv1.LoadBalancer) *clusterv1.LoadBalancer { h.Generation++; return h }, "hub", "or has different addresses"},
	} {
		hubCopy := inHub(l)
		if c.have != nil {
			hubCopy = c.have(hubCopy)
		}
		if got := UnverifiedReason(l, hubCopy, c.uid); got != c.want && (c.want == "" || !strings.Contains(got, c.want)) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// If the Cluster already has a different control plane endpoint, the LoadBalancer must not be
// Ready. Its copy in the hub is Ready, because the hub cannot see the Cluster.
func TestNotReadyWhileEndpointIsUnpublished(t *testing.T) {
	l := api()
	hubCopy := inHub(l)
	ready := func() metav1.Condition {
		l.Status = Status(l, hubCopy, true, "", nil)
		return *meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionReady)
	}
	if c := ready(); c.Status != metav1.ConditionTrue {
		t.Errorf("%+v", c)
	}
	meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{Type: clusterv1.ConditionEndpointPublished, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonEndpointConflict, Message: "Two."})
	first := ready()
	if first.Status != metav1.ConditionFalse || first.Reason != clusterv1.ReasonEndpointConflict || first.Message != "Two." || first.ObservedGeneration != l.Generation {
		t.Errorf("%+v", first)
	}
	if again := ready(); again != first {
		t.Errorf("Ready condition changed on the second call: %+v", again)
	}
	meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{Type: clusterv1.ConditionEndpointPublished, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonPublished})
	if c := ready(); c.Status != metav1.ConditionTrue {
		t.Errorf("%+v", c)
	}
}
