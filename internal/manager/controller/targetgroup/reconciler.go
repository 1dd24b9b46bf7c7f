package targetgroup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/manager/quota"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// StatusDelay is how long a status update is delayed in order to batch proxy reports.
const StatusDelay = time.Second

// Reconciler reconciles TargetGroups.
type Reconciler struct {
	Client   client.Client
	Tracker  *proxytracker.Tracker
	Versions *kube.Versions
	Queue    *kube.Queue
	Now      func() time.Time

	mu sync.Mutex
	// targetVersions records the TargetGroup version at which each target last changed, by
	// TargetGroup UID and then target UID. It only covers TargetGroups that are generated from
	// Machines or Nodes.
	targetVersions map[types.UID]map[string]targetVersion
	// waiting holds the TargetGroups that have a target being added or drained. It only covers
	// TargetGroups that are generated from Machines or Nodes.
	waiting map[types.NamespacedName]struct{}
}

// ProxiesChanged schedules a status update for the TargetGroups whose proxy reports changed, and
// for those waiting for proxies to add or drain a target.
func (r *Reconciler) ProxiesChanged(c proxytracker.Change) {
	for key := range c.TargetGroups {
		r.Queue.AddAfter(key.Namespace, key.Name, StatusDelay)
	}
	if len(c.Pools) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for key := range r.waiting {
		r.Queue.AddAfter(key.Namespace, key.Name, StatusDelay)
	}
}

// Forget drops the state of a deleted TargetGroup.
func (r *Reconciler) Forget(g *v1alpha1.TargetGroup) {
	r.Versions.Forget(g)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, client.ObjectKeyFromObject(g))
	delete(r.targetVersions, g.UID)
}

// Reconcile summarizes the proxies' reports in a TargetGroup's status. The status lists the targets that are
// not active, such as those that are unhealthy, draining or beyond the Tenant's quota.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	g := &v1alpha1.TargetGroup{}
	if err := r.Client.Get(ctx, req.NamespacedName, g); err != nil {
		if client.IgnoreNotFound(err) != nil {
			return reconcile.Result{}, fmt.Errorf("reading TargetGroup %s: %w", req, err)
		}
		_, _, err = r.admit(ctx, req.NamespacedName) // The deletion may have freed quota for other groups.
		return reconcile.Result{}, err
	}
	if g.DeletionTimestamp != nil {
		return reconcile.Result{}, nil
	}
	tenant, admission, err := r.admit(ctx, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, err
	}
	proxies, err := r.proxies(ctx, g, tenant)
	if err != nil {
		return reconcile.Result{}, err
	}
	f := statusInputs{group: g, tenant: tenant, admission: admission, version: r.Versions.Of(g), proxies: proxies, now: metav1.NewTime(r.Now())}
	if f.delegatedTo, err = r.delegatedTo(ctx, g); err != nil {
		return reconcile.Result{}, err
	}
	if f.drainingInCopies, err = r.drainingInCopies(ctx, g); err != nil {
		return reconcile.Result{}, err
	}
	if isGenerated(g) {
		f.targetVersions = r.updateTargetVersions(g)
	}
	next := g.DeepCopy()
	next.Status = buildStatus(f)
	r.trackWaiting(g, &next.Status)
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, g, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("TargetGroup %s: %w", req, err)
	}
	if len(f.drainingInCopies) > 0 {
		return reconcile.Result{RequeueAfter: StatusDelay}, nil
	}
	for _, m := range next.Status.Targets {
		if m.State == draining && f.delegatedTo == "" {
			// Poll, because a proxy may confirm the drain only through its next Lease renewal.
			return reconcile.Result{RequeueAfter: 10 * time.Second}, nil
		}
	}
	return reconcile.Result{}, nil
}

// admit computes which targets in key's namespace fit within the Tenant's quota. It also enqueues
// the namespace's other TargetGroups if their status.withinQuota differs from the result.
func (r *Reconciler) admit(ctx context.Context, key types.NamespacedName) (*v1alpha1.Tenant, translate.Admission, error) {
	tenant, err := kube.TenantOf(ctx, r.Client, key.Namespace)
	if err != nil {
		return nil, translate.Admission{}, err
	}
	groups, a, err := quota.Admit(ctx, r.Client, key.Namespace, tenant)
	if err != nil {
		return nil, translate.Admission{}, err
	}
	for _, g := range groups {
		if g.Name != key.Name && g.DeletionTimestamp == nil && !slices.Equal(g.Status.WithinQuota, a.AdmittedKeys(g)) {
			r.Queue.AddAfter(g.Namespace, g.Name, StatusDelay)
		}
	}
	return tenant, a, nil
}

// Proxies returns the proxies that may have connections to the group's targets, sorted by name.
func (r *Reconciler) Proxies(ctx context.Context, g *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error) {
	tenant, err := kube.TenantOf(ctx, r.Client, g.Namespace)
	if err != nil {
		return nil, err
	}
	return r.proxies(ctx, g, tenant)
}

