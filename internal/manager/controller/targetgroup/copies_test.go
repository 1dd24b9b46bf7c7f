package targetgroup

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestDrainWaitsForCopies(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "nodes", UID: "original"}}
	g.Spec.Targets = []v1alpha1.Target{{Name: "a", UID: "a", State: v1alpha1.TargetDraining}}
	for state, want := range map[string]string{"": draining, draining: draining, drained: drained} {
		c := &v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "copy", Labels: map[string]string{v1alpha1.LabelCopiedFromUID: "original"}},
			Spec:       g.Spec, Status: v1alpha1.TargetGroupStatus{Targets: []v1alpha1.TargetStatus{{UID: "a", State: state}}},
		}
		r := &Reconciler{Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(c).Build()}
		pending, err := r.drainingInCopies(t.Context(), g)
		if got := targetStatus(statusInputs{group: g, drainingInCopies: pending}, 0).State; err != nil || got != want {
			t.Errorf("with the state %q in the copy: got %q and error %v, want %q", state, got, err, want)
		}
	}
}
