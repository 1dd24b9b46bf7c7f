package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// Each change of keys reconfigures all proxies, so a Tenant gets keyBurst changes, and one more per keyInterval.
	keyBurst    = 10
	keyInterval = 30 * time.Second
	// reportGrace is how long TunnelConnected stays true while a proxy's report is outdated, as after a restart.
	reportGrace = 30 * time.Second
	// startupGrace is how long a new tunnel may take to connect before its Tenant gets a warning event.
	startupGrace = 2 * time.Minute
	// recheckInterval applies while a tunnel is in a transitional state. A check reads only the cache.
	recheckInterval = 2 * time.Second
	// drainMargin lets the proxies apply the removal of the last alias, which starts their drain timeouts.
	drainMargin = 10 * time.Second
	// maxClasses is the limit of status.tunnelConnectedClasses.
	maxClasses = 64
)

// tenantReconciler writes status.tunnel and TunnelConnected. It must have only one worker.
type tenantReconciler struct {
	Controllers
	client    client.Client
	reader    client.Reader
	events    kube.Recorder[*v1alpha1.Tenant]
	connected *prometheus.GaugeVec
	queue     kube.Queue

	// registry is nil until the first Tenant needs it.
	registry *registry
	states   map[string]*tenantState
	// names maps the namespaces of the Tenants in states to their names, for the watches.
	names sync.Map
	// proxies is the state at the last call of proxiesChanged. No other method may use it.
	proxies []proxyState
}

type tenantState struct {
	uid        types.UID
	namespace  string
	keyChanges *rate.Limiter
	// accepted holds the last keys that counted against keyChanges, so that retrying a write is free.
	accepted []v1alpha1.TunnelConnector
	// version is a resource version of the Tenant that has the current status.tunnel.
	version proxystate.Version
	// unknownSince is zero while the proxies' reports are complete.
	unknownSince time.Time
	// classUnknownSince is the same for each class.
	classUnknownSince map[string]time.Time
	// unusedSince is zero while the tunnel is wanted or has targets. A new leader starts again.
	unusedSince time.Time
	// startingSince is when the first keys arrived. It is zero once the tunnel has connected.
	startingSince time.Time
	// eventDelayed is true while the event for the current condition waits for startupGrace.
	eventDelayed bool
}

// proxyState holds the properties of a proxy that affect all tunnels.
type proxyState struct {
	name, instance           string
	active, reported, frozen bool
	unconfirmed              []string
	status                   *v1alpha1.ProxyTunnel
}

// proxiesChanged enqueues the Tenants whose tunnel reports have changed. It enqueues all Tenants with a tunnel
// if a proxy has changed in a way that affects them all.
func (r *tenantReconciler) proxiesChanged(c proxytracker.Change) {
	for _, namespace := range c.Tunnels {
		r.enqueueNamespace(namespace)
	}

	var proxies []proxyState
	for _, p := range r.Tracker.All() {
		proxies = append(proxies, proxyState{p.Name, p.InstanceID, isActive(p), p.Reported, p.Frozen(), p.UnconfirmedNamespaces, p.Tunnel})
	}
	if !reflect.DeepEqual(proxies, r.proxies) {
		r.proxies = proxies
		r.enqueueAll()
	}
}

func (r *tenantReconciler) enqueueNamespace(namespace string) {
	if name, ok := r.names.Load(namespace); ok {
		r.queue.Add("", name.(string))
	}
}

func (r *tenantReconciler) enqueueAll() {
	for _, name := range r.names.Range {
		r.queue.AddLowPriority("", name.(string))
	}
}

