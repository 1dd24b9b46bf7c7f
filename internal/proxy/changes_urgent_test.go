package proxy

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// An empty TargetGroup changes no traffic, but a new Cluster's endpoint waits for its acknowledgement.
func TestEmptyTargetGroupIsUrgentOnlyInServedNamespace(t *testing.T) {
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"served": {Frontends: []*lb.Frontend{{}}}}}
	for namespace, want := range map[string]bool{"served": true, "other": false} {
		change := watch.Change{Resource: watch.TargetGroups, Key: watch.Key{Namespace: namespace}, Object: &v1alpha1.TargetGroup{}}
		var pending pendingChanges
		pending.add(change, time.Now())
		if got := pending.servedObjectChanged(config); got != want {
			t.Errorf("namespace %s: got %t, want %t", namespace, got, want)
		}
	}
}
