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

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// FencedBy is the value that this controller writes to spec.fenced.by.
const By = "fairlead-manager"

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	Client client.Client
	Keeper *allocator.Keeper
	Fleet  *proxytracker.Fleet
	Events kube.Recorder[*v1alpha1.Proxy]
}

// Reconciler processes all address claims in each reconcile, so its queue has a single key.
type Reconciler struct {
	Options
	Queue *kube.Queue

	mu sync.Mutex
	// warned holds the unadoptable claims that were already reported.
	stuck map[string]struct{}
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{Options: o, Queue: &kube.Queue{}, stuck: map[string]struct{}{}}
	o.Fleet.Subscribe(func(proxytracker.Change) { r.Look() })
	return r
}

// Enqueue schedules a reconcile if a proxy is frozen or a claim conflict is unresolved.
func (r *Reconciler) Look() {
	if len(r.Fleet.Trouble().Frozen) > 0 || r.Keeper.Disputed() {
		r.Queue.Add("", "all")
	}
}

// Reconcile adopts the claimed addresses and fences outdated proxies. A failure for one address
// does not block the others.
func (r *Reconciler) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	t := r.Fleet.Trouble()
	claims, unheard := map[ipam.What][]ipam.Claim{}, map[string]struct{}{} // The set holds proxy pools.
	for _, p := range t.Unseen {
		unheard[p.Pool] = struct{}{}
	}
	for _, p := range t.Frozen {
		// A frozen proxy writes its status, then its claims, and then renews its Lease. Its claims may
		// be incomplete before that renewal.
		if !p.Settled || p.Unheard() {
			unheard[p.Pool] = struct{}{}
		}
		for _, c := range allocator.Claims(p) {
			claims[c.What] = append(claims[c.What], c)
		}
	}
	r.Keeper.Undisputed(claims)
	proxies, stale, failed := r.Fleet.All(), map[string][]string{}, []error(nil)
	for _, what := range slices.SortedFunc(maps.Keys(claims), func(a, b ipam.What) int { return strings.Compare(a.Name(), b.Name()) }) {
		if slices.ContainsFunc(claims[what], func(c ipam.Claim) bool { _, waits := unheard[c.ProxyPool]; return waits }) {
			continue // The pending proxy's next update triggers a reconcile.
		}
		d, err := r.Keeper.Adopt(ctx, what, claims[what], proxies)
		if err != nil {
			if failed = append(failed, err); ctx.Err() != nil {
				return reconcile.Result{}, join(failed)
			}
			continue
		}
		for _, p := range d.Stale {
			stale[p] = append(stale[p], what.Name())
		}
		switch {
		case d.NoPool:
			r.tellStuck(ctx, claims[what], "no AddressPool contains the address; create one that does")
		case d.Full:
			r.tellStuck(ctx, claims[what], fmt.Sprintf("%d LoadBalancers already share the address, which is the limit; delete one of them", ipam.MaxHolders))
		}
	}
	for name, addresses := range stale {
		if err := r.fence(ctx, name, addresses); err != nil {
			failed = append(failed, fmt.Errorf("fencing proxy %s: %w", name, err))
		}
	}
	return reconcile.Result{}, join(failed)
}

const told = 8

// joinErrors joins the first maxErrors errors and counts the rest, because there can be one for
// every address.
func join(failed []error) error {
	if more := len(failed) - told; more > 0 {
		failed = append(failed[:told:told], fmt.Errorf("and %d more", more))
	}
	return errors.Join(failed...)
}

// fence fences a proxy that serves addresses that now belong to other LoadBalancers.
func (r *Reconciler) fence(ctx context.Context, name string, addresses []string) error {
	p := &v1alpha1.Proxy{}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: name}, p); err != nil {
		return client.IgnoreNotFound(err)
	}
	reason := fmt.Sprintf("The proxy's configuration predates a hub restore or replacement, and other proxies now serve these addresses for different LoadBalancers: %s.", diag.List(addresses, 3))
	wrote, err := kube.Fence(ctx, r.Client, p, v1alpha1.Fence{By: By, Reason: reason})
	if err != nil || !wrote {
		return err
	}
	r.Logger.Warn("fenced proxy with outdated configuration", "proxy", name, "addresses", strings.Join(addresses, ","))
	if r.Events != nil {
		r.Events.Event(p, "Warning", kube.EventFenced, reason)
	}
	return nil
}

// warnUnadoptable logs and emits an event, once per proxy, about an address that cannot be adopted.
func (r *Reconciler) tellStuck(ctx context.Context, claims []ipam.Claim, why string) {
	for _, c := range claims {
		key := c.Proxy + " " + c.What.Name()
		r.mu.Lock()
		_, told := r.stuck[key]
		r.stuck[key] = struct{}{}
		r.mu.Unlock()
		if told {
			continue
		}
		r.Logger.Warn("cannot restore the allocation of an address that a proxy serves", "proxy", c.Proxy, "address", c.What.Name(), "loadbalancer", c.Holder.Ref.String(), "reason", why)
		p := &v1alpha1.Proxy{}
		if err := r.Client.Get(ctx, types.NamespacedName{Name: c.Proxy}, p); err == nil && r.Events != nil {
			r.Events.Event(p, "Warning", v1alpha1.ReasonHubReplaced, fmt.Sprintf(
				"The proxy serves %s for LoadBalancer %s, but the allocation cannot be restored: %s.", c.What, c.Holder.Ref, why))
		}
	}
}
