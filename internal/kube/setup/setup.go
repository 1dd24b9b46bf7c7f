// Package setup provides helpers for the SetupWithManager methods of Fairlead's controllers.
package setup

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Manager is a controller-runtime manager with the settings that apply to all of its controllers.
type Manager struct {
	manager.Manager
	Logger *slog.Logger
	// Client reads from the cache. In the hub it writes only while this process is the leader.
	Client client.Client
	// Watcher lists and watches without the cache.
	Watcher client.WithWatch
	// Component is the controller name that appears in Kubernetes events.
	Component string
	// WaitReady, if set, delays controllers that use Barrier until state derived from the caches is
	// loaded.
	WaitReady func(context.Context) error
	// SyncTimeout limits the wait for caches and WaitReady. Zero keeps the manager's setting.
	SyncTimeout time.Duration
	// Paused is optional. While it returns true, reconcilers that are wrapped with Pausable do not
	// run.
	Paused func() bool
	// Poll shortens polling intervals in tests. Zero keeps the defaults.
	Poll time.Duration
}

// NewController adds a controller and returns it, so that the caller can add sources later.
func (m *Manager) NewController(name string, r reconcile.Reconciler, workers int, sources ...source.Source) (controller.Controller, error) {
	skip := true // Allow duplicate controller names, because one process may run several managers.
	c, err := controller.New(name, m.Manager, controller.Options{
		Reconciler: kube.RequeueOnConflict{Reconciler: r}, MaxConcurrentReconciles: workers, CacheSyncTimeout: m.SyncTimeout, SkipNameValidation: &skip,
	})
	if err != nil {
		return nil, fmt.Errorf("adding controller %s: %w", name, err)
	}
	return c, Watch(c, sources...)
}

// AddController adds a controller with a fixed set of sources.
func (m *Manager) AddController(name string, r reconcile.Reconciler, workers int, sources ...source.Source) error {
	_, err := m.NewController(name, r, workers, sources...)
	return err
}

// Watch adds sources to a controller.
func Watch(c controller.Controller, sources ...source.Source) error {
	for _, s := range sources {
		if err := c.Watch(s); err != nil {
			return err
		}
	}
	return nil
}

// Barrier returns a source that keeps a controller's workers from starting until the caches have
// synced and m.WaitReady has returned. The source then calls begin, if it is not nil. It also
// forwards the requests in queue to the controller.
func (m *Manager) Barrier(queue *kube.Queue, begin func(context.Context) error) source.SyncingSource {
	return barrier{queue, m, begin}
}

type barrier struct {
	*kube.Queue
	manager *Manager
	begin   func(context.Context) error
}

// String keeps controller-runtime from logging the fields of the source.
func (barrier) String() string { return "startup barrier" }

// WaitForSync implements source.SyncingSource. controller-runtime starts the controller's workers only after it
// returns, so no reconcile acts on incomplete caches or on state that is still being loaded.
func (b barrier) WaitForSync(ctx context.Context) error {
	if !b.manager.GetCache().WaitForCacheSync(ctx) {
		return fmt.Errorf("waiting for the caches: %w", ctx.Err())
	}
	if b.manager.WaitReady != nil {
		if err := b.manager.WaitReady(ctx); err != nil {
			return err
		}
	}
	if b.begin == nil {
		return nil
	}
	return b.begin(ctx)
}

const pausedInterval = 5 * time.Second

// Pausable wraps r so that it does not run while m.Paused returns true, and requeues the request instead. The
// Cluster API controllers use it. If skipped is not nil, the wrapper calls it for each object that was not
// reconciled.
func (m *Manager) Pausable(r reconcile.Reconciler, skipped func(types.NamespacedName)) reconcile.Reconciler {
	return reconcile.Func(func(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
		if m.Paused == nil || !m.Paused() {
			return r.Reconcile(ctx, req)
		}
		if skipped != nil {
			skipped(req.NamespacedName)
		}
		return reconcile.Result{RequeueAfter: pausedInterval}, nil
	})
}

// Polling speeds up tests by capping the RequeueAfter of r at m.Poll. Delays over a minute are
// unchanged, so that fast polling does not hide a missing watch.
func (m *Manager) Polling(r reconcile.Reconciler) reconcile.Reconciler {
	return reconcile.Func(func(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
		result, err := r.Reconcile(ctx, req)
		if m.Poll > 0 && result.RequeueAfter <= time.Minute {
			result.RequeueAfter = min(result.RequeueAfter, m.Poll)
		}
		return result, err
	})
}

// Recorder returns a recorder whose events have the given action.
func Recorder[T client.Object](m *Manager, action string) kube.Recorder[T] {
	return typedRecorder[T]{m.GetEventRecorder(m.Component), action}
}

type typedRecorder[T client.Object] struct {
	events.EventRecorder
	action string
}

// Event records an event. It clears the object's resource version first, because client-go
// aggregates repeated events only if their resource versions match.
func (e typedRecorder[T]) Event(o T, kind, reason, message string) {
	c := o.DeepCopyObject().(client.Object)
	c.SetResourceVersion("")
	e.Eventf(c, nil, kind, reason, e.action, "%s", diagnostic.Message(message))
}
