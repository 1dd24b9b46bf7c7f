package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

var key = types.NamespacedName{Namespace: "default", Name: "web"}

func TestRetryBackoffPerKey(t *testing.T) {
	fails := errors.New("unreachable")
	r := newRetryingReconciler(reconcile.Func(func(context.Context, reconcile.Request) (reconcile.Result, error) {
		return reconcile.Result{}, fails
	}), "test", slog.New(slog.DiscardHandler))
	req := reconcile.Request{NamespacedName: key}
	last := time.Duration(0)
	for i := range 20 {
		result, err := r.Reconcile(t.Context(), req)
		if err != nil || result.RequeueAfter < last || result.RequeueAfter > maxRetryDelay {
			t.Fatalf("try %d: %+v, %v", i, result, err)
		}
		last = result.RequeueAfter
	}
	if last != maxFastRetryDelay {
		t.Errorf("final delay with one failing key = %s, want maxFastRetryDelay", last)
	}
	for i := range 5 * retryRate {
		many := reconcile.Request{NamespacedName: types.NamespacedName{Name: fmt.Sprint(i)}}
		if _, err := r.Reconcile(t.Context(), many); err != nil {
			t.Fatal(err)
		}
	}
	if result, _ := r.Reconcile(t.Context(), req); result.RequeueAfter != maxRetryDelay {
		t.Errorf("final delay with many failing keys = %s, want maxRetryDelay", result.RequeueAfter)
	}
	if result, _ := r.Reconcile(t.Context(), reconcile.Request{}); result.RequeueAfter != initialRetryDelay {
		t.Errorf("delay for a new key = %s, want initialRetryDelay", result.RequeueAfter)
	}
	stopping, cancel := context.WithCancel(t.Context())
	cancel()
	if result, err := r.Reconcile(stopping, req); err != nil || !result.IsZero() {
		t.Errorf("while stopping: %+v, %v", result, err)
	}
}
