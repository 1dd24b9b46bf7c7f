package provider

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/diag"
	"k8s.io/apimachinery/pkg/types"
)

func TestResyncSlowsDownOnlyForHealthyObjects(t *testing.T) {
	r := &reconciler{Options: Options{Resync: time.Minute, ResyncPerObject: time.Minute}, records: map[types.UID]*record{"a": {}, "b": {}}}
	p := &scope{reconciler: r, rec: r.records["a"]}
	if got := p.requeueAfter(requeueResync, false); got != 2*time.Minute {
		t.Errorf("got %s for a healthy object, want 2m", got)
	}
	p.problem = &diag.Problem{}
	if got := p.requeueAfter(requeueResync, false); got != time.Minute {
		t.Errorf("got %s for an object with a problem, want 1m", got)
	}
}

func TestPartialTargetIsSetAgain(t *testing.T) {
	if !targetsDiffer([]Target{{Address: "a"}}, []TargetState{{Address: "a", Health: TargetAdding, Partial: true}}) {
		t.Error("targetsDiffer() = false, want true")
	}
}
