package provider

import (
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
)

func TestBudgetDelaysOnlyIdleObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reconciler{Options: Options{Poll: time.Second, Resync: time.Minute, Budget: &Budget{CallsPerSecond: 2}}}
		first := &record{}
		for _, tc := range []struct {
			name, target string
			rec          *record
			mode         requeueMode
			problem      *diagnostic.Problem
			want         time.Duration
		}{
			{name: "first", rec: first, mode: requeueResync, want: 60 * time.Second},
			{name: "first, after an event", rec: first, mode: requeueResync, want: 60 * time.Second},
			{name: "second", rec: &record{}, mode: requeueResync, want: 63 * time.Second},
			{name: "problem", rec: &record{}, mode: requeueResync, problem: &diagnostic.Problem{}, want: 60 * time.Second},
			{name: "long drain", rec: &record{idlePolls: 99}, mode: requeuePoll, target: contract.StateRemoving, want: 60 * time.Second},
			{name: "newly unhealthy", rec: &record{}, mode: requeuePoll, target: contract.StateUnhealthy, want: time.Second},
			{name: "long unhealthy", rec: &record{idlePolls: 99}, mode: requeuePoll, target: contract.StateUnhealthy, want: 66 * time.Second},
		} {
			p := &scope{reconciler: r, rec: tc.rec}
			p.problem, p.state, p.planned = tc.problem, &State{Calls: 6}, &targetPlan{targets: []clusterv1.TargetStatus{{State: tc.target}}}
			if got := p.requeueAfter(tc.mode, false); got != tc.want {
				t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
			}
		}
	})
}

func TestPartialTargetIsSetAgain(t *testing.T) {
	if !targetsDiffer([]Target{{Address: "a"}}, []TargetState{{Address: "a", Health: TargetAdding, Partial: true}}) {
		t.Error("targetsDiffer() = false, want true")
	}
}
