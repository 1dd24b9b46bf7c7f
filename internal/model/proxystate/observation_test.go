package proxystate

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestUnknownFitnessFollowsReadyCondition(t *testing.T) {
	for _, c := range []struct {
		reported, want v1alpha1.ProxyFitness
		ready          metav1.ConditionStatus
	}{
		{reported: "", ready: metav1.ConditionFalse, want: v1alpha1.ProxyFailing},
		{reported: "OfNewerVersion", ready: metav1.ConditionFalse, want: v1alpha1.ProxyFailing},
		{reported: "", ready: metav1.ConditionTrue, want: ""},
		{reported: v1alpha1.ProxyFit, ready: metav1.ConditionFalse, want: v1alpha1.ProxyFit},
	} {
		p := &v1alpha1.Proxy{Status: v1alpha1.ProxyStatus{
			Phase:      v1alpha1.ProxyServing,
			Fitness:    c.reported,
			Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: c.ready}},
		}}
		if got := NewProxy(p, Observation{}).Fitness; got != c.want {
			t.Errorf("fitness %q with Ready=%s: got %q, want %q", c.reported, c.ready, got, c.want)
		}
	}
}
