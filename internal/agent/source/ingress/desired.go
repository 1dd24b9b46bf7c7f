package ingress

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var errNoTenant = errors.New("waiting to read the Tenant from the hub")

// builder gathers the desired state of one Ingress during one reconcile.
type builder struct {
	*adapter
	ingress *networkingv1.Ingress
	key     syncer.Key
	// route and groups are the Ingress's existing objects in the hub. route may be nil.
	route  *v1alpha1.Route
	groups []v1alpha1.TargetGroup
	// hub bypasses the cache after a hub restore.
	hub client.Reader

	set      syncer.Objects
	problems problems
	// companions and podSets name the companion Services and sets of Pod TargetGroups in use.
	companions, podSets sets.Set[string]
	// served and rejected are true if the Ingress gets a Route, and if that refuses requests on purpose.
	served, rejected bool
	// nodePortWait is the time until the node ports that the Route gains are open.
	nodePortWait time.Duration
}

func (r *adapter) Desired(ctx context.Context, ing *networkingv1.Ingress, current *v1alpha1.Route, snapshot *syncer.Snapshot) (_ syncer.Objects, _ syncer.ReportFunc, err error) {
	b := &builder{adapter: r, ingress: ing, key: client.ObjectKeyFromObject(ing), hub: r.Hub, companions: sets.New[string](), podSets: sets.New[string]()}
	if r.owns(ing, current) {
		b.route = current
	}
	if snapshot != nil {
		b.hub, b.groups = r.HubLive, snapshot.ByOrigin[routing.OriginOf(kindIngress, b.key)]
	} else if b.groups, err = r.podGroups(ctx, b.key); err != nil {
		return b.set, nil, err
	}
	desired, err := b.build(ctx)
	if err != nil {
		return b.set, nil, err
	}
	// An update that may restrict access never waits.
	waiting := b.nodePortWait > 0 && b.set.Closed == nil && desired.Spec.ClassName == b.route.Spec.ClassName
	if waiting {
		desired.Spec, b.set.RequeueAfter = *b.route.Spec.DeepCopy(), syncer.Soonest(b.set.RequeueAfter, b.nodePortWait)
	}
	if b.served = desired != nil; b.served {
		// Write the Route even if a dependency fails, because it may restrict access.
		b.set.Primary = &syncer.Change{Desired: desired, Current: current}
		b.set.Fallback = b.set.Primary
	} else if b.route != nil {
		b.set.Primary = &syncer.Change{Current: b.route}
	}
	// Proxies may use the previous backends until they have applied the Route.
	settled := !b.served && b.route == nil || b.served && !waiting && syncer.Matches(b.route, desired) && isProgrammed(b.route)
	for i, g := range b.groups {
		if settled && !b.podSets.Has(g.Labels[v1alpha1.LabelPods]) {
			b.set.Obsolete = append(b.set.Obsolete, &b.groups[i])
		}
	}
	return b.set, func(ctx context.Context, res syncer.Result) (time.Duration, error) {
		err := b.report(ctx, res)
		if settled && res.InSync == b.served {
			err = errors.Join(err, r.releaseCompanions(ctx, ing, b.companions))
		}
		return 0, err
	}, nil
}

// build returns the desired Route, or nil if the Ingress cannot be served.
func (b *builder) build(ctx context.Context) (*v1alpha1.Route, error) {
	tenant := b.Defaults.Tenant()
	if tenant == nil {
		return nil, errNoTenant
	}
	in, mainRoute := input{main: b.ingress}, b.route
	if isCanary(b.ingress) {
		neighbors, err := b.servedIngresses(ctx, client.InNamespace(b.key.Namespace))
		if err != nil {
			return nil, err
		}
		if in.canary, in.main = b.ingress, mainIngress(b.ingress, neighbors); in.main == nil {
			b.problems.add(ReasonNoMainIngress, "The canary is not served because no other Ingress in this namespace has the same host and path; create the main Ingress, or remove the annotation %scanary", nginxPrefix)
			return nil, nil
		}
		if mainRoute, err = b.routeOf(ctx, b.hub, in.main); err != nil {
			return nil, err
		}
	}
	at := place(in.main.Annotations, mainRoute, tenant, b.Defaults)
	if b.problems = at.problems; at.class == "" {
		return nil, nil
	}
	namesakes, err := b.servedIngresses(ctx, client.MatchingFields{referenceIndex: nameReference + in.main.Name})
	if err != nil {
		return nil, err
	}
	in.hostname, in.shared = generatedHostname(in.main, at.domain, namesakes, mainRoute), at.loadBalancer == ""
	if in.certificates, err = b.certificates(ctx, in.main); err != nil {
		return nil, err
	}
	if !in.shared {
		if err := b.loadBalancer(ctx, at.class, tenant); err != nil {
			return nil, err
		}
	}
	t := translateIngress(in)
	b.problems = append(b.problems, t.problems...)
	b.rejected = t.rejected || len(refusedHosts(t.hosts)) > 0
	route := &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Name: RouteName(b.key), Annotations: map[string]string{
			v1alpha1.AnnotationOrigin: routing.OriginOf(kindIngress, b.key), v1alpha1.AnnotationOriginUID: string(b.ingress.UID), v1alpha1.AnnotationClass: at.requested,
		}},
		Spec: v1alpha1.RouteSpec{ClassName: at.class, LoadBalancer: at.loadBalancer, Precedence: routing.Precedence(b.ingress)},
	}
	syncer.CopyConsent(route.Annotations, b.ingress)
	for _, name := range slices.Sorted(maps.Keys(t.services)) {
		backend, err := b.backend(ctx, name, t.services[name], &t.settings)
		if err != nil {
			return nil, err
		}
		if backend.Port != 0 {
			route.Spec.Backends = append(route.Spec.Backends, backend)
		}
	}
	route.Spec.VirtualHosts = keepBackends(t.hosts, route.Spec.Backends)
	var currentSpec *v1alpha1.RouteSpec
	if b.route != nil {
		currentSpec = &b.route.Spec
	}
	if spec := t.closedSpec(currentSpec, &route.Spec); spec != nil {
		closed := &v1alpha1.Route{ObjectMeta: route.ObjectMeta, Spec: *spec}
		b.set.Closed = &syncer.Change{Desired: closed, Current: b.route}
	}
	return route, nil
}

