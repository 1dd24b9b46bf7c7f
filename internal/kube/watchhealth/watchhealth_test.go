package watchhealth_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/kube/watchhealth"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/watch"
	toolscache "k8s.io/client-go/tools/cache"
)

// services fails its lists with err until repaired is set.
type services struct {
	err      error
	repaired atomic.Bool
}

func (s *services) List(metav1.ListOptions) (runtime.Object, error) {
	if !s.repaired.Load() {
		return nil, s.err
	}
	return &v1.ServiceList{ListMeta: metav1.ListMeta{ResourceVersion: "7"}}, nil
}

func (*services) Watch(metav1.ListOptions) (watch.Interface, error) { return watch.NewFake(), nil }
func (*services) IsWatchListSemanticsUnSupported() bool             { return true }

func TestOnlyLastingFailuresAreReported(t *testing.T) {
	utilruntime.ErrorHandlers = nil // One of them sleeps according to the real clock.
	forbidden := apierrors.NewForbidden(v1.Resource("services"), "", errors.New("denied"))
	internal := apierrors.NewInternalError(errors.New("the conversion webhook failed"))
	tenant, hub := (*watchhealth.Monitor).HandleError, (*watchhealth.Monitor).HandleHubError

	for name, c := range map[string]struct {
		handle func(*watchhealth.Monitor, context.Context, *toolscache.Reflector, error)
		err    error
		want   string
	}{
		"forbidden":            {tenant, forbidden, "Service"},
		"server error":         {tenant, internal, "Service"},
		"deleted CRD":          {tenant, apierrors.NewNotFound(v1.Resource("services"), ""), ""},
		"forbidden in the hub": {hub, forbidden, "Service"},
		"outage of the hub":    {hub, internal, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			monitor := watchhealth.NewMonitor()
			source := &services{err: c.err}
			informer := toolscache.NewSharedInformer(source, &v1.Service{}, 0)
			handle := func(ctx context.Context, r *toolscache.Reflector, err error) { c.handle(monitor, ctx, r, err) }
			if err := informer.SetWatchErrorHandlerWithContext(handle); err != nil {
				t.Fatal(err)
			}
			go informer.RunWithContext(t.Context())
			expectAfter := func(d time.Duration, want string) {
				t.Helper()
				time.Sleep(d) // fake clock
				if got := monitor.AnnotationValue(); got != want {
					t.Errorf("%s: got %q, want %q", name, got, want)
				}
			}

			expectAfter(50*time.Second, "")
			expectAfter(70*time.Second, c.want)
			for range 100 {
				expectAfter(5*time.Second, c.want)
			}
			source.repaired.Store(true)
			expectAfter(time.Minute, "")
		})
	}
}

func TestFailureToStartWatchEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		monitor := watchhealth.NewMonitor()
		for range 15 {
			monitor.RecordFailure("Gateway")
			time.Sleep(5 * time.Second) // fake clock
		}
		if got := monitor.AnnotationValue(); got != "Gateway" {
			t.Errorf("got %q, want Gateway", got)
		}

		time.Sleep(2 * time.Minute) // fake clock
		monitor.RecordFailure("Gateway")
		if got := monitor.AnnotationValue(); got != "" {
			t.Errorf("got %q after a single new failure, want nothing", got)
		}
	})
}
