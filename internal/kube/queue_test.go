package kube

import (
	"context"
	"slices"
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestQueueServesNewObjectsBeforeStatusRefreshes(t *testing.T) {
	work := priorityqueue.New[reconcile.Request](t.Name())
	defer work.ShutDown()
	var queue Queue
	if err := queue.Start(t.Context(), work); err != nil {
		t.Fatal(err)
	}
	ofClass := func(context.Context, client.Object) []reconcile.Request {
		return []reconcile.Request{request("t", "of-class")}
	}

	queue.AddLowPriority("t", "degraded")
	queue.AddLowPriority("t", "edited")
	queue.WithLowPriority(ofClass)(t.Context(), nil)
	queue.Add("t", "new")
	queue.Add("t", "edited")

	var got []string
	for range work.Len() {
		next, _ := work.Get()
		got = append(got, next.Name)
	}
	if want := []string{"new", "edited", "degraded", "of-class"}; !slices.Equal(got, want) {
		t.Errorf("got the order %q, want %q", got, want)
	}
}