// Reconcile publishes the alias block and connector keys of one Tenant and reports whether its tunnel is
// connected, or removes both once the tunnel is no longer needed.
func (r *tenantReconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	t := &v1alpha1.Tenant{}
	if err := r.client.Get(ctx, req.NamespacedName, t); err != nil {
		if apierrors.IsNotFound(err) {
			r.forget(req.Name)
		}
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if err := r.loadRegistry(ctx); err != nil {
		return reconcile.Result{}, err
	}
	state := r.stateOf(t)

	needed, err := r.needsTunnel(ctx, t, state)
	if err != nil {
		return reconcile.Result{}, err
	}
	if !needed {
		return reconcile.Result{}, r.remove(ctx, t)
	}
	r.names.Store(state.namespace, t.Name)

	next := t.DeepCopy()
	observed, err := r.update(ctx, next, state)
	if err != nil {
		return reconcile.Result{}, err
	}
	condition := state.withGrace(connectedCondition(t), observed, time.Now())
	conditions.Set(&next.Status.Conditions, t.Generation, v1alpha1.ConditionTunnelConnected,
		condition.Status, condition.Reason, condition.Message)
	if _, err := kube.PatchStatusWithLock(ctx, r.client, t, next); err != nil {
		return reconcile.Result{}, err
	}

	if !equality.Semantic.DeepEqual(t.Status.Tunnel, next.Status.Tunnel) {
		state.version = versionOf(next)
		if keys := keysOf(connectorsOf(next)); len(keys) > 0 { // The keys of a suspended Tenant stay reserved.
			r.registry.releaseKeysExcept(t.UID, keys)
		}
	}
	r.report(t, condition)
	if state.takeEvent(connectedCondition(t), condition, time.Now()) {
		r.recordEvent(t, condition)
	}

	if observed.Reason == v1alpha1.ReasonTunnelConnected && t.Spec.Tunnel {
		return reconcile.Result{}, nil
	}
	return reconcile.Result{RequeueAfter: recheckInterval}, nil
}

// loadRegistry builds the registry on first use. It reads the Tenants from the API server, because the cache
// may lack the last writes of the previous leader.
func (r *tenantReconciler) loadRegistry(ctx context.Context) error {
	if r.registry != nil {
		return nil
	}
	list := &v1alpha1.TenantList{}
	if err := r.reader.List(ctx, list); err != nil {
		return fmt.Errorf("listing Tenants: %w", err)
	}
	r.registry = newRegistry(r.AliasRange, slices.Collect(tenancy.Items(list.Items)))
	for t := range tenancy.Items(list.Items) {
		if hasTunnel(t) {
			r.stateOf(t)
		}
	}
	return nil
}

func (r *tenantReconciler) stateOf(t *v1alpha1.Tenant) *tenantState {
	if state := r.states[t.Name]; state == nil || state.uid != t.UID {
		r.forget(t.Name)
		r.states[t.Name] = newTenantState(t)
	}
	return r.states[t.Name]
}

func newTenantState(t *v1alpha1.Tenant) *tenantState {
	return &tenantState{
		uid:        t.UID,
		namespace:  t.NamespaceName(),
		keyChanges: rate.NewLimiter(rate.Every(keyInterval), keyBurst),
		version:    versionOf(t),
	}
}

func (r *tenantReconciler) forget(name string) {
	if state := r.states[name]; state != nil {
		r.registry.release(state.uid, time.Now())
		r.names.CompareAndDelete(state.namespace, name)
		r.connected.DeleteLabelValues(name)
		delete(r.states, name)
	}
}

// needsTunnel reports whether a Tenant must have a tunnel. After spec.tunnel is turned off, the tunnel stays
// until no TargetGroup uses it and its connections have had time to drain.
func (r *tenantReconciler) needsTunnel(ctx context.Context, t *v1alpha1.Tenant, state *tenantState) (bool, error) {
	if t.Spec.Tunnel || !t.InEffect() {
		state.unusedSince = time.Time{}
		return t.InEffect(), nil
	}
	groups, balancers := &v1alpha1.TargetGroupList{}, &clusterv1.LoadBalancerList{}
	pools, poolsErr := r.poolsOf(ctx, t)
	if err := errors.Join(poolsErr,
		r.client.List(ctx, groups, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy),
		r.client.List(ctx, balancers, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy),
	); err != nil {
		return false, fmt.Errorf("finding the users of the tunnel: %w", err)
	}

	if slices.ContainsFunc(groups.Items, func(g v1alpha1.TargetGroup) bool { return translate.UsesTunnel(&g, t) }) {
		state.unusedSince = time.Time{}
		return true, nil
	}
	return state.isDraining(t, pools, balancers.Items, time.Now()), nil
}

// isDraining reports whether a tunnel without targets may still carry connections. Proxies do not report the
// connections of removed targets, so it waits for the longest drain timeout of the Tenant's LoadBalancers and
// Routes.
func (s *tenantState) isDraining(t *v1alpha1.Tenant, pools []poolView, balancers []clusterv1.LoadBalancer, now time.Time) bool {
	if s.unusedSince.IsZero() {
		s.unusedSince = now
	}

	var longest time.Duration
	for _, pool := range pools {
		longest = max(longest, translate.TunnelDrainTimeout(&clusterv1.LoadBalancer{}, pool.class, t)) // For Routes.
		for l := range tenancy.Items(balancers) {
			longest = max(longest, translate.TunnelDrainTimeout(l, pool.class, t))
		}
	}
	return len(connectorsOf(t)) > 0 && now.Sub(s.unusedSince) < longest+drainMargin
}

// remove clears the tunnel from a Tenant's status, and then releases its block and keys.
func (r *tenantReconciler) remove(ctx context.Context, t *v1alpha1.Tenant) error {
	next := t.DeepCopy()
	next.Status.Tunnel, next.Status.TunnelConnectedClasses = nil, nil
	meta.RemoveStatusCondition(&next.Status.Conditions, v1alpha1.ConditionTunnelConnected)
	if _, err := kube.PatchStatusWithLock(ctx, r.client, t, next); err != nil {
		return err
	}
	r.forget(t.Name)
	return nil
}

// update sets t's status.tunnel, from which the proxies learn the Tenant's block of aliases and its
// connectors' WireGuard keys. The agent offers those keys in annotations on its Lease. update returns the
// TunnelConnected condition, and the caller writes t to the hub.
func (r *tenantReconciler) update(ctx context.Context, t *v1alpha1.Tenant, state *tenantState) (metav1.Condition, error) {
	old := t.Status.Tunnel
	block, ok := r.registry.allocate(t, time.Now())
	if !ok {
		t.Status.Tunnel, t.Status.TunnelConnectedClasses = nil, nil
		return down(v1alpha1.ReasonTunnelUnavailable,
			"%s has no free block of aliases. Ask the hub administrator to widen --tunnel-alias-range.", r.AliasRange), nil
	}

	lease := &coordinationv1.Lease{}
	err := r.client.Get(ctx, client.ObjectKey{Namespace: state.namespace, Name: v1alpha1.AgentLease}, lease)
	if client.IgnoreNotFound(err) != nil {
		return metav1.Condition{}, fmt.Errorf("reading the agent's Lease: %w", err)
	}
	connectors, rejection := state.acceptKeys(r.registry, t, lease.Annotations, r.Tracker.All(), time.Now())
	t.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: block.String(), Connectors: connectors}

	pools, err := r.poolsOf(ctx, t)
	if err != nil {
		return metav1.Condition{}, err
	}
	version := state.version
	if !equality.Semantic.DeepEqual(old, t.Status.Tunnel) {
		version = notWritten
	}
	t.Status.TunnelConnectedClasses = state.connectedClasses(t, version, pools, time.Now())
	condition := evaluate(t, version, pools)
	if rejection != "" {
		condition.Reason = v1alpha1.ReasonTunnelKeysRejected
		condition.Message = "The hub has rejected the agent's tunnel keys because " + rejection + ". Check the agent's logs."
	}
	return condition, nil
}

