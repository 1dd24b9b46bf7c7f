// Package route writes the status of Routes, from which users learn whether their Ingress or Gateway API route
// works. It repeats the proxies' validation and budget decisions, and combines them with the proxies' reports
// or with the status from another backend.
//
// Start at Reconciler.Reconcile. Reconciler.read gathers the inputs, and inputs.describe computes the status.
package route

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "route"

// waitingDelay is how long a Route waits for proxies before its status says so. Proxies normally
// answer sooner, which saves a write.
const waitingDelay = 2 * time.Second

// Reconciler writes the status of Routes.
type Reconciler struct {
	client   client.Client
	tracker  *proxytracker.Tracker
	versions *kube.Versions
	backends backend.Registry
	queue    kube.Queue
	budgets  *budgets
	skipped  proxytracker.Skipped
	// delegations saves reading all Tenants for each Route.
	delegations kube.Memo[tenancy.Delegations]

	mu sync.Mutex
	// waiting holds the Routes whose status is not final.
	waiting map[types.NamespacedName]waitingRoute
}

type waitingRoute struct {
	since time.Time
	// pool is the proxy pool that the Route waits for, or "".
	pool string
}

// New returns the Reconciler that writes the status of Routes. That status depends on what the proxies have
// applied and reported, so it subscribes to tracker and queues the affected Routes, with priority for those
// that wait for proxies.
func New(c client.Client, tracker *proxytracker.Tracker, versions *kube.Versions, backends backend.Registry) *Reconciler {
	r := &Reconciler{
		client:   c,
		tracker:  tracker,
		versions: versions,
		backends: backends,
		waiting:  map[types.NamespacedName]waitingRoute{},
	}
	r.budgets = &budgets{client: c, requeue: r.queue.Add, namespaces: map[string]namespaceBudgets{}}
	tracker.Subscribe(func(c proxytracker.Change) {
		for _, key := range r.waitingFor(c.Pools) {
			r.queue.Add(key.Namespace, key.Name)
		}
		for _, key := range r.skipped.Changed(tracker, c) {
			r.queue.AddLowPriority(key.Namespace, key.Name)
		}
		for key := range c.Routes {
			r.queue.AddLowPriority(key.Namespace, key.Name)
		}
	})
	return r
}

// inputs holds what the status of a Route depends on. Missing objects are nil.
type inputs struct {
	route    *v1alpha1.Route
	tenant   *v1alpha1.Tenant
	class    *v1alpha1.LoadBalancerClass
	parent   *clusterv1.LoadBalancer
	groups   []v1alpha1.TargetGroup
	problems []lb.Problem
	proxies  proxystate.Programmed
	// admittedGeneration is 0 if the Route is invalid or exceeds its budget.
	admittedGeneration int64
	// delegated replaces parent and proxies if a backend.RouteBackend serves the Route.
	delegated *backend.RouteStatus
}

// Reconcile writes one Route's status, from which users learn whether their Ingress or Gateway API route
// works. It withholds a transient state, such as waiting for proxies, for waitingDelay. Proxies normally
// answer sooner, which saves a write.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	route := &v1alpha1.Route{}
	if err := r.client.Get(ctx, req.NamespacedName, route); err != nil {
		r.stopWaiting(req.NamespacedName)
		r.budgets.forget(req.NamespacedName)
		r.skipped.Forget(req.NamespacedName)
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	waited := r.markWaiting(req.NamespacedName)
	in, err := r.read(ctx, route)
	if err != nil {
		return reconcile.Result{}, err
	}
	next := route.DeepCopy()
	switch reason := in.describe(&next.Status); {
	case !clusterv1.IsTransient(reason) && !in.hasPartialRejection():
		r.stopWaiting(req.NamespacedName)
	case waited < waitingDelay:
		return reconcile.Result{RequeueAfter: waitingDelay - waited}, nil
	}
	// Use optimistic locking, so that this status is not written to a recreated Route with the same name and
	// generation.
	_, err = kube.PatchStatusWithLock(ctx, r.client, route, next)
	return reconcile.Result{}, err
}

