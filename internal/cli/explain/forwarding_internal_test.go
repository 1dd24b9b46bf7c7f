package explain

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestForwardingModeIsTheOneInEffect(t *testing.T) {
	l := &clusterv1.LoadBalancer{}
	expect := func(want string) {
		t.Helper()
		if got := forwardingMode(l); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("")

	l.Spec.Forwarding = clusterv1.ForwardingDirect
	expect("direct forwarding")
	l.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionDirectForwarding, Status: metav1.ConditionFalse}}
	expect("NAT instead of direct forwarding")

	l = &clusterv1.LoadBalancer{}
	l.Annotations = map[string]string{v1alpha1.AnnotationForwardingFallback: "a Node is on another subnet"}
	expect("NAT instead of direct forwarding")
}
