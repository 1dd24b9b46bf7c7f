package kube_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/kube"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestRequeueOnConflict(t *testing.T) {
	failure, later := errors.New("unreachable"), reconcile.Result{RequeueAfter: time.Hour}
	for _, c := range []struct {
		name   string
		result reconcile.Result
		err    error
		wants  error
		soon   bool
	}{
		{"success", reconcile.Result{}, nil, nil, false},
		{"success with requeue", later, nil, nil, false},
		{"failed", reconcile.Result{}, failure, failure, false},
		{"error with requeue", later, failure, failure, false},
		{"conflict", later, apierrors.NewConflict(schema.GroupResource{}, "x", failure), nil, true},
	} {
		p := kube.RequeueOnConflict{Reconciler: reconcile.Func(func(context.Context, reconcile.Request) (reconcile.Result, error) { return c.result, c.err })}
		got, err := p.Reconcile(t.Context(), reconcile.Request{})
		if !errors.Is(err, c.wants) || err != nil && got != (reconcile.Result{}) {
			t.Errorf("%s: unexpected result %+v, %v", c.name, got, err)
		}
		switch {
		case c.soon && (got.RequeueAfter <= 0 || got.RequeueAfter > time.Second):
			t.Errorf("%s: RequeueAfter = %s, want a delay of up to 1s", c.name, got.RequeueAfter)
		case !c.soon && err == nil && got != c.result:
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}