// markWaiting records that a Route waits for its final status, and returns how long it has waited so far.
// Reconcile writes a transient status, such as WaitingForProxies, only after waitingDelay. Proxies normally
// answer sooner, which saves a write.
func (r *Reconciler) markWaiting(key types.NamespacedName) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	entry, ok := r.waiting[key]
	if !ok {
		entry.since = time.Now()
		r.waiting[key] = entry
	}
	return time.Since(entry.since)
}

func (r *Reconciler) stopWaiting(key types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, key)
}

// awaitPool returns the proxies of a pool, and makes their later changes enqueue a waiting Route.
func (r *Reconciler) awaitPool(key types.NamespacedName, pool string) []*proxystate.Proxy {
	r.mu.Lock()
	r.waiting[key] = waitingRoute{since: r.waiting[key].since, pool: pool}
	r.mu.Unlock()

	return r.tracker.Pool(pool)
}

// waitingFor returns the Routes that wait for the proxies of one of the pools.
func (r *Reconciler) waitingFor(pools map[string]struct{}) (keys []types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for key, entry := range r.waiting {
		if _, listed := pools[entry.pool]; listed {
			keys = append(keys, key)
		}
	}
	return keys
}

// get reads an object. It returns nil and no error if the object does not exist.
func get[T any, P interface {
	*T
	client.Object
}](ctx context.Context, c client.Reader, key types.NamespacedName) (P, error) {
	o := P(new(T))
	if err := c.Get(ctx, key, o); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return o, nil
}

func (r *Reconciler) currentDelegations(ctx context.Context) (tenancy.Delegations, error) {
	return r.delegations.Get(func() (tenancy.Delegations, error) { return overlap.AllDelegations(ctx, r.client) })
}

