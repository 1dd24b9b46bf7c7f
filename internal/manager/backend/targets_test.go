package backend

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// fixedObserver gives the same observation for every target.
type fixedObserver targetstate.TargetObservation

func (f fixedObserver) State() ObserverState { return ObserverState{} }

func (f fixedObserver) Observe(
	context.Context, *v1alpha1.TargetGroup, func(*v1alpha1.Target) *TargetEntry,
) (func(int) targetstate.TargetObservation, error) {
	return func(int) targetstate.TargetObservation { return targetstate.TargetObservation(f) }, nil
}

func TestWaitReasonContinuesProviderSentence(t *testing.T) {
	observer := &withProxies{
		current: fixedObserver{WaitReason: "Waiting for open connections to close."},
		proxies: fixedObserver{PendingProxies: []proxystate.Waiting{{Proxy: "edge-1", Reason: "is unreachable"}}},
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
