package adoption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// FencedBy is the value of a Proxy's spec.fenced.by when this controller takes the proxy out of
// service.
const FencedBy = "fairlead-manager"

// Options configures a Reconciler.
type Options struct {
	Logger    *slog.Logger
	Client    client.Client
	Allocator *allocator.Allocator
	Tracker   *proxytracker.Tracker
	Events    kube.Recorder[*v1alpha1.Proxy]
}

// Reconciler rebuilds Address objects from proxy reports. Each reconcile handles all addresses, so
// its queue has a single key.
type Reconciler struct {
	Options
	Queue *kube.Queue

	mu sync.Mutex
	// warned prevents repeated warnings about an Address that cannot be rebuilt.
	warned map[string]struct{}
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{Options: o, Queue: &kube.Queue{}, warned: map[string]struct{}{}}
	o.Tracker.Subscribe(func(proxytracker.Change) { r.Enqueue() })
	return r
}

// Enqueue schedules a reconcile if a proxy has not recovered from a hub restore, or proxies
// disagree about an address.
func (r *Reconciler) Enqueue() {
	if len(r.Tracker.OutOfSync().Frozen) > 0 || r.Allocator.HasConflicts() {
		r.Queue.Add("", "all")
	}
}

// Reconcile recreates, after a hub restore, the Address object of each IP address that proxies
// still serve. It also takes proxies with outdated configuration out of service. A failure for one
// address does not block the others.
func (r *Reconciler) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	t := r.Tracker.OutOfSync()
	claims, pendingPools := map[ipam.Key][]ipam.Claim{}, map[string]struct{}{}
	for _, p := range t.Unverified {
		pendingPools[p.Pool] = struct{}{}
	}
	for _, p := range t.Frozen {
		// After a hub restore, a proxy reports the addresses that it serves and then renews its Lease.
		// Until that renewal, some addresses may be missing from its reports.
		if !p.ReportsCurrent || p.Unverified() {
			pendingPools[p.Pool] = struct{}{}
		}
		for _, c := range allocator.Claims(p) {
			if r.Allocator.IsForeign(c) {
				r.warnUnadoptable(ctx, []ipam.Claim{c}, "no LoadBalancerClass uses the address's AddressPool with proxy pool "+p.Pool+"; recreate the class, or fence the proxy")
				continue
			}
			claims[c.Key] = append(claims[c.Key], c)
		}
	}
	r.Allocator.PruneConflicts(claims)
	proxies, stale, failed := r.Tracker.All(), map[string][]string{}, []error(nil)
	var result reconcile.Result
	for _, key := range slices.SortedFunc(maps.Keys(claims), func(a, b ipam.Key) int { return strings.Compare(a.Name(), b.Name()) }) {
		if slices.ContainsFunc(claims[key], func(c ipam.Claim) bool { _, waits := pendingPools[c.ProxyPool]; return waits }) {
			// Wait until every proxy in the pool has reported its addresses. A new report triggers another
			// reconcile.
			continue
		}
		d, err := r.Allocator.Adopt(ctx, key, claims[key], proxies)
		if err != nil {
			failed = append(failed, err)
			if ctx.Err() != nil {
				return reconcile.Result{}, joinErrors(failed)
			}
			continue
		}
		for _, p := range d.Stale {
			stale[p] = append(stale[p], key.Name())
		}
		switch {
		case d.NoPool:
			result.RequeueAfter = noPoolInterval
			r.warnUnadoptable(ctx, claims[key], "no AddressPool contains the address; add the address to an AddressPool")
		case d.Full:
			r.warnUnadoptable(ctx, claims[key], fmt.Sprintf("%d LoadBalancers already share the address, which is the limit; delete one of them", ipam.MaxHolders))
		}
	}
	for name, addresses := range stale {
		if err := r.fence(ctx, name, addresses); err != nil {
			failed = append(failed, fmt.Errorf("marking proxy %s as out of service: %w", name, err))
		}
	}
	if len(failed) > 0 {
		return reconcile.Result{}, joinErrors(failed)
	}
	return result, nil
}

// noPoolInterval is how often to look for the pool of an address again. A pool can gain an address
// from its IPAM provider without a change to the AddressPool.
const noPoolInterval = 5 * time.Second

const maxErrors = 8

// joinErrors joins the first maxErrors errors and counts the rest, because there can be one for
// every address.
func joinErrors(failed []error) error {
	if more := len(failed) - maxErrors; more > 0 {
		failed = append(failed[:maxErrors:maxErrors], fmt.Errorf("and %d more", more))
	}
	return errors.Join(failed...)
}

// fence takes a proxy out of service (spec.fenced) because its addresses now belong to other
// LoadBalancers.
func (r *Reconciler) fence(ctx context.Context, name string, addresses []string) error {
	p := &v1alpha1.Proxy{}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: name}, p); err != nil {
		return client.IgnoreNotFound(err)
	}
	reason := fmt.Sprintf("The proxy still runs a configuration from before the hub was restored or replaced. Other proxies now serve some of its addresses for different LoadBalancers: %s.", diagnostic.List(addresses, 3))
	wrote, err := kube.Fence(ctx, r.Client, p, v1alpha1.Fence{By: FencedBy, Reason: reason})
	if err != nil || !wrote {
		return err
	}
	r.Logger.Warn("marked proxy as out of service (spec.fenced) because its configuration is outdated", "proxy", name, "addresses", strings.Join(addresses, ","))
	if r.Events != nil {
		r.Events.Event(p, "Warning", kube.EventFenced, reason)
	}
	return nil
}

// warnUnadoptable warns that the manager cannot recreate the Address object for an IP address that
// proxies still serve. It warns once per proxy and address.
func (r *Reconciler) warnUnadoptable(ctx context.Context, claims []ipam.Claim, cause string) {
	for _, c := range claims {
		key := c.Proxy + " " + c.Key.Name()
		r.mu.Lock()
		_, warned := r.warned[key]
		r.warned[key] = struct{}{}
		r.mu.Unlock()
		if warned {
			continue
		}
		r.Logger.Warn("cannot restore the allocation of an address that a proxy serves", "proxy", c.Proxy, "address", c.Key.Name(), "loadbalancer", c.Holder.Ref.String(), "reason", cause)
		p := &v1alpha1.Proxy{}
		if err := r.Client.Get(ctx, types.NamespacedName{Name: c.Proxy}, p); err == nil && r.Events != nil {
			r.Events.Event(p, "Warning", v1alpha1.ReasonHubReplaced, fmt.Sprintf(
				"The proxy serves %s for LoadBalancer %s, but the hub has no record of that allocation, and the allocation cannot be restored: %s.", c.Key, c.Holder.Ref, cause))
		}
	}
}