// read gathers the inputs for a Route's status, and records the Route in its budget. It reads the proxies'
// state and the parent LoadBalancer only for a valid, admitted Route that Fairlead's proxies serve.
func (r *Reconciler) read(ctx context.Context, route *v1alpha1.Route) (in inputs, err error) {
	in.route = route
	tenant, err := kube.TenantOf(ctx, r.client, route.Namespace)
	if err != nil {
		return in, err
	}
	delegations, err := r.currentDelegations(ctx)
	if err != nil {
		return in, err
	}
	groups := &v1alpha1.TargetGroupList{}
	if err := r.client.List(ctx, groups, client.InNamespace(route.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return in, fmt.Errorf("listing TargetGroups: %w", err)
	}
	if in.class, err = get[v1alpha1.LoadBalancerClass](ctx, r.client, types.NamespacedName{Name: route.Spec.ClassName}); err != nil {
		return in, err
	}
	owner := routeOwner{
		tenant:      tenant,
		delegations: func() tenancy.Delegations { return delegations },
	}
	model, problems := translate.Route(route, in.class, tenant, owner.delegations)
	result, err := r.budgets.admit(ctx, route, owner)
	if err != nil {
		return in, err
	}
	in.problems = slices.Concat(problems, budgetProblems(result))
	in.groups = groups.Items
	in.tenant = tenant
	if model == nil || result.Rejection != "" {
		return in, nil
	}

	in.admittedGeneration = route.Generation
	if b := r.backends.ForRoutes(in.class); b != nil {
		in.delegated = new(b.RouteStatus(route))
		return in, nil
	}
	need := r.settingsVersions(&in)
	for g := range tenancy.Items(groups.Items) {
		if translate.RouteSelects(route, g) && !isProgrammed(route) {
			need[proxystate.TargetGroups] = max(need[proxystate.TargetGroups], r.versions.Of(g))
		}
	}
	proxies := r.awaitPool(client.ObjectKeyFromObject(route), in.class.Spec.Proxy.Pool)
	in.proxies = proxystate.EvaluateProgrammed(route.Namespace, v1alpha1.RouteSubject(route.Name), need, proxies)
	in.parent, err = get[clusterv1.LoadBalancer](ctx, r.client, translate.ParentOf(route, in.class))
	if err != nil || in.parent == nil {
		return in, err
	}
	in.proxies.Degraded = slices.Concat(r.skippedProxies(&in), in.proxies.Degraded)
	return in, nil
}

// settingsVersions returns the resource versions of the objects that can restrict access to a Route.
func (r *Reconciler) settingsVersions(in *inputs) proxystate.Vector {
	need := proxystate.Vector{proxystate.Routes: r.versions.Of(in.route), proxystate.Classes: r.versions.Of(in.class)}
	if in.tenant != nil {
		need[proxystate.Tenants] = r.versions.Of(in.tenant)
	}
	return need
}

// skippedProxies returns warnings about unreachable proxies that may still serve an earlier version of a
// Route. Programmed does not wait for such proxies, so a new access restriction may not be in force on them.
func (r *Reconciler) skippedProxies(in *inputs) []proxystate.Problem {
	version := proxytracker.Version{
		Pool:       in.class.Spec.Proxy.Pool,
		Need:       r.settingsVersions(in),
		HasWarning: proxystate.WarnsNotInForce(in.route.Status.Conditions),
	}
	return r.skipped.Warnings(r.tracker, client.ObjectKeyFromObject(in.route), version)
}

func isProgrammed(r *v1alpha1.Route) bool {
	return conditions.IsTrue(r.Status.Conditions, clusterv1.ConditionProgrammed, r.Generation)
}

// hasFailed reports whether the status already gives a reason why the Route's generation is not programmed.
func hasFailed(r *v1alpha1.Route, reason string) bool {
	c := meta.FindStatusCondition(r.Status.Conditions, clusterv1.ConditionProgrammed)
	return c != nil && c.ObservedGeneration == r.Generation && c.Reason == reason
}

// hasPartialRejection reports whether the Route fails because a proxy rejects it, while others have yet to answer.
func (in *inputs) hasPartialRejection() bool {
	failure := in.failure()
	if failure == nil || len(in.proxies.Problems) == 0 {
		return false
	}
	return len(in.proxies.Waiting) > 0 && failure.Reason == in.proxies.Problems[0].Reason
}

// describe writes the Route's addresses and conditions to s. It returns the reason of the Programmed
// condition, or WaitingForProxies if the proxies' answers are incomplete.
func (in *inputs) describe(s *v1alpha1.RouteStatus) (reason string) {
	set := func(kind string, ok bool, p diagnostic.Problem) {
		status := metav1.ConditionFalse
		if ok {
			status = metav1.ConditionTrue
		}
		conditions.Set(&s.Conditions, in.route.Generation, kind, status, p.Reason, diagnostic.Sentence(p.Message))
	}
	s.AdmittedGeneration = in.admittedGeneration
	failure := in.failure()
	waiting := isWaiting(failure)
	if waiting && isProgrammed(in.route) {
		return failure.Reason // A restarting proxy does not undo what it has applied.
	}
	if in.hasPartialRejection() && hasFailed(in.route, failure.Reason) {
		return failure.Reason // The message must not depend on which proxy answers first.
	}

	var addresses []string
	success := clusterv1.ReasonProgrammed
	if in.delegated != nil {
		addresses, success = in.delegated.Addresses, v1alpha1.ReasonDelegated
		// A rejection must not hide that the backend has yet to report the addresses.
		waiting = waiting || isWaiting(in.delegated.Failure)
	} else if in.parent != nil {
		for _, a := range in.parent.Status.Addresses {
			addresses = append(addresses, a.Value)
		}
	}
	if failure == nil || len(s.Addresses) > 0 && !waiting {
		s.Addresses = addresses
	}
	if failure != nil {
		set(clusterv1.ConditionProgrammed, false, *failure)
		meta.RemoveStatusCondition(&s.Conditions, clusterv1.ConditionDegraded)
		return failure.Reason
	}
	set(clusterv1.ConditionProgrammed, true, diagnostic.Problem{Reason: success})
	if p := in.degradation(); p != nil {
		set(clusterv1.ConditionDegraded, true, *p)
	} else {
		set(clusterv1.ConditionDegraded, false, diagnostic.Problem{Reason: clusterv1.ReasonAsExpected})
	}
	return success
}

func isWaiting(failure *diagnostic.Problem) bool {
	return failure != nil && failure.Reason == clusterv1.ReasonWaitingForProxies
}

// parentProblem returns why the LoadBalancer that should serve the Route cannot do so, or nil.
func (in *inputs) parentProblem() *diagnostic.Problem {
	key := translate.ParentOf(in.route, in.class)
	var cause string
	switch {
	case in.parent == nil && key.Namespace == in.route.Namespace:
		return diagnostic.Problemf(clusterv1.ReasonPending, "the load balancer does not exist yet")
	case in.parent == nil:
		cause = "does not exist"
	case in.parent.Spec.ClassName != in.class.Name:
		cause = "does not have class " + in.class.Name
	case !translate.HasHTTPPorts(in.parent):
		cause = "has no HTTP port"
	default:
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonNotServed, "load balancer %s %s; ask the hub administrator to correct it", key, cause)
}

// failure returns why the Route's Programmed condition is false, or nil. The parent is the LoadBalancer that
// the Route attaches to. A delegated Route is served by a backend other than the proxies, which reports its
// own failure.
func (in *inputs) failure() *diagnostic.Problem {
	if i := slices.IndexFunc(in.problems, func(p lb.Problem) bool { return p.Effect == lb.Rejected }); i >= 0 {
		return &diagnostic.Problem{Reason: in.problems[i].Reason, Message: in.problems[i].Message}
	}
	if in.delegated != nil {
		return in.delegated.Failure
	}
	if problem := in.parentProblem(); problem != nil {
		return problem
	}
	switch ready := meta.FindStatusCondition(in.parent.Status.Conditions, clusterv1.ConditionReady); {
	case ready == nil:
		return diagnostic.Problemf(clusterv1.ReasonPending, "the load balancer has no address yet")
	case ready.Status != metav1.ConditionTrue:
		return &diagnostic.Problem{Reason: ready.Reason, Message: ready.Message}
	case len(in.proxies.Problems) > 0 && in.proxies.Problems[0].Reason == clusterv1.ReasonPending && isClosedWithPassword(in.route):
		return refusal("its password Secret or its backend is missing or invalid")
	case len(in.proxies.Problems) > 0:
		return &diagnostic.Problem{Reason: in.proxies.Problems[0].Reason, Message: in.proxies.Problems[0].Message}
	case !in.proxies.Done():
		return diagnostic.Problemf(clusterv1.ReasonWaitingForProxies, "waiting for the proxies of pool %s", in.class.Spec.Proxy.Pool)
	}
	return nil
}

// isClosedWithPassword reports whether a Route has no backend and has a password rule without a destination.
// The agent writes such a Route for an Ingress whose auth-secret is missing. Proxies report it as pending, but
// the password file that they wait for will not arrive.
func isClosedWithPassword(r *v1alpha1.Route) bool {
	closed := false
	for _, h := range r.Spec.VirtualHosts {
		for _, rule := range h.Rules {
			if rule.Backend != "" || translate.AnyBackend(rule.Split) {
				return false
			}
			closed = closed || rule.BasicAuth != nil && !translate.HasDestination(rule)
		}
	}
	return closed
}

func refusal(cause string) *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonRequestsRefused,
		"the route refuses requests because %s; see the events and conditions of its Ingress or Gateway API route", cause)
}

