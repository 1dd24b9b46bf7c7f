package proxytracker

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Source provides the watches for a Tracker.
type Source struct {
	Cache cache.Cache
	// Watcher lists and watches ProxyReports.
	Watcher client.WithWatch
}

// Runner returns the manager.Runnable that keeps the Tracker up to date.
func (f *Tracker) Runner(s Source) *Runner {
	return &Runner{tracker: f, source: s, synced: make(chan struct{})}
}

// Runner updates a Tracker from watches and notifies its subscribers.
type Runner struct {
	tracker *Tracker
	source  Source
	synced  chan struct{} // Closed when Proxies and Leases have synced.
}

// NeedLeaderElection returns false, so that standby managers track proxies too.
func (*Runner) NeedLeaderElection() bool { return false }

// WaitForSync blocks until the Tracker has the initial lists of Proxies, Leases and ProxyReports.
func (r *Runner) WaitForSync(ctx context.Context) error {
	for _, c := range []chan struct{}{r.synced, r.tracker.reportsSynced} {
		select {
		case <-c:
		case <-ctx.Done():
			return fmt.Errorf("waiting for the initial lists of Proxies, Leases and ProxyReports: %w", ctx.Err())
		}
	}
	return nil
}

// Start keeps the Tracker up to date until ctx is done.
func (r *Runner) Start(ctx context.Context) error {
	f := r.tracker
	reflector := toolscache.NewReflectorWithOptions(reportList(r.source.Watcher), &v1alpha1.ProxyReport{}, reportStore{f}, toolscache.ReflectorOptions{Name: "proxyreports"})
	go reflector.RunWithContext(ctx)
	if err := r.addEventHandlers(ctx); err != nil {
		return err
	}
	go f.runLeaseExpiry(ctx)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.changed:
		}
		f.Flush()
	}
}

// Flush passes the changes since the last call to the subscribers. It must not be called
// concurrently.
func (f *Tracker) Flush() {
	f.mu.Lock()
	change := f.change
	f.change = newChange()
	f.mu.Unlock()
	if change.empty() {
		return
	}
	for _, subscriber := range f.subs {
		subscriber(change)
	}
}

// addEventHandlers feeds Proxies and their Leases into the Tracker, which derives from them which proxies are
// live and what each has acknowledged. It returns once the Tracker has received all existing ones.
func (r *Runner) addEventHandlers(ctx context.Context) error {
	f := r.tracker
	proxies, err := r.source.Cache.GetInformer(ctx, &v1alpha1.Proxy{})
	if err != nil {
		return fmt.Errorf("watching proxies: %w", err)
	}
	leases, err := r.source.Cache.GetInformer(ctx, &coordinationv1.Lease{})
	if err != nil {
		return fmt.Errorf("watching leases: %w", err)
	}
	onLeases, err := leases.AddEventHandler(toolscache.ResourceEventHandlerDetailedFuncs{
		AddFunc: func(obj any, isInInitialList bool) {
			if l, ok := proxyLease(obj); ok && isInInitialList {
				f.AddInitialLease(l)
			} else if ok {
				f.SetLease(l)
			}
		},
		UpdateFunc: func(_, obj any) {
			if l, ok := proxyLease(obj); ok {
				f.SetLease(l)
			}
		},
		DeleteFunc: func(obj any) {
			if l, ok := proxyLease(obj); ok {
				f.DeleteLease(l.Name)
			}
		},
	})
	if err != nil {
		return fmt.Errorf("watching leases: %w", err)
	}
	onProxies, err := proxies.AddEventHandler(kube.Handler(f.SetProxy, f.DeleteProxy))
	if err != nil {
		return fmt.Errorf("watching proxies: %w", err)
	}
	if !toolscache.WaitForCacheSync(ctx.Done(), onLeases.HasSynced, onProxies.HasSynced) {
		return fmt.Errorf("watching proxies and leases: %w", ctx.Err())
	}
	close(r.synced)
	return nil
}

// proxyLease returns obj if it is a Lease in the system namespace. Agent Leases are in Tenant
// namespaces.
func proxyLease(obj any) (*coordinationv1.Lease, bool) {
	if gone, ok := obj.(toolscache.DeletedFinalStateUnknown); ok {
		obj = gone.Obj
	}
	l, ok := obj.(*coordinationv1.Lease)
	return l, ok && l.Namespace == v1alpha1.SystemNamespace
}

// reportList lists and watches the ProxyReports of all namespaces. It never accepts a stale list, whose
// lower resource version would look like a restore of the hub.
func reportList(c client.WithWatch) toolscache.ListerWatcher {
	return &toolscache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			if o.ResourceVersion == "0" {
				o.ResourceVersion, o.ResourceVersionMatch = "", "" // Require a consistent read.
			}
			list := &v1alpha1.ProxyReportList{}
			return list, c.List(ctx, list, &client.ListOptions{Raw: &o})
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			return c.Watch(ctx, &v1alpha1.ProxyReportList{}, &client.ListOptions{Raw: &o})
		},
	}
}

// runLeaseExpiry calls ExpireLeases whenever a Lease is due to expire.
func (f *Tracker) runLeaseExpiry(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-f.rearm:
		}
		timer.Reset(max(f.ExpireLeases(ctx), time.Millisecond))
	}
}

// ExpireLeases marks overdue Leases as expired, after reading each from the API server in case the
// watch lags. It returns the time until the next check, at most an hour. It must not be called
// concurrently.
func (f *Tracker) ExpireLeases(ctx context.Context) (nextCheck time.Duration) {
	started := f.now()
	for _, name := range f.overdue() {
		switch l, err := f.lease(ctx, name); {
		case apierrors.IsNotFound(err):
			f.DeleteLease(name)
		case err != nil:
			// The proxy cannot renew its Lease while the API server is down, so postpone the Lease's
			// expiry.
			f.log.Info("failed to read overdue proxy Lease; assuming the proxy is live", "proxy", name, "err", err)
			f.postpone(name)
		default:
			f.SetLease(l)
			f.markExpired(name)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// Further Leases may have become overdue during the reads.
	if next, ok := f.liveness.NextExpiry(started); ok {
		return min(time.Hour, max(next.Sub(f.now()), 0))
	}
	return time.Hour
}

func (f *Tracker) postpone(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.liveness.Postpone(name, f.now())
}

// overdue returns the Leases that have timed out but are not marked as expired yet.
func (f *Tracker) overdue() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.now()
	var out []string
	for name := range f.leases {
		if !f.expired[name] && !f.liveness.Live(name, now) {
			out = append(out, name)
		}
	}
	return out
}

// markExpired marks a Lease as expired, unless it was renewed meanwhile.
func (f *Tracker) markExpired(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.expired[name] || f.liveness.Live(name, f.now()) || f.liveness.LastSeen(name).IsZero() {
		return
	}
	f.expired[name] = true
	if p := f.proxies[name]; p != nil {
		f.log.Info("proxy Lease expired", "proxy", name)
		f.markReportedChanged(name)
		f.invalidate(p.Spec.Pool)
	}
}
