package externallb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// endpointsName names the controller and its only request, because a drain spans all Services.
	endpointsName = "externallb-endpoints"
	// endpointsIndex indexes Addresses by the name of their Service.
	endpointsIndex = "endpoints.serviceName"

	defaultDeregistration  = 30 * time.Second
	transitionPollInterval = 500 * time.Millisecond
)

// endpointsReconciler lists the proxies in the Services' EndpointSlices, and records on each Proxy whether it
// gets traffic. It must run with one worker.
type endpointsReconciler struct {
	client  client.Client
	proxies func() []*proxystate.Proxy
	now     func() time.Time
	// members is keyed by name. A new leader reads the states from the Proxies, and restarts their timers.
	members map[string]*member
}

// SetupEndpoints adds the controller that chooses the proxies to which external load balancers, such as a
// cloud's, send traffic. Each such load balancer is a Service in the hub, and the controller lists the
// proxies in its EndpointSlices. All events map to one request, which updates all of them.
func SetupEndpoints(ctx context.Context, m *setup.Manager, tracker *proxytracker.Tracker) error {
	if err := m.GetFieldIndexer().IndexField(ctx, &v1alpha1.Address{}, endpointsIndex, endpointsIndexKeys); err != nil {
		return fmt.Errorf("indexing addresses by Service: %w", err)
	}

	queue := &kube.Queue{}
	var last map[string]string
	tracker.Subscribe(func(proxytracker.Change) {
		if next := summarizeProxies(tracker.All()); !maps.Equal(last, next) {
			last = next
			queue.Add("", endpointsName)
		}
	})
	start := func(context.Context) error {
		queue.Add("", endpointsName)
		return nil
	}
	ifExternal := func(_ context.Context, o client.Object) []reconcile.Request {
		_, labeled := o.GetLabels()[v1alpha1.LabelExternalLoadBalancer]
		if !labeled && len(endpointsIndexKeys(o)) == 0 {
			return nil
		}
		return []reconcile.Request{setup.Request("", endpointsName)}
	}

	r := &endpointsReconciler{client: m.Client, proxies: tracker.All, now: time.Now}
	return m.AddController(endpointsName, r, 1,
		m.Kind(&corev1.Service{}, ifExternal),
		m.Kind(&discoveryv1.EndpointSlice{}, ifExternal),
		m.Kind(&v1alpha1.Address{}, ifExternal),
		m.Barrier(queue, start),
	)
}

func endpointsIndexKeys(o client.Object) []string {
	if address, ok := o.(*v1alpha1.Address); ok && address.Spec.External != nil {
		return []string{address.Spec.External.ServiceName}
	}
	return nil
}

// summarizeProxies returns the properties of each proxy that affect the EndpointSlices. Comparing two results
// avoids a reconcile for each acknowledgement.
func summarizeProxies(proxies []*proxystate.Proxy) map[string]string {
	summary := map[string]string{}
	for _, p := range proxies {
		summary[p.Name] = fmt.Sprint(p.Pool, p.Addresses, p.Verdict(), p.Reported, p.Draining,
			p.OnHubNode, p.NodeExcluded, p.ExternalTraffic)
	}
	return summary
}

// servedPool holds the Services in front of one proxy pool, and their longest deregistration time.
type servedPool struct {
	services []servedService
	delay    time.Duration
}

// servedService is a Service and its internal address.
type servedService struct {
	*corev1.Service
	address netip.Addr
}

// Reconcile chooses the proxies that receive traffic from external load balancers, such as a cloud's, and
// lists them in the EndpointSlices of those load balancers' Services. It records the choice in an annotation
// on each Proxy, and polls while a proxy is joining or leaving.
func (r *endpointsReconciler) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	pools, err := r.readPools(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}
	members := r.refreshMembers()

	var errs []error
	var result reconcile.Result
	for name, pool := range pools {
		isWaiting, err := r.syncPool(ctx, pool, members[name])
		errs = append(errs, err)
		if isWaiting {
			result.RequeueAfter = transitionPollInterval
		}
	}

	for _, m := range r.members {
		if _, served := pools[m.Pool]; !served {
			m.enter(v1alpha1.ExternalNone)
		}
		if m.state == v1alpha1.ExternalJoining || m.state == v1alpha1.ExternalLeaving {
			result.RequeueAfter = transitionPollInterval
		}
		errs = append(errs, r.annotate(ctx, m))
	}
	if err := errors.Join(errs...); err != nil {
		return reconcile.Result{}, err
	}
	return result, nil
}