// inherited returns the problem in the parent LoadBalancer's Degraded condition, if it also affects the Route.
func (in *inputs) inherited() []diagnostic.Problem {
	c := meta.FindStatusCondition(in.parent.Status.Conditions, clusterv1.ConditionDegraded)
	if c == nil || c.Status != metav1.ConditionTrue {
		return nil
	}

	switch c.Reason {
	case clusterv1.ReasonNoTargets, clusterv1.ReasonNoHealthyTargets, clusterv1.ReasonTargetsUnreachable, clusterv1.ReasonTunnelDown:
		return nil // These are the targets of its TCP and UDP ports.
	case clusterv1.ReasonConnectionsFailing:
		if in.parent.Namespace != in.route.Namespace { // The example may be a client of another tenant.
			const message = "many connections to the shared load balancer fail; ask the hub administrator to run `fairlead status`"
			return []diagnostic.Problem{{Reason: c.Reason, Message: message}}
		}
	}
	return []diagnostic.Problem{{Reason: c.Reason, Message: c.Message}}
}

// withAdvice adds the next step to a proxy's report about the Route's targets.
func (in *inputs) withAdvice(p proxystate.Problem) diagnostic.Problem {
	switch p.Reason {
	case clusterv1.ReasonConnectionsFailing:
		p.Message += ". " + translate.BackendConnectionsFix(in.route.Spec.Backends)
	case clusterv1.ReasonNoHealthyTargets, clusterv1.ReasonTargetsUnreachable:
		p.Message += ". " + translate.PodsFix
	case clusterv1.ReasonBackendFailing:
		p.Message += ". " + translate.FailingPodsFix
	}
	for i := range in.groups {
		p.Message = translate.WithoutAliases(p.Message, in.groups[i].Spec.Targets)
	}
	return diagnostic.Problem{Reason: p.Reason, Message: p.Message}
}

