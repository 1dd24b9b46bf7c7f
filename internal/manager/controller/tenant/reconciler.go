package tenant

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/kube/throttle"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// MinUsageInterval is the delay before a change is written to a Tenant's status.usage, and the
	// minimum time between such writes.
	MinUsageInterval = time.Second
	// maxUsageInterval is the time between writes of status.usage while it keeps changing.
	maxUsageInterval = 15 * time.Second
)

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache, and Reader from the API server.
	Client    client.Client
	Reader    client.Reader
	Allocator *allocator.Allocator
	// Services returns the number of LoadBalancers in a namespace that use the Service backend.
	Services func(namespace string) int
	// Events can be nil.
	Events kube.Recorder[*v1alpha1.Tenant]
	Now    func() time.Time
}

// Reconciler reconciles Tenants.
type Reconciler struct {
	Options
	Queue *kube.Queue
	// usageLimiter rate-limits updates of status.usage, which would otherwise cost one write per
	// allocation.
	usageLimiter *throttle.WriteLimiter
	// exclusions is nil until SetupWithManager runs.
	exclusions *exclusionTracker

	mu     sync.Mutex
	agents map[string]heartbeats // Keyed by Tenant name.
}

// heartbeats tracks when a Tenant's agent was last seen, and when an agent from the wrong cluster
// last tried to use the Tenant.
type heartbeats struct {
	tenant          types.UID
	agent, rejected heartbeat
	// version is the last well-formed version on the Lease.
	version string
}

// heartbeat holds a Lease value that changes whenever an agent checks in, and the local time at
// which the manager first saw that value.
type heartbeat struct {
	value string
	seen  time.Time
}

// New returns a reconciler.
func New(o Options) *Reconciler {
	return &Reconciler{Options: o, Queue: &kube.Queue{}, usageLimiter: &throttle.WriteLimiter{MinInterval: MinUsageInterval, MaxInterval: maxUsageInterval}, agents: map[string]heartbeats{}}
}

// NamespaceChanged schedules a usage update for the Tenant that owns a namespace.
func (r *Reconciler) NamespaceChanged(ctx context.Context, namespace string) {
	if t, err := kube.TenantOf(ctx, r.Client, namespace); err == nil && t != nil {
		r.Queue.AddAfter("", t.Name, MinUsageInterval)
	}
}

