package kube

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestPatchKeepsRecordOfUnknownFields(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	for name, patch := range map[string]func(context.Context, client.Client, client.Object, client.Object) error{
		"Patch":         Patch,
		"PatchWithLock": PatchWithLock,
	} {
		cached := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "prod"}}
		api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(cached).Build()
		want := skew.Unknown{Reader: skew.Manager, Required: "spec.future", InSpec: true}
		skew.SetUnknown(cached, want)

		next := cached.DeepCopy()
		next.Finalizers = []string{"example.com/test"}
		if err := patch(t.Context(), api, cached, next); err != nil {
			t.Fatal(err)
		}
		if got := skew.UnknownOf(next); got != want {
			t.Errorf("%s: got the record %+v, want %+v", name, got, want)
		}

		stored := &v1alpha1.Tenant{}
		if err := api.Get(t.Context(), client.ObjectKeyFromObject(cached), stored); err != nil || len(stored.Annotations) > 0 {
			t.Errorf("%s: stored the annotations %v with the error %v, want none", name, stored.Annotations, err)
		}
	}
}