// A severity ranks the problems in a Degraded condition. The most severe one comes first, so that a minor
// warning does not hide failing traffic.
type severity int

const (
	minorWarning severity = iota
	someRequestsFail
	accessRuleMayBeStale
	trafficFails
)

// severityOf ranks a problem for a Route's Degraded condition. The most severe one is listed first, so that a
// minor warning does not hide failing traffic.
func severityOf(p diagnostic.Problem) severity {
	switch {
	case clusterv1.IsTrafficFailure(p.Reason):
		return trafficFails
	case p.Reason == v1alpha1.ReasonLeaseExpired:
		return accessRuleMayBeStale
	case p.Reason == clusterv1.ReasonConnectionsFailing, p.Reason == clusterv1.ReasonBackendFailing:
		return someRequestsFail
	}
	return minorWarning
}

// selectedGroups iterates over the TargetGroups of the Route's backends.
func (in *inputs) selectedGroups(yield func(*v1alpha1.TargetGroup) bool) {
	for g := range tenancy.Items(in.groups) {
		if translate.RouteSelects(in.route, g) && !yield(g) {
			return
		}
	}
}

// degradation returns what does not work in a programmed Route, or nil. The result becomes the Route's
// Degraded condition. The problems are joined with the most severe first. A failed tunnel hides all others,
// apart from a proxy that lacks the last change.
func (in *inputs) degradation() *diagnostic.Problem {
	class := in.route.Spec.ClassName
	if in.class != nil {
		class = in.class.Name
	}
	if down := translate.TunnelFailure(in.tenant, class, in.selectedGroups); down != nil && len(in.route.Spec.Backends) > 0 {
		for _, p := range in.proxies.Degraded {
			if p.Reason == v1alpha1.ReasonLeaseExpired {
				down.Message = diagnostic.Sentence(down.Message) + " " + diagnostic.Sentence(p.Message)
			}
		}
		return down
	}

	var all []diagnostic.Problem
	if in.delegated != nil {
		all = slices.Clone(in.delegated.Degraded)
	} else {
		all = in.inherited()
	}
	if translate.ServesNothing(in.route.Spec.VirtualHosts) {
		all = append(all, *refusal("it has no usable backend, or an access restriction cannot be enforced"))
	}
	for _, p := range in.problems {
		all = append(all, diagnostic.Problem{Reason: p.Reason, Message: p.Message})
	}
	for _, p := range in.proxies.Degraded {
		all = append(all, in.withAdvice(p))
	}
	slices.SortStableFunc(all, func(a, b diagnostic.Problem) int { return cmp.Compare(severityOf(b), severityOf(a)) })

	var empty []diagnostic.Problem
	for _, b := range in.route.Spec.Backends {
		one := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{Backends: []v1alpha1.RouteBackend{b}}}
		if !slices.ContainsFunc(in.groups, func(g v1alpha1.TargetGroup) bool {
			return translate.RouteSelects(one, &g) && g.HasServingTarget() && !meta.IsStatusConditionFalse(g.Status.Conditions, v1alpha1.ConditionAccepted)
		}) {
			empty = append(empty, *diagnostic.Problemf(clusterv1.ReasonNoTargets, "requests to backend %s may fail because it has no usable Node or Pod; "+
				"check that Pods are ready, that Nodes lack the label node.kubernetes.io/exclude-from-external-load-balancers, and that their addresses are in the Tenant's spec.targetCIDRs", b.Name))
		}
	}
	if len(empty) == len(in.route.Spec.Backends) {
		all = slices.Concat(empty, all)
	} else {
		all = slices.Concat(all, empty)
	}

	if len(all) == 0 {
		return nil
	}
	for i := range all {
		all[i].Message = diagnostic.Sentence(all[i].Message)
	}
	joined := conditions.JoinWarnings(all, " ")
	return &joined
}