// readPools returns the Services in front of each proxy pool, by the pool's name. It omits Services that are
// being deleted or have no Address. Those keep their endpoints, which a restored hub may still need.
func (r *endpointsReconciler) readPools(ctx context.Context) (map[string]servedPool, error) {
	services := &corev1.ServiceList{}
	err := r.client.List(ctx, services, client.InNamespace(v1alpha1.SystemNamespace), client.HasLabels{v1alpha1.LabelExternalLoadBalancer})
	if err != nil {
		return nil, fmt.Errorf("listing Services: %w", err)
	}

	pools := map[string]servedPool{}
	for i := range services.Items {
		service := &services.Items[i]
		addresses := &v1alpha1.AddressList{}
		if err := r.client.List(ctx, addresses, client.MatchingFields{endpointsIndex: service.Name}, client.Limit(1)); err != nil {
			return nil, fmt.Errorf("listing the Addresses of Service %s: %w", service.Name, err)
		}
		if len(addresses.Items) == 0 || service.DeletionTimestamp != nil {
			continue
		}

		address := addresses.Items[0].Spec
		delay, err := r.deregistrationTime(ctx, address.Pool)
		if err != nil {
			return nil, err
		}
		pool := pools[address.ProxyPool]
		internal, _ := netip.ParseAddr(address.Address) // No proxy reports an invalid address as impaired.
		pool.services = append(pool.services, servedService{Service: service, address: internal})
		pool.delay = max(pool.delay, delay)
		pools[address.ProxyPool] = pool
	}
	return pools, nil
}

// deregistrationTime returns how long the load balancers of an AddressPool take to notice that a proxy was
// added or removed.
func (r *endpointsReconciler) deregistrationTime(ctx context.Context, addressPool string) (time.Duration, error) {
	pool := &v1alpha1.AddressPool{}
	if err := r.client.Get(ctx, client.ObjectKey{Name: addressPool}, pool); client.IgnoreNotFound(err) != nil {
		return 0, fmt.Errorf("reading AddressPool %s: %w", addressPool, err)
	}
	if external := pool.Spec.ExternalLoadBalancer; external != nil && external.DeregistrationSeconds != nil {
		return time.Duration(*external.DeregistrationSeconds) * time.Second, nil
	}
	return defaultDeregistration, nil
}

// refreshMembers updates r.members from the current proxies, keeping the state and timers of known ones. It
// returns the members of each proxy pool, sorted by name. A member is a proxy with its state in the external
// load balancers in front of its pool, such as joining or leaving.
func (r *endpointsReconciler) refreshMembers() map[string][]*member {
	previous := r.members
	r.members = map[string]*member{}
	byPool := map[string][]*member{}
	for _, p := range r.proxies() {
		m := previous[p.Name]
		if m == nil {
			m = &member{state: p.ExternalTraffic}
		}
		m.Proxy = p
		r.members[p.Name] = m
		byPool[p.Pool] = append(byPool[p.Pool], m)
	}
	return byPool
}

// syncPool decides which proxies of a pool receive traffic, and writes the EndpointSlices of the pool's
// Services. isWaiting is true while a proxy's targetFaultDelay is running, so the caller must check again
// soon.
func (r *endpointsReconciler) syncPool(ctx context.Context, pool servedPool, members []*member) (isWaiting bool, _ error) {
	families := sets.New[corev1.IPFamily]()
	var addresses []netip.Addr
	for _, service := range pool.services {
		addresses = append(addresses, service.address)
		families.Insert(service.Spec.IPFamilies...)
	}
	for _, m := range members {
		m.expire(r.now(), pool.delay)
	}
	demands := map[*member]memberDemand{}
	for family := range families {
		addDemands(demands, members, addresses, family == corev1.IPv6Protocol)
	}
	for _, m := range members {
		m.follow(demands[m])
	}
	for _, m := range members {
		isWaiting = m.trackOutdone(readyMembers(members), r.now()) || isWaiting
	}

	var errs []error
	for _, service := range pool.services {
		for _, family := range service.Spec.IPFamilies {
			if err := r.writeSlice(ctx, service, family, members); err != nil {
				errs = append(errs, fmt.Errorf("writing the %s EndpointSlice of Service %s: %w", family, service.Name, err))
			}
		}
	}
	if len(errs) > 0 {
		return isWaiting, errors.Join(errs...)
	}

	for _, m := range members {
		if m.published.IsZero() {
			m.published = r.now()
		}
	}
	return isWaiting, nil
}

