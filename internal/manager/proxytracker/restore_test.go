package proxytracker

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A proxy's Lease lists the resource versions that the proxy has applied. The manager must ignore a
// list from before a hub restore, even after the proxy has resynced.
func TestLeaseFromBeforeRestoreIsIgnored(t *testing.T) {
	f := newTracker(nil)
	px := proxyAt("", "5")
	px.Status.Sequence = 4
	f.SetProxy(px)
	l := leaseOf("b", `{"addresses":"900"}`, 1)
	l.Annotations[v1alpha1.AnnotationSequence] = "4"
	f.SetLease(l)
	if p := onlyProxy(t, f); p.Applied[proxystate.Addresses] != 900 || p.Frozen() || !f.OutOfSync().None() {
		t.Fatalf("%+v", p)
	}
	changed := px.DeepCopy()
	changed.Status.Sequence, changed.Status.AppliedResourceVersions, changed.Status.Epoch = 5, nil, 2
	changed.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonHubRestored}}
	f.SetProxy(changed)
	if p := onlyProxy(t, f); len(p.Applied) != 0 || !p.Frozen() || p.HubChanged != v1alpha1.ReasonHubRestored || p.Epoch != 2 {
		t.Errorf("got %+v, want a frozen proxy without applied versions", p)
	}
	if outOfSync := f.OutOfSync(); len(outOfSync.Frozen) != 1 || !strings.Contains(proxystate.FrozenMessage(outOfSync.Frozen), px.Name) {
		t.Errorf("%+v", outOfSync)
	}
	back := changed.DeepCopy()
	back.Status.Sequence, back.Status.AppliedResourceVersions, back.Status.Conditions[0].Status = 6, map[string]string{proxystate.Addresses: "7"}, metav1.ConditionFalse
	f.SetProxy(back)
	if p := onlyProxy(t, f); p.Applied[proxystate.Addresses] != 7 || p.Frozen() || !f.OutOfSync().None() {
		t.Errorf("got %+v, want a resynchronized proxy at version 7", p)
	}
}
