package class

import (
	"context"
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// A search of a class's users costs time for each of them, so it must not run for every change.
func TestClassIsSearchedOnlyWhenItsKnownUserLeaves(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clusterv1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	meta := metav1.ObjectMeta{Namespace: "shop", Name: "web"}
	balancer := &clusterv1.LoadBalancer{ObjectMeta: meta}
	balancer.Spec.ClassName = "edge"
	route := &v1alpha1.Route{ObjectMeta: meta}
	route.Spec.ClassName = "edge"

	var hasSearched bool
	recordSearch := func(ctx context.Context, c client.WithWatch, list client.ObjectList, options ...client.ListOption) error {
		hasSearched = true
		return c.List(ctx, list, options...)
	}
	keys := func(o client.Object) []string { return []string{classNameOf(o)} }
	hub := fake.NewClientBuilder().
		WithScheme(scheme).
		WithObjects(balancer, route).
		WithIndex(balancer, byClass, keys).
		WithIndex(route, byClass, keys).
		WithInterceptorFuncs(interceptor.Funcs{List: recordSearch}).
		Build()
	r := &Reconciler{Client: hub}

	noChange := func() error { return nil }
	changeClass := func() error {
		balancer.Spec.ClassName = "internal"
		return hub.Update(t.Context(), balancer)
	}
	deleteRoute := func() error { return hub.Delete(t.Context(), route) }
	for _, step := range []struct {
		name                  string
		change                func() error
		wantInUse, wantSearch bool
	}{
		{name: "first check", change: noChange, wantInUse: true, wantSearch: true},
		{name: "the LoadBalancer remains", change: noChange, wantInUse: true},
		{name: "the LoadBalancer changes its class", change: changeClass, wantInUse: true, wantSearch: true},
		{name: "the Route remains", change: noChange, wantInUse: true},
		{name: "the Route is deleted", change: deleteRoute, wantSearch: true},
	} {
		if err := step.change(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}

		hasSearched = false
		inUse, err := r.isInUse(t.Context(), "edge")
		if err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if inUse != step.wantInUse || hasSearched != step.wantSearch {
			t.Errorf("%s: in use = %t and searched = %t, want %t and %t", step.name, inUse, hasSearched, step.wantInUse, step.wantSearch)
		}
	}
}