// newEndpointSlice returns the desired EndpointSlice of a Service for one IP family. Each member must have
// an address in that family, and is an endpoint on the Service's node ports. ready names those that get its traffic.
func newEndpointSlice(service *corev1.Service, family corev1.IPFamily, members []*member, ready sets.Set[string]) *discoveryv1.EndpointSlice {
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: service.Namespace,
			Name:      sliceName(service, family),
			Labels:    maps.Clone(service.Labels),
			OwnerReferences: []metav1.OwnerReference{
				{APIVersion: "v1", Kind: "Service", Name: service.Name, UID: service.UID, Controller: new(true)},
			},
		},
		AddressType: discoveryv1.AddressType(family),
	}
	slice.Labels[discoveryv1.LabelServiceName] = service.Name
	slice.Labels[discoveryv1.LabelManagedBy] = "external-load-balancer.fairlead.dev"

	for _, port := range service.Spec.Ports {
		if port.NodePort != 0 {
			slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: &port.Name, Protocol: &port.Protocol, Port: &port.NodePort})
		}
	}

	// If a UDP port has a serving endpoint, kube-proxy deletes the proxies' flows at its node port whenever any
	// UDP endpoint of the hub changes, which each tenant can cause. Routing and health checks need only a ready
	// endpoint, as for a Service with publishNotReadyAddresses.
	hasUDP := slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return p.Protocol == corev1.ProtocolUDP })
	for _, m := range members {
		address, _ := m.EndpointAddress(family == corev1.IPv6Protocol)
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{address.String()},
			NodeName:  new(m.Name),
			Conditions: discoveryv1.EndpointConditions{
				Ready:       new(ready.Has(m.Name)),
				Serving:     new(ready.Has(m.Name) && !hasUDP || m.terminating),
				Terminating: new(m.terminating),
			},
		})
	}
	return slice
}

func sliceName(service *corev1.Service, family corev1.IPFamily) string {
	return service.Name + "-" + strings.ToLower(string(family))
}

// readyNodes returns the names of the proxies that get the traffic according to an EndpointSlice.
func readyNodes(slice *discoveryv1.EndpointSlice) sets.Set[string] {
	names := sets.New[string]()
	for _, e := range slice.Endpoints {
		if ptr.Deref(e.Conditions.Ready, true) {
			names.Insert(ptr.Deref(e.NodeName, ""))
		}
	}
	return names
}

// writeSlice creates or updates the EndpointSlice of a Service for one IP family. The Service stands for an
// external load balancer, such as a cloud's, and its endpoints are the proxies (members) to which that load
// balancer sends traffic.
func (r *endpointsReconciler) writeSlice(ctx context.Context, service servedService, family corev1.IPFamily, members []*member) error {
	current := &discoveryv1.EndpointSlice{}
	err := r.client.Get(ctx, client.ObjectKey{Namespace: service.Namespace, Name: sliceName(service.Service, family)}, current)
	if client.IgnoreNotFound(err) != nil {
		return err
	}

	members = slices.DeleteFunc(slices.Clone(members), func(m *member) bool {
		_, hasAddress := m.EndpointAddress(family == corev1.IPv6Protocol)
		return !hasAddress
	})
	ready := chooseEndpoints(service.address, members, readyNodes(current), r.now())
	want := newEndpointSlice(service.Service, family, members, ready)
	if apierrors.IsNotFound(err) {
		return r.client.Create(ctx, want, client.FieldOwner(kube.FieldManager))
	}

	next := current.DeepCopy()
	for key, value := range want.Labels {
		metav1.SetMetaDataLabel(&next.ObjectMeta, key, value)
	}
	next.OwnerReferences = want.OwnerReferences
	next.Ports = want.Ports
	next.Endpoints = want.Endpoints
	if equality.Semantic.DeepEqual(current, next) {
		return nil
	}
	return r.client.Update(ctx, next, client.FieldOwner(kube.FieldManager))
}

// annotate records in an annotation of a Proxy whether external load balancers send it traffic, or whether it
// is joining or leaving them. The next leader restores the state from there.
func (r *endpointsReconciler) annotate(ctx context.Context, m *member) error {
	if m.state == m.ExternalTraffic {
		return nil
	}

	value := "null"
	if m.state != v1alpha1.ExternalNone {
		value = fmt.Sprintf("%q", m.state)
	}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, v1alpha1.AnnotationExternalTraffic, value)
	proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: m.Name}}
	err := r.client.Patch(ctx, proxy, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(kube.FieldManager))
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("annotating Proxy %s: %w", m.Name, err)
	}
	return nil
}