// acceptKeys validates the connector keys that an agent has published in the annotations of its Lease, and
// returns the connectors for the Tenant's status. If the keys are malformed, belong to someone else or change
// too often, it returns the previous connectors and the cause. A suspended Tenant gets no connectors.
func (s *tenantState) acceptKeys(
	owners *registry, t *v1alpha1.Tenant, annotations map[string]string, proxies []*proxystate.Proxy, now time.Time,
) (connectors []v1alpha1.TunnelConnector, rejection string) {
	previous := connectorsOf(t)
	if !owners.claimKeys(t.UID, previous) {
		previous = nil
	}

	wanted, valid := parseConnectors(annotations[v1alpha1.AnnotationTunnelConnectors])
	switch {
	case t.Spec.Suspend || valid && len(wanted) == 0:
		s.accepted = nil
		return nil, ""
	case annotations[v1alpha1.AnnotationClusterUID] != t.BoundClusterUID(): // AgentConnected reports this.
		return previous, ""
	case !valid:
		return previous, "they are malformed"
	case slices.Equal(wanted, previous):
		return previous, ""
	case !owners.canClaim(t.UID, wanted, proxies):
		return previous, "another cluster or a proxy has one of them"
	case !slices.Equal(wanted, s.accepted) && !s.keyChanges.AllowN(now, 1):
		return previous, "they change too often"
	}
	s.accepted = wanted
	owners.claimKeys(t.UID, wanted)
	return wanted, ""
}

// withGrace returns the TunnelConnected condition to write. If the observed status is Unknown, for example
// while a proxy restarts, it keeps an old True condition for reportGrace. old may be nil.
func (s *tenantState) withGrace(old *metav1.Condition, observed metav1.Condition, now time.Time) metav1.Condition {
	if observed.Status != metav1.ConditionUnknown {
		s.unknownSince = time.Time{}
		return observed
	}
	if s.unknownSince.IsZero() {
		s.unknownSince = now
	}
	if old != nil && old.Status == metav1.ConditionTrue && now.Sub(s.unknownSince) < reportGrace {
		return *old
	}
	return observed
}

