package ingress

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var (
	errNoTenant     = errors.New("waiting to read the Tenant from the hub")
	errClassChanged = errors.New("the IngressClass changed during the reconcile")
)

// builder gathers the desired state of one Ingress during one reconcile.
type builder struct {
	*adapter
	// ingress has the default annotations of class, which is one of classes.
	ingress *networkingv1.Ingress
	class   *ingressClass
	classes classList
	key     syncer.Key
	// route and groups are the Ingress's existing objects in the hub. route may be nil.
	route  *v1alpha1.Route
	groups []v1alpha1.TargetGroup
	// hub bypasses the cache after a hub restore.
	hub client.Reader

	set      syncer.Objects
	problems feedback.Problems
	// hostDecisions is keyed by host. It is nil if the Tenant merges namespaces.
	hostDecisions map[string]hostDecision
	// hasConflict is true if another namespace owns a host of the Ingress.
	hasConflict bool
	// notices holds the events for the other side of each conflict, by the message of its problem.
	notices map[string]syncer.Event
	// companions and podSets name the companion Services and sets of Pod TargetGroups in use.
	companions, podSets sets.Set[string]
	// protected names the backends that only some clients may reach.
	protected sets.Set[string]
	// nodePortServices holds the Service of each backend that has a node port, even if the proxies do not use it.
	nodePortServices map[string]string
	// edit describes the change from route to the desired Route. It is zero if there is none.
	edit routespec.Edit
	// served is true if the Ingress gets a Route.
	served bool
	// refusesRequests is true if the Route refuses requests because a restriction cannot be enforced.
	refusesRequests bool
	// podless names the backends whose only problem is that they have no ready Pod.
	podless []string
	// lacksPods is true if that applies to all backends.
	lacksPods bool
	// backends holds the resolved backends.
	backends []syncer.Backend
	// nodePorts holds the node ports of the backends by number.
	nodePorts map[int32]*syncer.NodePort
	// opensNodePort is true if a backend lacks targets, in route or in the desired Route, only because of a probe.
	opensNodePort bool
	// restoresRoute is true if the hub may have lost a version of the Route that the proxies still serve.
	restoresRoute bool
	// nodePortWait is when to check again whether the node ports that the Route gains are open, or 0.
	nodePortWait time.Duration
	// addressWait is the same for all node ports of an Ingress that shows no address yet. Ingresses have
	// no conditions, so users wait for the address.
	addressWait time.Duration
	// settled is true if no proxy uses a backend that the desired Route lacks.
	settled bool
}

// Desired returns the hub objects for an Ingress, and a function that reports the result of writing them. current is
// the Route that has the Ingress's hub name, or nil. snapshot is set after a hub restore.
func (r *adapter) Desired(
	ctx context.Context, ing *networkingv1.Ingress, current *v1alpha1.Route, snapshot *syncer.Snapshot,
) (syncer.Objects, syncer.ReportFunc, error) {
	b, err := r.newBuilder(ctx, ing, current, snapshot)
	if err != nil {
		return syncer.Objects{}, nil, err
	}
	desired, err := b.build(ctx)
	if err != nil {
		return syncer.Objects{}, nil, err
	}
	desired, err = b.holdPreviousAddress(ctx, desired)
	if err != nil {
		return syncer.Objects{}, nil, err
	}
	b.reportUnknownAnnotations()
	delayed, err := b.delaysCreation(ctx, desired)
	if err != nil {
		return syncer.Objects{}, nil, err
	}

	switch {
	case desired == nil:
		b.deleteRoute()
	case delayed:
		// Only the dependencies are written. useTargets has scheduled the next reconcile.
	default:
		b.writeOrDelayTakeover(ctx, desired, current)
	}
	if b.settled {
		b.deleteUnusedGroups()
	}
	return b.set, b.finish, nil
}

