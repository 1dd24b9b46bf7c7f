package tunnel

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// poolReconciler writes the entry LoadBalancers and the status.tunnel of all classes.
type poolReconciler struct {
	Controllers
	client client.Client
	reader client.Reader
}

// Reconcile tells the tenants' connectors how to reach the proxies of all pools. It publishes the proxies'
// WireGuard keys and endpoints in the classes' status.tunnel. It also writes an entry for each pool that
// needs one: a LoadBalancer with one UDP port for each proxy.
func (r *poolReconciler) Reconcile(ctx context.Context, _ reconcile.Request) (result reconcile.Result, err error) {
	in, groups, err := r.read(ctx)
	if err != nil {
		return result, fmt.Errorf("reading the inputs of tunnels: %w", err)
	}
	if len(in.tenants) > 0 && len(in.retiredClasses)+len(in.retiredPools) > 0 {
		if err := r.keepUsed(ctx, in); err != nil {
			return result, err
		}
		result.RequeueAfter = recheckInterval
	}

	p := newPlan(in)
	errs := []error{
		apply(ctx, r.client, groups, p.groups, func(to, from *v1alpha1.TargetGroup) { to.Spec = from.Spec }),
		apply(ctx, r.client, in.entries, p.entries, func(to, from *clusterv1.LoadBalancer) { to.Spec = from.Spec }),
	}
	for _, class := range in.classes {
		if !equality.Semantic.DeepEqual(class.Status.Tunnel, p.classes[class.Name]) {
			next := class.DeepCopy()
			next.Status.Tunnel = p.classes[class.Name].DeepCopy()
			_, err := kube.PatchStatusWithLock(ctx, r.client, class, next)
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return reconcile.Result{}, err
	}
	return result, nil
}

// read returns the inputs for newPlan, and the existing TargetGroups of the entries by name. The plan tells
// the tenants' connectors how to reach the proxies. An entry is the LoadBalancer through which they reach
// those of one pool.
func (r *poolReconciler) read(ctx context.Context) (*inputs, map[string]*v1alpha1.TargetGroup, error) {
	var (
		tenants v1alpha1.TenantList
		classes v1alpha1.LoadBalancerClassList
		proxies v1alpha1.ProxyList
		pools   v1alpha1.AddressPoolList
		entries clusterv1.LoadBalancerList
		groups  v1alpha1.TargetGroupList
	)
	if err := r.client.List(ctx, &tenants, client.MatchingFields{byTunnel: "true"}, client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, err
	}
	classReader := r.reader // Classes record the proxies' addresses, so a stale one could cause a duplicate.
	if len(tenants.Items) == 0 {
		classReader = r.client
	}
	owned := []client.ListOption{client.InNamespace(v1alpha1.SystemNamespace), client.HasLabels{v1alpha1.LabelTunnelEntry}}
	if err := errors.Join(
		classReader.List(ctx, &classes),
		r.client.List(ctx, &proxies, client.UnsafeDisableDeepCopy),
		r.client.List(ctx, &pools, client.UnsafeDisableDeepCopy),
		r.client.List(ctx, &entries, owned...),
		r.client.List(ctx, &groups, owned...),
	); err != nil {
		return nil, nil, err
	}

	in := &inputs{
		aliasRange:     r.AliasRange,
		natOf:          r.NATOf,
		tenants:        tenants.Items,
		classes:        slices.SortedFunc(tenancy.Items(classes.Items), tenancy.CompareAge[*v1alpha1.LoadBalancerClass]),
		addressPools:   byName(tenancy.Items(pools.Items)),
		entries:        byName(tenancy.Items(entries.Items)),
		retiredClasses: beingDeleted(tenancy.Items(classes.Items)),
		retiredPools:   beingDeleted(tenancy.Items(pools.Items)),
	}
	for _, p := range slices.SortedFunc(tenancy.Items(proxies.Items), tenancy.CompareAge[*v1alpha1.Proxy]) {
		in.hosts = append(in.hosts, hostOf(p))
	}
	return in, byName(tenancy.Items(groups.Items)), nil
}

// keepUsed removes the classes and AddressPools that other LoadBalancers still use from in.retiredClasses and
// in.retiredPools. An entry, the LoadBalancer through which tunnel connectors reach the proxies, normally
// leaves a class or pool that is being deleted, so that the deletion can finish. If the deletion is blocked
// anyway, the entry stays, so that a mistaken deletion does not interrupt the tunnels.
func (r *poolReconciler) keepUsed(ctx context.Context, in *inputs) error {
	list := &clusterv1.LoadBalancerList{}
	if err := r.client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing LoadBalancers: %w", err)
	}
	for l := range tenancy.Items(list.Items) {
		if tenancy.IsTunnelEntry(l) {
			continue
		}
		in.retiredClasses.Delete(l.Spec.ClassName)
		for _, a := range l.Status.Addresses {
			in.retiredPools.Delete(a.Pool)
		}
	}
	return nil
}

func byName[T client.Object](objects iter.Seq[T]) map[string]T {
	out := map[string]T{}
	for o := range objects {
		out[o.GetName()] = o
	}
	return out
}

func beingDeleted[T client.Object](objects iter.Seq[T]) sets.Set[string] {
	names := sets.New[string]()
	for o := range objects {
		if o.GetDeletionTimestamp() != nil {
			names.Insert(o.GetName())
		}
	}
	return names
}

// apply creates, updates and deletes objects so that current matches desired. The objects are the
// LoadBalancers through which tunnel connectors reach the proxies, or their TargetGroups. A failure for one
// object does not block the others.
func apply[T client.Object](ctx context.Context, c client.Client, current, desired map[string]T, copySpec func(to, from T)) error {
	var errs []error
	for name, want := range desired {
		have, exists := current[name]
		if !exists {
			errs = append(errs, client.IgnoreAlreadyExists(kube.Create(ctx, c, want)))
			continue
		}
		next := have.DeepCopyObject().(T)
		copySpec(next, want)
		if !equality.Semantic.DeepEqual(have, next) || skew.NeedsRewrite(have) {
			errs = append(errs, kube.PatchGenerated(ctx, c, have, next, kube.FieldManager))
		}
	}

	for name, have := range current {
		if _, wanted := desired[name]; !wanted && have.GetDeletionTimestamp() == nil {
			errs = append(errs, client.IgnoreNotFound(c.Delete(ctx, have, client.Preconditions{UID: new(have.GetUID())})))
		}
	}
	return errors.Join(errs...)
}