// Reconcile creates a Tenant's namespace and the objects in it, and writes the Tenant's status. A Tenant whose
// deletion is blocked is reconciled as usual, so that its load balancers keep working.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	t := &v1alpha1.Tenant{}
	if err := r.Client.Get(ctx, req.NamespacedName, t); err != nil {
		if apierrors.IsNotFound(err) {
			r.usageLimiter.Forget(req.Name)
			r.forgetAgent(req.Name)
		}
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	namespace, err := r.namespace(ctx, t)
	if err != nil {
		return reconcile.Result{}, err
	}
	owned := namespace != nil && namespace.Labels[v1alpha1.LabelTenant] == t.Name
	f := statusInputs{tenant: t, owned: owned}
	if t.DeletionTimestamp != nil {
		if f.blocking, f.blockingRoutes, err = r.deletionBlockers(ctx, t, namespace, owned); err != nil {
			return reconcile.Result{}, err
		}
		if len(f.blocking)+len(f.blockingRoutes) == 0 {
			return reconcile.Result{}, r.delete(ctx, t, namespace, owned)
		}
	}
	if err := kube.AddFinalizer(ctx, r.Client, t, Finalizer); err != nil {
		return reconcile.Result{}, err
	}
	if wrote, err := kube.DeclareIgnorable(ctx, r.Client, t); wrote || err != nil {
		return reconcile.Result{}, err
	}
	switch {
	case namespace == nil:
		created := namespaceOf(t)
		switch err := r.Client.Create(ctx, created, client.FieldOwner(kube.FieldManager)); {
		case apierrors.IsAlreadyExists(err):
			return reconcile.Result{}, fmt.Errorf("creating namespace %s: the namespace exists but is not in the manager's cache yet, will retry: %w", created.Name, err)
		case err != nil:
			return reconcile.Result{}, fmt.Errorf("creating namespace %s: %w", created.Name, err)
		}
		f.owned = true
		r.Logger.Info("created namespace", "tenant", t.Name, "namespace", created.Name)
	case namespace.DeletionTimestamp != nil:
		f.terminating = true
	}
	if err := r.recordClaim(ctx, t, namespace, f.owned); err != nil {
		return reconcile.Result{}, err
	}
	if !f.terminating && (f.owned || hasLostLabel(t, namespace)) {
		if err := r.ensureCopy(ctx, t); err != nil {
			return reconcile.Result{}, err
		}
	}
	if f.owned && !f.terminating {
		if err := r.ensureRBAC(ctx, t); err != nil {
			return reconcile.Result{}, err
		}
		if err := r.ensureResourceQuota(ctx, t); err != nil {
			return reconcile.Result{}, err
		}
	}
	requeueAfter, err := r.observeAgent(ctx, t, &f)
	if err != nil {
		return reconcile.Result{}, err
	}
	if t.InEffect() {
		if err := r.collectUsage(ctx, t, &f); err != nil {
			return reconcile.Result{}, err
		}
	}
	if f.overlapping, err = r.overlappingPools(ctx, t); err != nil {
		return reconcile.Result{}, err
	}
	f.hostnames, err = overlap.HostnameStatus(ctx, r.Client, t)
	if err != nil {
		return reconcile.Result{}, err
	}
	next := t.DeepCopy()
	next.Status = buildStatus(f)
	if delay := r.usageLimiter.Delay(t.Name, r.Now()); delay > 0 && t.Status.Usage != nil {
		next.Status.Usage = t.Status.Usage
		if f.usage != *t.Status.Usage {
			requeueAfter = cmp.Or(min(requeueAfter, delay), delay)
		}
	}
	wrote, err := kube.PatchStatus(ctx, r.Client, t, next)
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("tenant %s: %w", t.Name, err)
	}
	r.reportHostnameConflict(t, next)
	if wrote && (t.Status.Usage == nil || *next.Status.Usage != *t.Status.Usage) {
		r.usageLimiter.RecordWrite(t.Name, r.Now())
	}
	return reconcile.Result{RequeueAfter: requeueAfter}, nil
}

// recordClaim writes status.namespaceState and the Tenant's target exclusions. It must succeed
// before the agent gets its permissions.
// A Tenant whose namespace loses its label stays in effect until another Tenant has claimed the
// namespace, because its agent can still write there.
func (r *Reconciler) recordClaim(ctx context.Context, t *v1alpha1.Tenant, namespace *metav1.PartialObjectMetadata, owned bool) error {
	old := t.DeepCopy()
	if r.exclusions != nil {
		if err := r.exclusions.setStatus(ctx, t); err != nil {
			return err
		}
	}

	if owned {
		t.Status.NamespaceState = v1alpha1.NamespaceClaimed
	} else if name := namespace.Labels[v1alpha1.LabelTenant]; name != "" {
		owner := &v1alpha1.Tenant{}
		err := r.Client.Get(ctx, types.NamespacedName{Name: name}, owner)
		if client.IgnoreNotFound(err) != nil {
			return err
		}
		if err == nil && owner.InEffect() && owner.NamespaceName() == namespace.Name {
			t.Status.NamespaceState = v1alpha1.NamespaceUnclaimed
		}
	}
	_, err := kube.PatchStatus(ctx, r.Client, old, t)
	return err
}

