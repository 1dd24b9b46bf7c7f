package aliases

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

const (
	// refreshInterval is how often the ConfigMaps are read, and deadlines checked.
	refreshInterval = 10 * time.Second
	// leaveTimeout limits the wait for Nodes after the tunnel is turned off. A cluster may have none to publish.
	leaveTimeout = 30 * time.Second
)

// Active reports whether targets must be aliases.
func (t *Table) Active() bool { return t.active.Load() }

// Controllers implements syncer.Source.
func (t *Table) Controllers() []syncer.Controller {
	key := syncer.Key{Name: "aliases"}
	enqueue := func(context.Context, client.Object) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: key}}
	}
	return []syncer.Controller{{Name: key.Name, Reconciler: t, Workers: 1, Watches: []syncer.Watch{
		new(syncer.Trigger).Watch(key),
		syncer.WatchSource(source.Channel(t.env.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(enqueue))),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Pod]) []syncer.Key {
			if e.Gone() || (e.Old != nil && lostAddress(e.Old, e.Object)) {
				return []syncer.Key{key}
			}
			return nil
		}),
	}}}
}

// Resync implements syncer.Source. The table has no objects in the hub.
func (*Table) Resync(context.Context, *syncer.Snapshot) (bool, error) { return true, nil }

// Reconcile switches the tenant to or from its tunnel when the Tenant's settings change. While the tunnel exists, it
// also repairs the ConfigMaps of the alias table and releases unused aliases.
func (t *Table) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	tenant := t.env.Defaults.Tenant()
	if tenant == nil && !t.isDecided() {
		published, err := tenantcopy.Read(ctx, t.env.HubLive, t.env.Namespace, t.tenantName)
		if err != nil {
			return reconcile.Result{}, fmt.Errorf("reading the Tenant: %w", err)
		}
		tenant = published.Tenant
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if tenant == nil && !t.Active() {
		return reconcile.Result{}, nil
	}
	if tenant != nil && !tenant.Spec.Tunnel && tenant.Status.Tunnel == nil {
		t.setMode(false, netip.Prefix{})
		return reconcile.Result{}, t.remove(ctx)
	}

	hub, err := t.readHub(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}
	result := reconcile.Result{RequeueAfter: refreshInterval}
	if tenant != nil {
		t.setMode(t.usesTunnel(tenant, hub, time.Now()), tenancy.AliasBlock(tenant))
		if t.Active() != tenant.Spec.Tunnel || !t.block.IsValid() {
			result.RequeueAfter = time.Second // A change of status causes no event.
		}
	}
	if time.Since(t.readAt) >= refreshInterval {
		err = t.read(ctx)
	}
	if err := errors.Join(err, t.sweep(ctx, hub, time.Now())); err != nil {
		return reconcile.Result{}, err
	}
	return result, nil
}

// usesTunnel decides whether sources publish aliases instead of directly reachable targets. To avoid an outage, a
// tenant that already has traffic switches to the tunnel only once that is connected. It switches back only once the
// hub has its Nodes, or after leaveTimeout.
func (t *Table) usesTunnel(tenant *v1alpha1.Tenant, hub hubState, now time.Time) bool {
	inUse := t.Active() || (!t.isDecided() && len(hub.indexes) > 0)
	if tenant.Spec.Tunnel {
		t.leavingSince = time.Time{}
		return inUse || !hub.routed || meta.IsStatusConditionTrue(tenant.Status.Conditions, v1alpha1.ConditionTunnelConnected)
	}
	if t.leavingSince.IsZero() {
		t.leavingSince = now
	}
	return inUse && !hub.hasNodes && now.Sub(t.leavingSince) < leaveTimeout
}

// setMode records whether the tunnel is in use, and the tenant's block of aliases. A change makes all sources publish
// their targets again. The first call unblocks the sources that wait in Before.
func (t *Table) setMode(active bool, block netip.Prefix) {
	if active != t.Active() || block != t.block {
		t.block = block
		t.active.Store(active)
		t.changed()
	}
	if !active {
		clear(t.published)
	}
	if !t.isDecided() {
		close(t.decided)
	}
}