// newBuilder gathers the inputs for computing the hub objects of one Ingress: its IngressClass with the default
// annotations, and its existing Route and TargetGroups. snapshot is set only after a hub restore, and the
// builder then bypasses the hub cache.
func (r *adapter) newBuilder(
	ctx context.Context, ing *networkingv1.Ingress, current *v1alpha1.Route, snapshot *syncer.Snapshot,
) (*builder, error) {
	classes, err := r.ingressClasses(ctx)
	if err != nil {
		return nil, err
	}
	class := classes.of(ing)
	if class == nil {
		return nil, errClassChanged
	}
	r.checkImplicitParameters(ctx, classes)

	b := &builder{
		adapter:    r,
		ingress:    ingressnginx.WithDefaults(ing, class.spec),
		class:      class,
		classes:    classes,
		key:        client.ObjectKeyFromObject(ing),
		hub:        r.Hub,
		companions: sets.New[string](),
		podSets:    sets.New[string](),

		nodePortServices: map[string]string{},
		nodePorts:        map[int32]*syncer.NodePort{},
	}
	if r.owns(ing, current) {
		b.route = current
	}
	wasServed := ingresspatch.HasFinalizer(ing) && len(ingresspatch.ShownAddresses(ing)) > 0
	b.restoresRoute = wasServed && (b.route == nil || snapshot != nil)

	if snapshot != nil {
		b.hub = r.HubLive
		b.groups = snapshot.ByOrigin[hubname.OriginFor(kindIngress, b.key)]
		return b, nil
	}
	groups, err := r.podGroups(ctx, b.key)
	if err != nil {
		return nil, err
	}
	b.groups = groups
	return b, nil
}

// reportUnknownAnnotations warns about the annotations with Fairlead's prefix that have no effect on an Ingress.
func (b *builder) reportUnknownAnnotations() {
	known := []string{
		v1alpha1.AnnotationClass, v1alpha1.AnnotationInternal, v1alpha1.AnnotationSharingNamespaces,
		v1alpha1.AnnotationMultiCluster, v1alpha1.AnnotationHSTS, v1alpha1.AnnotationTargetType, ingressnginx.AuthCAAnnotation,
	}

	var unknown []string
	for _, key := range slices.Sorted(maps.Keys(b.ingress.Annotations)) {
		if strings.HasPrefix(key, v1alpha1.GroupVersion.Group+"/") && !slices.Contains(known, key) {
			unknown = append(unknown, key)
		}
	}
	if len(unknown) > 0 {
		b.problems.Add(feedback.ReasonSettingIgnored, "%s", feedback.UnknownAnnotations(unknown))
	}
}

// deleteRoute plans the deletion of the Route, if there is one.
func (b *builder) deleteRoute() {
	if b.route == nil {
		b.settled = true
		return
	}
	b.set.Primary = &syncer.Change{Current: b.route}
}

// writeRoute plans the write of desired, which syncer.Writer performs later. While a new node port is not open
// yet, the Route keeps its current spec, unless the edit tightens access. It also sets b.settled once the
// proxies have applied desired, after which unused backends can be deleted. current is the Route that has its
// name, or nil.
func (b *builder) writeRoute(desired, current *v1alpha1.Route) {
	b.served = true
	if b.waitsForNodePorts() {
		desired.Spec = *b.route.Spec.DeepCopy()
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, b.nodePortWait)
	} else {
		// Proxies may use the previous backends until they have applied the Route.
		b.settled = syncer.Matches(b.route, desired) && isProgrammed(b.route)
		b.planFallback(desired, current)
	}

	b.set.Primary = &syncer.Change{Desired: desired, Current: current}
	// Write the Route even if a dependency fails, because it may restrict access.
	b.set.Fallback = b.set.Primary
}

// waitsForNodePorts reports whether the Route keeps its spec until its new node ports are open. An
// update that tightens access never waits.
func (b *builder) waitsForNodePorts() bool {
	return b.route != nil && b.nodePortWait > 0 && !b.edit.Tightens
}

func (b *builder) deleteUnusedGroups() {
	for i, group := range b.groups {
		if !b.podSets.Has(group.Labels[v1alpha1.LabelPods]) {
			b.set.Obsolete = append(b.set.Obsolete, &b.groups[i])
		}
	}
}