// overlappingPools returns the sorted names of the AddressPools for the Tenant's Degraded condition,
// which warns that allocated addresses cannot be targets. A pool counts only if it contains the first
// address of one of the targetCIDRs. In layer 2 mode, a pool normally lies further inside the Nodes'
// subnet, so warning of every overlap would flag correct setups.
func (r *Reconciler) overlappingPools(ctx context.Context, t *v1alpha1.Tenant) ([]string, error) {
	pools := &v1alpha1.AddressPoolList{}
	if err := r.Client.List(ctx, pools, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing AddressPools: %w", err)
	}
	overlaps := func(s string) bool {
		pool, err := ipam.ParseRange(s)
		return err == nil && slices.ContainsFunc(t.Spec.TargetCIDRs, func(cidr string) bool {
			targets, err := ipam.ParseRange(cidr)
			return err == nil && pool.Contains(targets.First)
		})
	}
	var out []string
	for i := range pools.Items {
		if p := &pools.Items[i]; slices.ContainsFunc(p.Spec.Ranges, overlaps) {
			out = append(out, p.Name)
		}
	}
	slices.Sort(out)
	return out, nil
}

// namespace returns the Tenant's namespace, or nil if it does not exist.
func (r *Reconciler) namespace(ctx context.Context, t *v1alpha1.Tenant) (*metav1.PartialObjectMetadata, error) {
	n := &metav1.PartialObjectMetadata{}
	n.SetGroupVersionKind(kube.NamespaceKind)
	switch err := r.Client.Get(ctx, types.NamespacedName{Name: t.NamespaceName()}, n); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading namespace %s: %w", t.NamespaceName(), err)
	}
	return n, nil
}

// ensureRBAC reconciles the agent's ServiceAccount and RoleBinding.
func (r *Reconciler) ensureRBAC(ctx context.Context, t *v1alpha1.Tenant) error {
	account := serviceAccount(t)
	if err := ensure(ctx, r.Client, account, &corev1.ServiceAccount{}, func(have *corev1.ServiceAccount) bool { return true }, nil); err != nil {
		return err
	}
	return kube.EnsureRoleBinding(ctx, r.Client, roleBinding(t))
}

// ensure creates want, or patches the existing object if it is out of date. want must have the
// Tenant label, because the cache omits objects without it.
func ensure[T client.Object](ctx context.Context, c client.Client, want, have T, isCurrent func(T) bool, update func(T)) error {
	key := client.ObjectKeyFromObject(want)
	switch err := c.Get(ctx, key, have); {
	case apierrors.IsNotFound(err):
		if err := c.Create(ctx, want, client.FieldOwner(kube.FieldManager)); err != nil {
			return fmt.Errorf("creating %T %s: %w", want, key, err)
		}
		return nil
	case err != nil:
		return fmt.Errorf("reading %T %s: %w", want, key, err)
	}
	if isCurrent(have) {
		return nil
	}
	old, ok := have.DeepCopyObject().(T)
	if !ok {
		return fmt.Errorf("copying %T %s", want, key)
	}
	update(have)
	if err := c.Patch(ctx, have, client.MergeFrom(old), client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("patching %T %s: %w", want, key, err)
	}
	return nil
}

// collectUsage records in f the Tenant's quota usage and the LoadBalancers whose Service is
// missing.
func (r *Reconciler) collectUsage(ctx context.Context, t *v1alpha1.Tenant, f *statusInputs) error {
	u := r.Allocator.UsageOf(t.NamespaceName())
	f.usage = v1alpha1.TenantUsage{LoadBalancers: int32(u.LoadBalancers + r.Services(t.NamespaceName())), Addresses: int32(u.Addresses), Ports: int32(u.Ports)}
	groups := &v1alpha1.TargetGroupList{}
	if err := r.Client.List(ctx, groups, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing the TargetGroups of Tenant %s: %w", t.Name, err)
	}
	counted := make([]*v1alpha1.TargetGroup, 0, len(groups.Items))
	for i := range groups.Items {
		counted = append(counted, &groups.Items[i])
	}
	f.usage.Targets = int32(translate.CountTargets(counted))

	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.MatchingFields{retainedByNamespace: t.NamespaceName()}, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing the LoadBalancers of Tenant %s: %w", t.Name, err)
	}
	for i := range list.Items {
		f.missing = append(f.missing, list.Items[i].Name)
	}
	slices.Sort(f.missing)

	user, err := kube.FindLoadBalancerOrRoute(ctx, r.Client, client.InNamespace(t.NamespaceName()))
	f.inUse = user != nil
	return err
}

