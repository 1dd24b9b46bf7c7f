package agent

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// newServiceReconciler returns a Service reconciler and a log of its patches to the Service's
// status. Each hub write returns the result of apply. Writes fail once their context is done.
func newServiceReconciler(t *testing.T, log *slog.Logger, apply func(context.Context) error) (r *retryingReconciler, patches *strings.Builder) {
	t.Helper()
	tenant, hub := newFakeClients(t, 0)
	hub = interceptor.NewClient(hub, interceptor.Funcs{
		Apply: func(ctx context.Context, _ client.WithWatch, _ runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
			return errors.Join(ctx.Err(), apply(ctx))
		},
	})
	patches = &strings.Builder{}
	tenant = interceptor.NewClient(tenant, interceptor.Funcs{
		SubResourcePatch: func(ctx context.Context, _ client.Client, _ string, o client.Object, patch client.Patch, _ ...client.SubResourcePatchOption) error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			text, err := patch.Data(o)
			patches.Write(text)
			return err
		},
	})
	s := service.NewSource(newSyncerEnv(tenant, hub), serviceclaim.Filter{Unclassed: true}).Controllers()[0].Reconciler
	return newRetryingReconciler(s, "service", log), patches
}

// reconcileUntil reconciles the Service, honoring requeue delays, until done returns true.
func reconcileUntil(t *testing.T, r *retryingReconciler, done func() bool) {
	t.Helper()
	for !done() {
		result, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(max(result.RequeueAfter, time.Millisecond)) // fake clock
	}
}

// After a long outage, the agent retries promptly, even though the restarted hub briefly returns
// Forbidden.
func TestPromptRetryAfterLongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back, wrote := time.Now().Add(50*time.Second), time.Time{}
		knowsRoles := back.Add(time.Second)
		r, patches := newServiceReconciler(t, slog.New(slog.DiscardHandler), func(context.Context) error {
			switch now := time.Now(); {
			case now.Before(back):
				return errors.New("connection refused")
			case now.Before(knowsRoles):
				return apierrors.NewForbidden(schema.GroupResource{Resource: "loadbalancers"}, "x", nil)
			}
			wrote = time.Now()
			return nil
		})
		reconcileUntil(t, r, func() bool { return !wrote.IsZero() })
		if !strings.Contains(patches.String(), syncer.ReasonHubUnreachable) {
			t.Errorf("Service status does not report %s", syncer.ReasonHubUnreachable)
		}
		if late := wrote.Sub(knowsRoles); late > maxFastRetryDelay {
			t.Errorf("write was delayed by %s after the hub recovered", late)
		}
	})
}

// A request to a hanging hub must time out before the reconcile does, so that the agent can still
// report HubUnreachable on the Service.
func TestHangingHubIsReportedUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, patches := newServiceReconciler(t, slog.New(slog.DiscardHandler), func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		end := time.Now().Add(syncer.ReportDelay + 3*syncer.ReconcileTimeout)
		reconcileUntil(t, r, func() bool { return time.Now().After(end) })
		if !strings.Contains(patches.String(), syncer.ReasonHubUnreachable) {
			t.Errorf("Service status does not report %s; got patches %q", syncer.ReasonHubUnreachable, patches)
		}
	})
}

// A persistent error response from the hub is shown on the Service, retried slowly, and logged
// once.
func TestHubErrorIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, tries := &strings.Builder{}, 0
		r, patches := newServiceReconciler(t, slog.New(slog.NewTextHandler(log, nil)), func(context.Context) error {
			tries++
			return apierrors.NewInternalError(errors.New("failed calling webhook"))
		})
		end := time.Now().Add(10 * time.Minute)
		reconcileUntil(t, r, func() bool { return time.Now().After(end) })
		for _, word := range []string{syncer.ReasonRejectedByHub, "failed calling webhook"} {
			if !strings.Contains(patches.String(), word) {
				t.Errorf("Service status does not contain %q; got patches %q", word, patches)
			}
		}
		if strings.Contains(patches.String(), syncer.ReasonHubUnreachable) {
			t.Errorf("Service status unexpectedly reports %s", syncer.ReasonHubUnreachable)
		}
		if limit := int(10*time.Minute/syncer.ErrorRetry + 2*syncer.ReportDelay/maxFastRetryDelay); tries > limit {
			t.Errorf("got %d attempts in ten minutes, want at most %d", tries, limit)
		}
		if lines := strings.Count(log.String(), "\n"); lines != 1 {
			t.Errorf("got %d log lines, want 1:\n%.1000s", lines, log)
		}
	})
}

// A reconcile error is logged only when an object first fails and when the reason changes.
func TestFailureIsLoggedOnce(t *testing.T) {
	log, fails := &strings.Builder{}, error(nil)
	r := newRetryingReconciler(reconcile.Func(func(context.Context, reconcile.Request) (reconcile.Result, error) {
		return reconcile.Result{}, fails
	}), "test", slog.New(slog.NewTextHandler(log, nil)))
	refused, other := errors.New("connection refused"), apierrors.NewBadRequest("no")
	for i, c := range []struct {
		err   error
		lines int
	}{{refused, 1}, {refused, 1}, {other, 2}, {other, 2}, {nil, 2}, {other, 3}} {
		fails = c.err
		if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
			t.Fatal(err)
		}
		if lines := strings.Count(log.String(), "\n"); lines != c.lines {
			t.Errorf("try %d: %d lines, want %d", i, lines, c.lines)
		}
	}
}
