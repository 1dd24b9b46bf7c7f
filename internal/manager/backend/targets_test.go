package backend

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/lifecycle"
)

// fixedObserver gives the same observation for every target.
type fixedObserver lifecycle.TargetObservation

func (f fixedObserver) State() ObserverState { return ObserverState{} }

func (f fixedObserver) Observe(
	context.Context, *v1alpha1.TargetGroup, func(*v1alpha1.Target) *TargetEntry,
) (func(int) lifecycle.TargetObservation, error) {
	return func(int) lifecycle.TargetObservation { return lifecycle.TargetObservation(f) }, nil
}

func TestWaitReasonContinuesProviderSentence(t *testing.T) {
	observer := &withProxies{
		current: fixedObserver{WaitReason: "Waiting for open connections to close."},
		proxies: fixedObserver{PendingProxies: []ack.Waiting{{Proxy: "edge-1", Reason: "is unreachable"}}},
	}
	group := &v1alpha1.TargetGroup{}
	group.Spec.Targets = []v1alpha1.Target{{Name: "first", State: v1alpha1.TargetDraining}}

	observe, err := observer.Observe(t.Context(), group, nil)
	if err != nil {
		t.Fatal(err)
	}

	const want = "Waiting for open connections to close; also waiting for proxies: edge-1 is unreachable"
	if got := observe(0).WaitReason; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
