package proxy

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func TestPendingChangesKeepLatestChangeAndOldestTime(t *testing.T) {
	key := watch.Key{Namespace: "shop", Name: "nodes"}
	first := time.Now()
	var pending pendingChanges

	pending.add(watch.Change{Resource: watch.TargetGroups, Key: key, Object: &v1alpha1.TargetGroup{}}, first)
	pending.setVersions(watch.Versions{"1"}, true)
	pending.add(watch.Change{Resource: watch.TargetGroups, Key: key}, first.Add(time.Second))
	pending.setVersions(watch.Versions{"2"}, false)

	update := report.Update{State: &report.State{}}
	pending.describe(&update)
	if len(update.Changes) != 1 || update.Changes[0].Object != nil || !update.Urgent {
		t.Errorf("got %+v, want an urgent update with only the deletion", update)
	}
	if !pending.since.Equal(first) {
		t.Errorf("got since %s, want %s", pending.since, first)
	}

	pending.reset()
	pending.describe(&update)
	if len(update.Changes) > 0 || update.Urgent || update.State.Versions[0] != "2" {
		t.Errorf("got %+v after reset, want only the versions", update)
	}
}
