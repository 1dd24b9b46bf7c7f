package node

import (
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// A restarted agent uses the same event name for an ongoing failure, so the event is not
// duplicated.
func TestHealthEventNameSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scheme := runtime.NewScheme()
		if err := v1alpha1.AddToScheme(scheme); err != nil {
			t.Fatal(err)
		}
		since := metav1.NewTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: nodetargets.GroupName("", 0)},
			Spec:   v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "n1"}}},
			Status: v1alpha1.TargetGroupStatus{Targets: []v1alpha1.TargetStatus{{Name: "n1", State: "unhealthy", Since: &since}}}}
		hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(g).Build()
		var names []string
		for range 2 {
			env, emitted := newEnv(hub)
			r := &healthReporter{Env: env}
			first, err := r.Reconcile(t.Context(), reconcile.Request{})
			if err != nil || first.RequeueAfter != syncer.ReportDelay || len(emitted) > 0 {
				t.Fatalf("first reconcile: got %+v, %v, %d events; want only a requeue", first, err, len(emitted))
			}
			time.Sleep(first.RequeueAfter)
			for range 2 {
				if _, err := r.Reconcile(t.Context(), reconcile.Request{}); err != nil {
					t.Fatal(err)
				}
			}
			if len(emitted) != 1 {
				t.Fatalf("%d events", len(emitted))
			}
			names = append(names, (<-emitted).Name)
		}
		if names[0] != names[1] {
			t.Errorf("got event names %q, want equal names", names)
		}
	})
}