// finish runs after the writes to the hub. It reports the result and releases unused companions.
func (b *builder) finish(ctx context.Context, result syncer.Result) (time.Duration, error) {
	reportErr := b.report(ctx, result)

	// The cached Route may be older than a write that uses other companions.
	writePending := b.served && !result.InSync
	if !b.settled || writePending {
		return 0, reportErr
	}
	return 0, errors.Join(reportErr, b.releaseCompanions(ctx, b.ingress, b.companions))
}

// build returns the desired Route, or nil if the Ingress cannot be served. It adds the objects that the
// Route depends on to b.set, which the caller writes to the hub. It writes only companion Services itself.
func (b *builder) build(ctx context.Context) (*v1alpha1.Route, error) {
	tenant := b.Defaults.Tenant()
	if tenant == nil {
		return nil, errNoTenant
	}
	if !b.class.spec.AllowsNamespace(b.key.Namespace) {
		b.problems.Add(feedback.ReasonInvalidIngressClass, "The Ingress is not served because namespace %s cannot use IngressClass %s; "+
			"use another class, or ask the cluster's administrator to add it to spec.namespaces of the parameters", b.key.Namespace, b.class.Name)
		return nil, nil
	}

	main, mainRoute, err := b.findMain(ctx, tenant)
	if err != nil {
		return nil, err
	}
	if main == nil {
		b.problems.Add(feedback.ReasonNoMainIngress,
			"The canary is not served because no other Ingress in this namespace has the same class, host and path; "+
				"create the main Ingress, add %s to the annotation %s of a main Ingress in another namespace, or remove the annotation %scanary",
			b.key.Namespace, v1alpha1.AnnotationSharingNamespaces, ingressnginx.Prefix)
		return nil, nil
	}

	at := b.class.place(main.Annotations, mainRoute, tenant, b.Defaults)
	isPending := func(class *ingressClass) bool { return class.pending }
	if b.class.pending || at.isShared() && slices.ContainsFunc(b.classes, isPending) {
		return nil, errParametersPending
	}
	if refusal := b.refusal(b.classes, b.class, at, tenant); refusal != "" {
		return b.closeRoute(refusal, tenant), nil
	}
	b.problems = append(b.problems, at.problems...)
	if at.class == "" {
		return nil, nil
	}

	b.set.Origins = b.class.sharedOrigins(main, at.class)
	a := arbiter{adapter: b.adapter, tenant: tenant, classes: b.classes, at: at}.withMemos()
	in, err := b.gatherInput(ctx, main, mainRoute, at)
	if err != nil {
		return nil, err
	}
	if !tenant.Spec.MergeIngressNamespaces {
		err := b.claimHosts(ctx, &in, mainRoute, a)
		if err != nil {
			return nil, err
		}
	}
	if !in.SharedByTenants {
		if err := b.addLoadBalancer(ctx, at.class, tenant); err != nil {
			return nil, err
		}
	}

	if err := b.readNeighbors(ctx, &in, a); err != nil {
		return nil, err
	}
	fallback, err := b.addDefaultCertificate(ctx)
	if err != nil {
		return nil, err
	}
	if fallback.name == "" {
		b.reportHostsWithoutCertificate(in, tenant, at.domain)
	}
	in.ReportClientAuth(&b.problems)

	selectsClients := in.SelectsClients() || routespec.ExcludesSources(b.class.spec.SourceRanges)
	if selectsClients {
		b.protected = sets.New(ingressnginx.FallbackBackend, ingressnginx.MirrorBackend)
		if in.LocksAccess() && !ingressnginx.InheritsAuthenticator(main) {
			b.protected.Insert(ingressnginx.AuthBackend)
		}
	}
	in.Prepared, err = b.prepare(ctx, main, mainRoute)
	if err != nil {
		return nil, err
	}
	t := ingressnginx.Translate(in)
	if selectsClients {
		b.protected = b.protected.Union(sets.KeySet(t.Services))
		if !in.LocksAccess() {
			b.protected = b.protected.Difference(routespec.ChallengeSolvers(t.Hosts))
		}
	}
	b.problems = append(b.problems, t.Problems...)
	t.Hosts = allowedHosts(in.Access, t.Hosts) // Not even a denial may reach the host of another namespace.
	if len(t.Hosts) == 0 && (b.hasConflict || in.Canary == nil) {
		return b.holdSharedHosts(ctx, a, nil) // Only a canary works as intended without hosts.
	}
	b.refusesRequests = t.Rejected || len(routespec.RefusedHosts(t.Hosts)) > 0

	fallback.apply(t.Hosts, in)
	if err := b.checkRedirects(ctx, t.Hosts, in, a); err != nil {
		return nil, err
	}

	route := b.newRoute(at)
	route.Spec.ClientAuth = in.Prepared.ClientAuth
	route.Spec.TLS = in.Class.TLS.DeepCopy()
	route.Spec.Backends, err = b.resolveBackends(ctx, t)
	if err != nil {
		return nil, err
	}
	b.checkPods(route.Spec.Backends)
	b.reportNodePortBypass(slices.Concat(route.Spec.Backends, in.Prepared.Backends))
	route.Spec.Backends = append(route.Spec.Backends, t.BorrowedBackends(mainRoute)...)
	route.Spec.Backends = append(route.Spec.Backends, in.Prepared.Backends...)
	b.gateNodePorts(ctx, route.Spec.Backends)
	route.Spec.UnlistedHosts = in.UnlistedHosts(fallback.name)
	route.Spec.VirtualHosts = ingressnginx.KeepBackends(t.Hosts, route.Spec.Backends)
	if err := b.keepLoadedCopies(ctx, route); err != nil {
		return nil, err
	}
	b.recordOwners(route.Spec.VirtualHosts)
	route, err = b.holdSharedHosts(ctx, a, route)
	if err != nil {
		return nil, err
	}

	if !syncer.Matches(b.route, route) {
		// These rules still name their unusable backends, so a missing Service does not count as a restriction.
		intended := route.Spec
		intended.VirtualHosts = t.Hosts
		b.edit = routespec.Compare(b.route, &intended)
	}
	return route, nil
}

