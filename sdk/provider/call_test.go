package provider

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

type uidObject struct{ *unstructured.Unstructured }

func (uidObject) Contract() (*contract.Spec, *contract.Status) { return nil, nil }

func object(uid string) Object {
	u := &unstructured.Unstructured{}
	u.SetUID(types.UID(uid))
	return uidObject{u}
}

func newCallRunner() (*callRunner, *[]Object) {
	var requeue []Object
	return &callRunner{timeout: time.Minute, overdue: map[types.UID]string{}, requeue: func(o Object) { requeue = append(requeue, o) }}, &requeue
}

func TestCallRecoversPanic(t *testing.T) {
	c, _ := newCallRunner()
	for name, f := range map[string]func(context.Context) (int, error){
		"panic":     func(context.Context) (int, error) { panic("a bug") },
		"nil panic": func(context.Context) (int, error) { panic(nil) },
		"Goexit":    func(context.Context) (int, error) { runtime.Goexit(); return 0, nil },
	} {
		t.Run(name, func(t *testing.T) {
			_, err := call(t.Context(), c, object("a"), "Ensure", f)
			var p *panicError
			if !errors.As(err, &p) || p.method != "Ensure" {
				t.Errorf("got error %v, want a panicError for Ensure", err)
			}
		})
	}
	if n, err := call(t.Context(), c, object("a"), "Ensure", func(context.Context) (int, error) { return 3, nil }); n != 3 || err != nil {
		t.Errorf("next call = %d, %v, want 3, nil", n, err)
	}
}

func TestCallTimesOutWhenProviderHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requeue := newCallRunner()
		free := make(chan struct{})
		stuck := func(context.Context) (int, error) { <-free; return 1, nil }
		var s *timeoutError
		start := time.Now()
		if _, err := call(t.Context(), c, object("a"), "Ensure", stuck); !errors.As(err, &s) || time.Since(start) != c.timeout+gracePeriod {
			t.Fatalf("call returned after %s with %v, want a timeoutError after the grace period", time.Since(start), err)
		}
		start = time.Now()
		if _, err := call(t.Context(), c, object("a"), "Describe", stuck); !errors.As(err, &s) || s.method != "Ensure" || time.Since(start) != 0 {
			t.Errorf("overlapping call returned %v after %s, want an immediate timeoutError", err, time.Since(start))
		}
		if n, err := call(t.Context(), c, object("b"), "Describe", func(context.Context) (int, error) { return 2, nil }); n != 2 || err != nil {
			t.Errorf("call for another object = %d, %v, want 2, nil", n, err)
		}
		close(free)
		synctest.Wait()
		if len(*requeue) != 1 || (*requeue)[0].GetUID() != "a" {
			t.Errorf("got %d requeued objects, want only object a", len(*requeue))
		}
		if n, err := call(t.Context(), c, object("a"), "Describe", stuck); n != 1 || err != nil {
			t.Errorf("call after the overdue call returned = %d, %v, want 1, nil", n, err)
		}
	})
}

func TestCallReturnsContextError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requeue := newCallRunner()
		_, err := call(t.Context(), c, object("a"), "Ensure", func(ctx context.Context) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})
		synctest.Wait()
		if !errors.Is(err, context.DeadlineExceeded) || len(*requeue) != 0 || len(c.overdue) != 0 {
			t.Errorf("got error %v and %d overdue calls, want DeadlineExceeded and none", err, len(c.overdue))
		}
	})
}