// proxies returns the proxies that may have connections to the targets of g:
//   - proxies that serve a LoadBalancer or Route that selects g
//   - proxies that report that they are draining a target of g
//
// Connections can outlive their LoadBalancer. So while a target is draining, the result also
// includes:
//   - proxies that serve any address allocated to g's namespace
//   - proxies that may still use a configuration from before the hub was restored from a backup
//
// A proxy's own reports add it only if tenant, which can be nil, may use its pool.
func (r *Reconciler) proxies(ctx context.Context, g *v1alpha1.TargetGroup, tenant *v1alpha1.Tenant) ([]*proxystate.Proxy, error) {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.InNamespace(g.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the LoadBalancers of namespace %s: %w", g.Namespace, err)
	}
	classes := map[string]struct{}{}
	for i := range list.Items {
		l := &list.Items[i]
		if _, known := classes[l.Spec.ClassName]; known || l.Spec.ClassName == "" {
			continue
		}
		if translate.Selects(l, g) {
			classes[l.Spec.ClassName] = struct{}{}
		}
	}
	routes := &v1alpha1.RouteList{}
	if err := r.Client.List(ctx, routes, client.InNamespace(g.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the Routes of namespace %s: %w", g.Namespace, err)
	}
	for i := range routes.Items {
		if _, known := classes[routes.Items[i].Spec.ClassName]; !known && translate.RouteSelects(&routes.Items[i], g) {
			classes[routes.Items[i].Spec.ClassName] = struct{}{}
		}
	}
	pools := map[string]struct{}{}
	for name := range classes {
		class := &v1alpha1.LoadBalancerClass{}
		if err := r.Client.Get(ctx, types.NamespacedName{Name: name}, class); err != nil {
			if client.IgnoreNotFound(err) != nil {
				return nil, fmt.Errorf("reading class %s: %w", name, err)
			}
			continue
		}
		// The pool of a class that is not allowed watches the namespace only while it has addresses there.
		if class.Spec.Proxy != nil && tenant.AllowsClass(name) {
			pools[class.Spec.Proxy.Pool] = struct{}{}
		}
	}
	if hasDrainingTarget(g) {
		if err := r.addProxyPools(ctx, g.Namespace, pools); err != nil {
			return nil, err
		}
	}
	inUse, err := kube.ProxyPoolsInUse(ctx, r.Client, tenant)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(r.Tracker.All(), func(p *proxystate.Proxy) bool {
		_, included := pools[p.Pool]
		serves := hasDrainingTarget(g) && mayServeStaleConfig(p, g)
		return !included && (!inUse(p.Pool) || !serves && !reportsDraining(p, g))
	}), nil
}

// addProxyPools finds the Addresses that belong to LoadBalancers in namespace, in any phase, and adds the
// names of their proxy pools to pools. Connections can outlive their LoadBalancer, so a drain must also wait
// for the proxies of these pools.
func (r *Reconciler) addProxyPools(ctx context.Context, namespace string, pools map[string]struct{}) error {
	list := &v1alpha1.AddressList{}
	if err := r.Client.List(ctx, list, client.MatchingFields{AddressesByNamespace: namespace}, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing the addresses of namespace %s: %w", namespace, err)
	}
	for i := range list.Items {
		pools[list.Items[i].Spec.ProxyPool] = struct{}{}
	}
	return nil
}

// AddressesByNamespace is the name of the cache index that looks up Addresses by HolderNamespaces.
const AddressesByNamespace = "holder-namespace"

// HolderNamespaces returns the namespaces of the LoadBalancers that hold an Address.
func HolderNamespaces(address client.Object) (namespaces []string) {
	for _, holder := range address.(*v1alpha1.Address).Spec.Holders {
		namespaces = append(namespaces, holder.Namespace)
	}
	return namespaces
}

func hasDrainingTarget(g *v1alpha1.TargetGroup) bool {
	for i := range g.Spec.Targets {
		if g.IsDraining(i) {
			return true
		}
	}
	return false
}

// mayServeStaleConfig reports whether p's configuration for g's namespace may date from before the
// hub was restored from a backup. To be safe, it also returns true if p has no status yet or has
// not renewed its Lease since this manager started.
func mayServeStaleConfig(p *proxystate.Proxy, g *v1alpha1.TargetGroup) bool {
	return p.InstanceID == "" || p.Unverified() || p.Frozen() || p.HubChanged != "" && slices.Contains(p.UnconfirmedNamespaces, g.Namespace)
}

// reportsDraining reports whether p still has connections to a draining target of g.
func reportsDraining(p *proxystate.Proxy, g *v1alpha1.TargetGroup) bool {
	r := p.Reports[g.Namespace]
	return r != nil && slices.ContainsFunc(r.Targets, func(m v1alpha1.ReportedTarget) bool {
		return m.GroupUID == string(g.UID) && m.State == v1alpha1.ReportedDraining
	})
}