func (t *Table) isDecided() bool {
	select {
	case <-t.decided:
		return true
	default:
		return false
	}
}

// remove deletes all aliases and their ConfigMaps once the Tenant has no tunnel. It ignores Forbidden errors,
// because turning the tunnel off may have removed the ConfigMaps already, along with the agent's permission.
func (t *Table) remove(ctx context.Context) error {
	if t.entries == nil {
		if err := t.read(ctx); err != nil && !apierrors.IsForbidden(err) {
			return err
		}
	}
	for index := range t.entries {
		t.touch(index)
	}
	clear(t.entries)
	clear(t.indexes)
	err := t.flush(ctx)
	if apierrors.IsForbidden(err) {
		clear(t.dirty)
		return nil
	}
	return err
}

// hubState summarizes the tenant's objects in the hub.
type hubState struct {
	// indexes holds the aliases in TargetGroups, and origins the origin of each set.
	indexes sets.Set[int]
	origins map[string]string
	// routed is true if load balancers may be serving clients without the tunnel.
	routed bool
	// hasNodes is true if Nodes are published, and the manager has seen them.
	hasNodes bool
}

// readHub finds out from the cached TargetGroups and LoadBalancers which aliases the proxies may still use, and
// whether they have targets without the tunnel. That decides when an alias can be reused, and when to switch modes.
func (t *Table) readHub(ctx context.Context) (hubState, error) {
	hub := hubState{indexes: sets.New[int](), origins: map[string]string{}}
	groups, balancers := &v1alpha1.TargetGroupList{}, &clusterv1.LoadBalancerList{}
	for _, list := range []client.ObjectList{groups, balancers} {
		if err := t.env.Hub.List(ctx, list, client.InNamespace(t.env.Namespace)); err != nil {
			return hub, fmt.Errorf("listing cached hub objects: %w", err)
		}
	}

	for i := range groups.Items {
		g := &groups.Items[i]
		if g.DeletionTimestamp == nil {
			hub.origins[g.Labels[v1alpha1.LabelPods]] = hubname.OriginOf(g)
		}
		if v1alpha1.NamesNodes(g.Labels) && g.HasServingTarget() {
			hub.hasNodes = hub.hasNodes || g.Status.ObservedGeneration >= g.Generation
		}
		for _, target := range g.Spec.Targets {
			if target.TunneledAddress == "" {
				hub.routed = len(balancers.Items) > 0
				continue
			}
			alias, _ := target.IPs()
			if index := tunneladdr.IndexOf(alias); index >= tunneladdr.FirstTargetIndex && index <= tunneladdr.LastTargetIndex {
				hub.indexes.Insert(index)
			}
		}
	}
	return hub, nil
}

// Before returns t and the sources, which then wait until Active is valid. Otherwise, each restart of the
// agent would briefly replace the aliases with node ports.
func (t *Table) Before(sources []syncer.Source) []syncer.Source {
	all := []syncer.Source{t}
	for _, s := range sources {
		all = append(all, delayedSource{s, t.decided})
	}
	return all
}

type delayedSource struct {
	source syncer.Source
	start  <-chan struct{}
}

func (d delayedSource) wait(ctx context.Context) {
	select {
	case <-d.start:
	case <-ctx.Done():
	}
}

// Controllers returns the controllers of the wrapped source, changed so that they reconcile nothing until the
// agent knows whether its Pods use tunnel aliases. Otherwise, each restart of the agent would briefly replace
// the aliases with node ports.
func (d delayedSource) Controllers() []syncer.Controller {
	// A controller starts its workers after its watches.
	barrier := source.Func(func(ctx context.Context, _ workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		d.wait(ctx)
		return nil
	})
	controllers := d.source.Controllers()
	for i := range controllers {
		controllers[i].Watches = append(controllers[i].Watches, syncer.WatchSource(barrier))
	}
	return controllers
}

func (d delayedSource) Resync(ctx context.Context, hub *syncer.Snapshot) (bool, error) {
	d.wait(ctx)
	if err := ctx.Err(); err != nil {
		return false, err
	}
	return d.source.Resync(ctx, hub)
}