// closeRoute handles an Ingress whose IngressClass cannot be used, for the reason in refusal. It returns the current
// Route with rules that refuse all requests. Unlike a deletion, that keeps the address, the DNS records and the
// owners of the hosts. It returns nil if there is no Route, or if another IngressClass now has the shared address.
func (b *builder) closeRoute(refusal string, tenant *v1alpha1.Tenant) *v1alpha1.Route {
	b.problems.Add(feedback.ReasonInvalidIngressClass, "The Ingress is not served because IngressClass %s cannot be used: %s",
		b.class.Name, refusal)
	b.refusesRequests = true
	if !b.discovery.hasSynced() {
		// No watch event follows if the class turns out to have no parameters.
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, recheckInterval)
	}
	if b.route == nil {
		return nil
	}

	at := placementOf(&b.route.Spec)
	if at.isShared() && b.classes.holder(b.class, at, tenant, b.Defaults).parameters != b.class.parameters {
		return nil // The closed rules would hide those of the other class.
	}
	return b.closedRoute()
}

// closedRoute returns the current Route with rules that refuse all requests.
func (b *builder) closedRoute() *v1alpha1.Route {
	at := placementOf(&b.route.Spec)
	at.requested = b.route.Annotations[v1alpha1.AnnotationClass]
	route := b.newRoute(at)
	route.Spec = *routespec.ClosedSpec(&b.route.Spec)
	return route
}