// certificates copies the TLS Secrets of ing. It returns the names of the usable copies by Secret.
func (b *builder) certificates(ctx context.Context, ing *networkingv1.Ingress) (map[string]string, error) {
	names := map[string]string{}
	for _, key := range secretsOf(ing) {
		secret, err := syncer.Get[*v1.Secret](ctx, b.Tenant, key)
		if err != nil {
			return nil, err
		}
		current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(CertificateName(key)))
		if err != nil {
			return nil, err
		}
		switch desired, err := routing.CopySecret(CertificateName(key), routing.OriginOf(kindSecret, key), secret, current); {
		case err == nil:
			names[key.Name] = desired.Name
			b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
		case current != nil && current.Annotations[v1alpha1.AnnotationOrigin] == routing.OriginOf(kindSecret, key):
			names[key.Name] = current.Name
			b.problems.add(ReasonInvalidCertificate, "HTTPS uses the previous certificate because Secret %s %v", key.Name, err)
		default:
			b.problems.add(ReasonInvalidCertificate, "HTTPS uses a default certificate, if there is one, because Secret %s %v", key.Name, err)
		}
	}
	return names, nil
}

func secretsOf(ing *networkingv1.Ingress) (keys []syncer.Key) {
	for _, entry := range ing.Spec.TLS {
		if key := (syncer.Key{Namespace: ing.Namespace, Name: entry.SecretName}); key.Name != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// loadBalancer adds the LoadBalancer of a class to the dependencies.
func (b *builder) loadBalancer(ctx context.Context, class string, tenant *v1alpha1.Tenant) error {
	current, err := syncer.Get[*clusterv1.LoadBalancer](ctx, b.hub, b.HubKey(LoadBalancerName(class)))
	if err != nil {
		return err
	}
	var published []string
	switch last, _ := syncer.Pending(b.writer, LoadBalancerName(class), current); {
	case last != nil:
		published = last.Spec.PublishedAddresses
	case current != nil:
		published = current.Spec.PublishedAddresses
	default:
		if published, err = b.publishedAddresses(ctx, class, tenant); err != nil {
			return err
		}
	}
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: loadBalancerFor(class, published), Current: current})
	return nil
}

// publishedAddresses returns the addresses that the agent published for a class, so that a
// LoadBalancer that was lost in a hub restore gets them back.
func (b *builder) publishedAddresses(ctx context.Context, class string, tenant *v1alpha1.Tenant) (addresses []string, err error) {
	all, err := b.servedIngresses(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, byAge)
	for _, ing := range all {
		shown := ing.Status.LoadBalancer.Ingress
		if len(shown) == 0 || isCanary(ing) || !slices.Contains(ing.Finalizers, Finalizer) {
			continue
		}
		route, err := b.routeOf(ctx, b.Hub, ing)
		if err != nil {
			return nil, err
		}
		// An Ingress that is changing its class still shows the address of the previous one.
		if route != nil && route.Spec.LoadBalancer != LoadBalancerName(class) || place(ing.Annotations, route, tenant, b.Defaults).class != class {
			continue
		}
		for _, a := range shown[:min(len(shown), 2)] { // one per IP family
			if ip, err := netip.ParseAddr(a.IP); err == nil {
				addresses = append(addresses, ip.String())
			}
		}
		break
	}
	return addresses, nil
}
