package inspect

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestProxyStateTellsStartingProxiesApart(t *testing.T) {
	const fullDisk = "CheckpointWriteFailed"
	for reason, wantText := range map[string]string{"Decommissioning": "decommissioning", "Starting": "starting", fullDisk: fullDisk} {
		now := time.Now()
		renewed := metav1.NewMicroTime(now)
		p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1"}, Status: v1alpha1.ProxyStatus{
			InstanceID: "b", Phase: v1alpha1.ProxyStarting,
			Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason}},
		}}
		o := &Objects{Now: now, Proxies: []*v1alpha1.Proxy{p}, Leases: []*coordinationv1.Lease{{
			ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}, Spec: coordinationv1.LeaseSpec{RenewTime: &renewed},
		}}}
		if state, text, _ := ProxyState(o, ProxyView(o, p)); (state == output.Broken) != (reason == fullDisk) || !strings.HasPrefix(text, wantText) {
			t.Errorf("%s: %v, %s", reason, state, text)
		}
	}
}

// A proxy that detected a hub restore still serves traffic, so the CLI shows only a warning for it.
func TestProxyStateFrozen(t *testing.T) {
	for value, wantText := range map[metav1.ConditionStatus]string{metav1.ConditionTrue: "serving its last configuration until the hub has recovered: HubRestored: restored from backup", metav1.ConditionFalse: "live"} {
		now := time.Now()
		renewed := metav1.NewMicroTime(now)
		p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1"}, Status: v1alpha1.ProxyStatus{
			InstanceID: "b", Phase: v1alpha1.ProxyServing, Epoch: 3,
			Conditions: []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: value, Reason: v1alpha1.ReasonHubRestored, Message: "restored from backup"}},
		}}
		o := &Objects{Now: now, Proxies: []*v1alpha1.Proxy{p}, Leases: []*coordinationv1.Lease{{
			ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}, Spec: coordinationv1.LeaseSpec{RenewTime: &renewed},
		}}}
		if state, text, _ := ProxyState(o, ProxyView(o, p)); (state == output.Warning) != (value == metav1.ConditionTrue) || !strings.HasPrefix(text, wantText) {
			t.Errorf("%s: %v, %s", value, state, text)
		}
	}
}

func TestReleaseCountsLeaseOnlyWithMatchingSequence(t *testing.T) {
	for sequence, wantBlocked := range map[string]bool{"1": true, "2": false, "3": true, "invalid": true} {
		p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1"}, Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing, Sequence: 2}}
		o := &Objects{Leases: []*coordinationv1.Lease{{ObjectMeta: metav1.ObjectMeta{
			Namespace: v1alpha1.SystemNamespace, Name: p.Name,
			Annotations: map[string]string{v1alpha1.AnnotationInstanceID: "b", v1alpha1.AnnotationSequence: sequence, v1alpha1.AnnotationAppliedResourceVersions: `{"addresses":"7"}`},
		}}}}
		a := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{ResourceVersion: "7"}}
		if got := ReleaseBlockers(o, a, ProxyView(o, p)); (len(got) > 0) != wantBlocked {
			t.Errorf("sequence %s: blockers = %v, want blocked = %t", sequence, got, wantBlocked)
		}
	}
}
