package proxytracker

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Resource versions in a Lease from before a hub restore are meaningless, even after the proxy has
// resynchronized.
func TestALeaseFromBeforeTheHubChangedIsNotBelieved(t *testing.T) {
	f := newFleet(nil)
	px := proxyAt("", "5")
	px.Status.Seq = 4
	f.SetProxy(px)
	l := leaseOf("b", `{"addresses":"900"}`, 1)
	l.Annotations[v1alpha1.AnnotationSeq] = "4"
	f.SetLease(l)
	if p := one(t, f); p.Through[ack.Addresses] != 900 || p.Frozen() || !f.Trouble().None() {
		t.Fatalf("%+v", p)
	}
	changed := px.DeepCopy()
	changed.Status.Seq, changed.Status.AppliedResourceVersions, changed.Status.Epoch = 5, nil, 2
	changed.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonHubRestored}}
	f.SetProxy(changed)
	if p := one(t, f); len(p.Through) != 0 || !p.Frozen() || p.HubChanged != v1alpha1.ReasonHubRestored || p.Epoch != 2 {
		t.Errorf("got %+v, want a frozen proxy without applied versions", p)
	}
	if trouble := f.Trouble(); len(trouble.Frozen) != 1 || !strings.Contains(ack.FrozenText(trouble.Frozen), px.Name) {
		t.Errorf("%+v", trouble)
	}
	back := changed.DeepCopy()
	back.Status.Seq, back.Status.AppliedResourceVersions[ack.Addresses], back.Status.Conditions[0].Status = 6, "7", metav1.ConditionFalse
	f.SetProxy(back)
	if p := one(t, f); p.Through[ack.Addresses] != 7 || p.Frozen() || !f.Trouble().None() {
		t.Errorf("got %+v, want a resynchronized proxy at version 7", p)
	}
}