// connectedClasses returns the classes for which the tunnel works. Each has its own reportGrace. The result
// goes into status.tunnelConnectedClasses, so that a tunnel that is down for one proxy pool is not reported
// on the LoadBalancers and Routes of the others.
func (s *tenantState) connectedClasses(t *v1alpha1.Tenant, version proxystate.Version, pools []poolView, now time.Time) []string {
	var names []string
	unknownSince := map[string]time.Time{}
	for _, pool := range pools {
		name, status := pool.class.Name, evaluate(t, version, []poolView{pool}).Status
		connected := status == metav1.ConditionTrue
		if status == metav1.ConditionUnknown {
			unknownSince[name] = cmp.Or(s.classUnknownSince[name], now)
			connected = slices.Contains(t.Status.TunnelConnectedClasses, name) && now.Sub(unknownSince[name]) < reportGrace
		}
		// If only some proxies lose the tunnel, they leave its addresses to the others, or report the failure themselves.
		if slices.Contains(t.Status.TunnelConnectedClasses, name) && !t.Spec.Suspend && pool.connectedProxy(t, version) != "" {
			connected = true
		}
		if connected && len(names) < maxClasses {
			names = append(names, name)
		}
	}
	s.classUnknownSince = unknownSince
	return names
}

// report sets the Tenant's metric from its TunnelConnected condition. A suspended Tenant has no series.
func (r *tenantReconciler) report(old *v1alpha1.Tenant, c metav1.Condition) {
	value := 0.0
	if c.Status == metav1.ConditionTrue {
		value = 1
	}
	if old.Spec.Suspend {
		r.connected.DeleteLabelValues(old.Name)
	} else {
		r.connected.WithLabelValues(old.Name).Set(value)
	}
}

// takeEvent reports whether to emit an event for condition c now, and assumes that the caller does. before is
// the previous condition, or nil. Each change of the reason gets one event, unless the status is Unknown.
// Failures that are normal while a new tunnel connects are reported only if they outlast startupGrace.
func (s *tenantState) takeEvent(before *metav1.Condition, c metav1.Condition, now time.Time) bool {
	if before == nil || before.Reason == v1alpha1.ReasonWaitingForConnectors {
		s.startingSince = now
	}

	starting := false
	switch c.Reason {
	case v1alpha1.ReasonTunnelConnected:
		s.startingSince = time.Time{}
	case v1alpha1.ReasonTunnelUnavailable, clusterv1.ReasonTunnelDown, v1alpha1.ReasonConnectorUnreachable:
		starting = now.Sub(s.startingSince) < startupGrace // A healthy tunnel passes through these states.
	}

	unreported := s.eventDelayed || before == nil || before.Reason != c.Reason
	s.eventDelayed = unreported && starting
	return unreported && !starting && c.Status != metav1.ConditionUnknown
}

func (r *tenantReconciler) recordEvent(t *v1alpha1.Tenant, c metav1.Condition) {
	switch c.Reason {
	case v1alpha1.ReasonTunnelConnected, v1alpha1.ReasonWaitingForConnectors:
		r.events.Event(t, "Normal", c.Reason, c.Message)
	default:
		r.events.Event(t, "Warning", c.Reason, diagnostic.Shorten(c.Message, conditions.MaxMessage))
	}
}

// poolsOf returns the proxy pools of a Tenant's LoadBalancers and Routes. Without any, it returns the pool of
// its default class, or else all that it can use. Only the proxies of these pools count for the Tenant's
// TunnelConnected condition.
func (r *tenantReconciler) poolsOf(ctx context.Context, t *v1alpha1.Tenant) ([]poolView, error) {
	classes, balancers, routes := &v1alpha1.LoadBalancerClassList{}, &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}
	if err := errors.Join(
		r.client.List(ctx, classes, client.UnsafeDisableDeepCopy),
		r.client.List(ctx, balancers, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy),
		r.client.List(ctx, routes, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy),
	); err != nil {
		return nil, fmt.Errorf("finding the Tenant's classes: %w", err)
	}

	allowed, used := sets.New[string](), sets.New[string]()
	for class := range tenancy.Items(classes.Items) {
		if class.Spec.Proxy != nil && t.AllowsClass(class.Name) {
			allowed.Insert(class.Name)
		}
	}
	for l := range tenancy.Items(balancers.Items) {
		used.Insert(l.Spec.ClassName)
	}
	for route := range tenancy.Items(routes.Items) {
		used.Insert(route.Spec.ClassName)
	}
	used = used.Intersection(allowed)
	if name := tenancy.DefaultClass(t, tenancy.Items(classes.Items)); len(used) == 0 && allowed.Has(name) {
		used.Insert(name)
	} else if len(used) == 0 {
		used = allowed
	}

	var pools []poolView
	for class := range tenancy.Items(classes.Items) {
		if !used.Has(class.Name) {
			continue
		}
		pool := poolView{class: class, proxies: r.Tracker.Pool(class.Spec.Proxy.Pool), entry: &clusterv1.LoadBalancer{}}
		key := client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: entryName(class.Spec.Proxy.Pool)}
		if err := r.client.Get(ctx, key, pool.entry); client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("reading LoadBalancer %s: %w", key, err)
		}
		pools = append(pools, pool)
	}
	slices.SortFunc(pools, func(a, b poolView) int { return cmp.Compare(a.class.Name, b.class.Name) })
	return pools, nil
}