// deletionBlockers returns the sorted names of the LoadBalancers, and of the Routes on shared
// addresses, that block the Tenant's deletion. A suspended Tenant has none.
func (r *Reconciler) deletionBlockers(ctx context.Context, t *v1alpha1.Tenant, namespace *metav1.PartialObjectMetadata, owned bool) (loadBalancers, routes []string, err error) {
	if !owned || namespace.DeletionTimestamp != nil || t.Spec.Suspend {
		return nil, nil, nil
	}
	list, routeList := &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}
	if err := r.Client.List(ctx, list, client.InNamespace(namespace.Name), client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing the LoadBalancers of Tenant %s: %w", t.Name, err)
	}
	if err := r.Client.List(ctx, routeList, client.InNamespace(namespace.Name), client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing the Routes of Tenant %s: %w", t.Name, err)
	}
	for i := range list.Items {
		if l := &list.Items[i]; l.DeletionTimestamp == nil {
			loadBalancers = append(loadBalancers, l.Name)
		}
	}
	for i := range routeList.Items {
		if x := &routeList.Items[i]; x.DeletionTimestamp == nil && x.Spec.LoadBalancer == "" {
			routes = append(routes, x.Name)
		}
	}
	slices.Sort(loadBalancers)
	slices.Sort(routes)
	return loadBalancers, routes, nil
}

// delete removes the Tenant's resources and then its finalizer. It deletes the namespace only if
// the manager created it.
func (r *Reconciler) delete(ctx context.Context, t *v1alpha1.Tenant, namespace *metav1.PartialObjectMetadata, owned bool) error {
	if !controllerutil.ContainsFinalizer(t, Finalizer) {
		return nil
	}
	if owned {
		list := &clusterv1.LoadBalancerList{}
		if err := r.Client.List(ctx, list, client.InNamespace(namespace.Name), client.UnsafeDisableDeepCopy); err != nil {
			return fmt.Errorf("listing the LoadBalancers of Tenant %s: %w", t.Name, err)
		}
		// Revoke the agent's permissions first, or it would recreate the LoadBalancers.
		if err := r.revokeAgent(ctx, t); err != nil {
			return err
		}
		for i := range list.Items {
			if l := &list.Items[i]; l.DeletionTimestamp == nil {
				if err := r.Client.Delete(ctx, l.DeepCopy(), client.Preconditions{UID: &l.UID}); client.IgnoreNotFound(err) != nil {
					return fmt.Errorf("deleting LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
				}
			}
		}
		if held := r.Allocator.UsageOf(namespace.Name).Addresses; len(list.Items) > 0 || held > 0 {
			return r.reportDeleting(ctx, t, len(list.Items), held)
		}
		if namespace.Annotations[annotationCreatedBy] != "" {
			uid := namespace.UID
			gone := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace.Name}}
			if err := r.Client.Delete(ctx, gone, client.Preconditions{UID: &uid}); client.IgnoreNotFound(err) != nil {
				return fmt.Errorf("deleting namespace %s: %w", namespace.Name, err)
			}
		} else {
			published := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: namespace.Name, Name: tenantcopy.Name}}
			for _, o := range []client.Object{serviceAccount(t), resourceQuota(t), published} {
				if err := r.Client.Delete(ctx, o); client.IgnoreNotFound(err) != nil {
					return fmt.Errorf("deleting %T %s of Tenant %s: %w", o, o.GetName(), t.Name, err)
				}
			}
		}
	}
	if err := kube.RemoveFinalizer(ctx, r.Client, t, Finalizer); err != nil {
		return err
	}
	r.forgetAgent(t.Name)
	r.Logger.Info("cleaned up deleted Tenant", "tenant", t.Name)
	return nil
}