// findMain returns the Ingress that determines the class, hosts and paths, and its Route, if any. That is
// b.ingress, unless it is an ingress-nginx canary, which takes some of the requests of another Ingress, its
// main Ingress. The result is nil for a canary without a main Ingress.
func (b *builder) findMain(ctx context.Context, tenant *v1alpha1.Tenant) (*networkingv1.Ingress, *v1alpha1.Route, error) {
	if !ingressnginx.IsCanary(b.ingress) {
		return b.ingress, b.route, nil
	}

	neighbors, err := b.classmates(ctx, client.InNamespace(b.key.Namespace))
	if err != nil {
		return nil, nil, err
	}
	main := oldestMain(b.ingress, neighbors)
	if main == nil {
		foreign, err := b.foreignMainCandidates(ctx, tenant)
		if err != nil {
			return nil, nil, err
		}
		main = oldestMain(b.ingress, foreign)
	}
	if main == nil {
		return nil, nil, nil
	}
	route, err := b.routeOf(ctx, b.hub, main)
	return main, route, err
}

func oldestMain(canary *networkingv1.Ingress, candidates []*networkingv1.Ingress) *networkingv1.Ingress {
	return ingressnginx.MainIngress(canary, slices.SortedFunc(slices.Values(candidates), byAge))
}

// gatherInput starts the input for ingressnginx.Translate. It chooses the hostname that Fairlead generates for
// main, and plans the copies of its TLS Secrets in the hub. main is b.ingress or, if that is a canary, the
// Ingress whose requests it shares.
func (b *builder) gatherInput(
	ctx context.Context, main *networkingv1.Ingress, mainRoute *v1alpha1.Route, at placement,
) (ingressnginx.Input, error) {
	namesakes, err := b.servedIngresses(ctx, client.MatchingFields{referenceIndex: nameReference(main.Name)})
	if err != nil {
		return ingressnginx.Input{}, err
	}
	certificates, err := b.addCertificates(ctx, main)
	if err != nil {
		return ingressnginx.Input{}, err
	}

	in := ingressnginx.Input{
		Main:            main,
		Class:           b.class.spec,
		Hostname:        generatedHostname(main, at.domain, namesakes, mainRoute),
		SharedByTenants: at.loadBalancer == "",
		Certificates:    certificates,
	}
	in.CertifiedNames, err = b.readCertifiedNames(ctx, main)
	if err != nil {
		return ingressnginx.Input{}, err
	}
	if ingressnginx.IsCanary(b.ingress) {
		in.Canary = b.ingress
		in.IdleCanaryBackends, err = b.backendsWithoutPods(ctx)
		if err != nil {
			return ingressnginx.Input{}, err
		}
	}
	return in, nil
}

// newRoute returns the Ingress's Route without hosts and backends.
func (b *builder) newRoute(at placement) *v1alpha1.Route {
	annotations := map[string]string{
		v1alpha1.AnnotationOrigin:    hubname.OriginFor(kindIngress, b.key),
		v1alpha1.AnnotationOriginUID: string(b.ingress.UID),
		v1alpha1.AnnotationClass:     at.requested,
	}
	hubname.CopyConsent(annotations, b.ingress)

	return &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Name: hubname.IngressRoute(b.key), Annotations: annotations},
		Spec: v1alpha1.RouteSpec{
			ClassName:    at.class,
			LoadBalancer: at.loadBalancer,
			Precedence:   routespec.Precedence(b.ingress),
		},
	}
}

// planFallback plans what to write if the hub rejects desired: the current Route without the access that the
// edit takes away. The old Route would otherwise keep serving clients that the user has just excluded.
func (b *builder) planFallback(desired, current *v1alpha1.Route) {
	spec := b.edit.Fallback
	if spec == nil {
		return
	}
	b.recordOwners(spec.VirtualHosts)

	closed := &v1alpha1.Route{ObjectMeta: *desired.ObjectMeta.DeepCopy(), Spec: *spec}
	if b.route != nil {
		// The Route keeps its class, so a request for another one must not count as fulfilled.
		closed.Annotations[v1alpha1.AnnotationClass] = b.route.Annotations[v1alpha1.AnnotationClass]
	}
	b.set.Closed = &syncer.Change{Desired: closed, Current: current}
}