// revokeAgent deletes the agent's permissions. They include other RoleBindings with the Tenant's label
// and the agent's role, such as the one that the hub's chart creates for its own agent.
func (r *Reconciler) revokeAgent(ctx context.Context, t *v1alpha1.Tenant) error {
	bindings := &rbacv1.RoleBindingList{}
	if err := r.Client.List(ctx, bindings, client.InNamespace(t.NamespaceName()), client.MatchingLabels{v1alpha1.LabelTenant: t.Name}); err != nil {
		return fmt.Errorf("listing the RoleBindings of Tenant %s: %w", t.Name, err)
	}
	objects := []client.Object{roleBinding(t)}
	for i, binding := range bindings.Items {
		if binding.RoleRef.Name == AgentRole && binding.Name != v1alpha1.AgentServiceAccount {
			objects = append(objects, &bindings.Items[i])
		}
	}

	for _, o := range objects {
		if err := r.Client.Delete(ctx, o); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting %T %s: %w", o, o.GetName(), err)
		}
	}
	return nil
}

// reportDeleting writes the number of remaining LoadBalancers and addresses to the Ready condition.
func (r *Reconciler) reportDeleting(ctx context.Context, t *v1alpha1.Tenant, loadBalancers, addresses int) error {
	next := t.DeepCopy()
	next.Status = deletingStatus(t, loadBalancers, addresses, r.Allocator.BlockingProxies(ipam.Scope{Namespace: t.NamespaceName()}))
	if _, err := kube.PatchStatus(ctx, r.Client, t, next); err != nil {
		return fmt.Errorf("tenant %s: %w", t.Name, err)
	}
	return nil
}

// observeAgent records the state of the agent's Lease in f. It returns the time until an agent
// would count as disconnected, or 0 if no timeout is pending.
func (r *Reconciler) observeAgent(ctx context.Context, t *v1alpha1.Tenant, f *statusInputs) (time.Duration, error) {
	lease, err := r.lease(ctx, t)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || lease == nil {
		delete(r.agents, t.Name)
		return 0, err
	}
	renewal := ""
	if lease.Spec.RenewTime != nil {
		renewal = lease.Spec.RenewTime.UTC().Format(time.RFC3339Nano)
	}
	s := r.agents[t.Name]
	if s.tenant != t.UID {
		s = heartbeats{tenant: t.UID}
	}
	if v := lease.Annotations[v1alpha1.AnnotationVersion]; versionPattern.MatchString(v) {
		s.version = v
	}

	timeout := tenancy.AgentTimeout(lease)
	connected := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected)
	if s.agent.seen.IsZero() && connected != nil && connected.Reason == v1alpha1.ReasonAgentLeaseExpired {
		// The previous manager saw the Lease expire, so it stays expired until the agent renews it.
		s.agent = heartbeat{value: renewal, seen: r.Now().Add(-timeout)}
	}
	left := s.agent.observe(renewal, r.Now(), timeout)
	f.lease, f.leaseExpired = lease, left <= 0
	requeueAfter := max(left, 0)
	if value := lease.Annotations[v1alpha1.AnnotationRejectedCluster]; value != "" {
		if left := s.rejected.observe(value, r.Now(), rejectionTimeout); left > 0 {
			f.rejectedCluster, _, _ = strings.Cut(value, " ")
			requeueAfter = cmp.Or(min(requeueAfter, left), left)
		}
	}
	r.agents[t.Name] = s
	return requeueAfter, nil
}

func (r *Reconciler) forgetAgent(tenant string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.agents, tenant)
}

// observe records the current value and returns the time until the heartbeat expires.
func (s *heartbeat) observe(value string, now time.Time, timeout time.Duration) time.Duration {
	if s.seen.IsZero() || s.value != value {
		*s = heartbeat{value, now}
	}
	return timeout - now.Sub(s.seen)
}

// rejectionTimeout is how long the attempt of an agent in the wrong cluster is reported. Such an agent tries
// again at least once a minute.
const rejectionTimeout = 150 * time.Second
