// Package contour is the backend for classes with spec.contour. It serves only Routes. In each Route's
// namespace, it writes an HTTPProxy per hostname, a headless Service and an EndpointSlice per backend,
// and a Secret per certificate. The route controller turns the results into the Routes' status.
//
// It reconciles a whole namespace at a time, because Routes can share a hostname and Contour rejects
// all HTTPProxies that have the same one.
//
// Start reading at [Backend.Reconcile]. plan.go computes the desired objects, and objects.go writes them.
package contour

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
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/manager/quota"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// label marks the objects that this backend writes.
	label = "fairlead.dev/contour"
	// retryInterval is the time between attempts while a Route is not served.
	retryInterval = 15 * time.Second
)

// Backend implements backend.Backend and backend.RouteBackend.
type Backend struct {
	backend.NoLoadBalancers

	manager    *setup.Manager
	controller controller.Controller
	// changed is called when the result of a Route has changed.
	changed func(namespace, name string)

	// watching is true once watchOptionalKinds has started its watches. It and secrets need no lock,
	// because the controller has only one worker.
	watching bool
	// secrets records which RouteCertificates were copied to Secrets, by namespace and name. The manager
	// must remember this because it has no permission to read Secrets.
	secrets map[string]map[string]secretState

	mu sync.Mutex
	// results holds the result of each Route, by namespace and name. It has an entry for every
	// namespace that uses Contour.
	results map[string]map[string]*result
}

// result is the status of one generation of a Route.
type result struct {
	backend.RouteStatus
	uid        types.UID
	generation int64
}

// New returns a Backend, which is idle until SetupRoutes is called.
func New() *Backend {
	return &Backend{
		secrets: map[string]map[string]secretState{},
		results: map[string]map[string]*result{},
	}
}

// Type implements backend.Backend.
func (b *Backend) Type() translate.BackendType { return translate.BackendContour }

func usesContour(class *v1alpha1.LoadBalancerClass) bool {
	return translate.BackendOfClass(class).Type == translate.BackendContour
}

// RouteStatus implements backend.RouteBackend. A Route is served once Contour has accepted all of its
// HTTPProxies. Its addresses are those of Contour's Envoy.
func (b *Backend) RouteStatus(route *v1alpha1.Route) backend.RouteStatus {
	b.mu.Lock()
	defer b.mu.Unlock()

	last := b.results[route.Namespace][route.Name]
	if last == nil || last.uid != route.UID || last.generation != route.Generation {
		return backend.RouteStatus{Failure: waiting()}
	}
	return last.RouteStatus
}

// SetupRoutes implements backend.RouteBackend.
func (b *Backend) SetupRoutes(m *setup.Manager, changed func(namespace, name string)) error {
	b.manager = m
	b.changed = changed

	var err error
	b.controller, err = m.NewController("contour", m.Polling(b), 1,
		m.Kind(&v1alpha1.Route{}, b.namespaceOf, setup.ContentChanged),
		m.Kind(&v1alpha1.TargetGroup{}, b.namespaceOf, setup.ContentChanged),
		m.Kind(&corev1.Service{}, b.namespaceOf),
		m.Kind(&discoveryv1.EndpointSlice{}, b.namespaceOf),
		m.Kind(&v1alpha1.LoadBalancerClass{}, b.allNamespaces, setup.ContentChanged),
		m.Kind(&v1alpha1.Tenant{}, b.namespacesOfTenant, setup.ContentChanged, setup.AfterInitialList),
		m.Barrier(&kube.Queue{}, nil),
	)
	return err
}

// watchOptionalKinds starts watching HTTPProxies and RouteCertificates. That needs Contour's CRDs and the
// permissions in config/rbac/contour, which a hub may lack, so the watches do not start in SetupRoutes.
func (b *Backend) watchOptionalKinds(ctx context.Context) error {
	if b.watching {
		return nil
	}

	m := b.manager
	certificatesErr := m.CanWatch(ctx, v1alpha1.GroupVersion.WithKind("RouteCertificate"))
	httpProxiesErr := m.StartInformer(ctx, httpProxyKind)
	if err := errors.Join(certificatesErr, httpProxiesErr); err != nil {
		return err
	}

	b.watching = true
	return setup.Watch(b.controller,
		m.Kind(setup.Unstructured(httpProxyKind), b.namespaceOf),
		m.Kind(&v1alpha1.RouteCertificate{}, b.namespaceOf),
	)
}

// namespaceOf maps an object to its namespace, unless the namespace does not use Contour.
func (b *Backend) namespaceOf(ctx context.Context, o client.Object) []reconcile.Request {
	b.mu.Lock()
	_, tracked := b.results[o.GetNamespace()]
	b.mu.Unlock()

	_, ours := o.GetLabels()[label]
	if tracked || ours || b.isContourRoute(ctx, o) {
		return []reconcile.Request{setup.Request(o.GetNamespace(), "")}
	}
	return nil
}

func (b *Backend) isContourRoute(ctx context.Context, o client.Object) bool {
	route, ok := o.(*v1alpha1.Route)
	if !ok {
		return false
	}
	class := &v1alpha1.LoadBalancerClass{}
	err := b.manager.Client.Get(ctx, types.NamespacedName{Name: route.Spec.ClassName}, class)
	return err == nil && usesContour(class)
}

// namespacesOfTenant maps a Tenant to its own namespace, and to those whose Routes overlap its hostnames.
// It omits the namespaces that do not use Contour.
func (b *Backend) namespacesOfTenant(ctx context.Context, o client.Object) (requests []reconcile.Request) {
	tenant := o.(*v1alpha1.Tenant)
	routes, err := overlap.Routes(ctx, b.manager.Client, tenant)
	if err != nil {
		b.manager.Logger.Error("failed to find the Routes with a Tenant's hostnames", "tenant", tenant.Name, "err", err)
	}
	namespaces := sets.New(tenant.NamespaceName())
	for _, route := range routes {
		namespaces.Insert(route.Namespace)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for namespace := range namespaces {
		if _, tracked := b.results[namespace]; tracked {
			requests = append(requests, setup.Request(namespace, ""))
		}
	}
	return requests
}

// allNamespaces maps a class to the namespaces that use Contour, including those that start
// to use it because of this class.
func (b *Backend) allNamespaces(ctx context.Context, o client.Object) []reconcile.Request {
	var requests []reconcile.Request
	if class, ok := o.(*v1alpha1.LoadBalancerClass); ok && usesContour(class) {
		routes := &v1alpha1.RouteList{}
		if err := b.manager.Client.List(ctx, routes, client.UnsafeDisableDeepCopy); err != nil {
			b.manager.Logger.Error("failed to list Routes", "err", err)
		}
		for route := range tenancy.Items(routes.Items) {
			if route.Spec.ClassName == class.Name {
				requests = append(requests, setup.Request(route.Namespace, ""))
			}
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for namespace := range b.results {
		requests = append(requests, setup.Request(namespace, ""))
	}
	return requests
}

// Reconcile configures Contour for all Routes of one namespace, and publishes the results for the Routes'
// status. It handles them together because Routes can share a hostname, for which Contour accepts only one
// HTTPProxy. The request has no name.
func (b *Backend) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	b.track(req.Namespace) // Track before reading, so that no change is missed.
	in, err := b.read(ctx, req.Namespace)
	if err != nil {
		return reconcile.Result{}, err
	}

	results, err := b.configure(ctx, in)
	if err != nil {
		b.manager.Logger.Error("failed to configure Contour", "namespace", req.Namespace, "err", err)
		for _, r := range results {
			if r.Failure == nil {
				r.Failure = notWritten(err)
			}
		}
	}
	b.publish(req.Namespace, results)

	if err != nil || hasRetryableFailure(results) {
		return reconcile.Result{RequeueAfter: retryInterval}, nil
	}
	return reconcile.Result{}, nil
}

// configure writes as many of a namespace's objects as it can. It returns a result for every Route,
// even with an error.
func (b *Backend) configure(ctx context.Context, in *inputs) (map[string]*result, error) {
	err := b.watchOptionalKinds(ctx)
	if err == nil {
		err = b.syncSecrets(ctx, in)
	}

	p := newPlan(in)
	if b.watching {
		err = errors.Join(err, b.syncObjects(ctx, p))
	}
	return p.results, err
}

// hasRetryableFailure reports whether a Route may become served without a change to its spec.
func hasRetryableFailure(results map[string]*result) bool {
	for _, r := range results {
		if r.Failure != nil && r.Failure.Reason != clusterv1.ReasonNotSupported {
			return true
		}
	}
	return false
}

// track makes changes in a namespace trigger reconciles, until publish finds no Routes there.
func (b *Backend) track(namespace string) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if _, ok := b.results[namespace]; !ok {
		b.results[namespace] = nil
	}
}

// publish stores the results of a namespace for RouteStatus, and calls b.changed for each Route whose
// result has changed. If there are no results, it stops tracking the namespace.
func (b *Backend) publish(namespace string, results map[string]*result) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if len(results) == 0 {
		delete(b.results, namespace)
		delete(b.secrets, namespace)
		return
	}

	for name, r := range results {
		if !reflect.DeepEqual(r, b.results[namespace][name]) {
			b.changed(namespace, name)
		}
	}
	b.results[namespace] = results
}

// read returns the inputs of a namespace from the cache. syncSecrets adds the certificates.
func (b *Backend) read(ctx context.Context, namespace string) (*inputs, error) {
	c := b.manager.Client
	classes := &v1alpha1.LoadBalancerClassList{}
	routes := &v1alpha1.RouteList{}
	groups := &v1alpha1.TargetGroupList{}
	tenant, tenantErr := kube.TenantOf(ctx, c, namespace)
	err := errors.Join(
		tenantErr,
		c.List(ctx, classes),
		c.List(ctx, routes, client.InNamespace(namespace), client.UnsafeDisableDeepCopy),
		c.List(ctx, groups, client.InNamespace(namespace), client.UnsafeDisableDeepCopy),
	)
	if err != nil {
		return nil, fmt.Errorf("reading the Routes in namespace %s: %w", namespace, err)
	}

	in := &inputs{
		namespace:    namespace,
		tenant:       tenant,
		groups:       groups.Items,
		classes:      map[string]*v1alpha1.LoadBalancerClass{},
		certificates: map[string]bool{},
	}
	for class := range tenancy.Items(classes.Items) {
		if usesContour(class) {
			in.classes[class.Name] = class
		}
	}
	var hostnames []string
	for route := range tenancy.Items(routes.Items) {
		if in.classes[route.Spec.ClassName] != nil {
			in.routes = append(in.routes, route)
			hostnames = append(hostnames, overlap.Hostnames(route)...)
		}
	}
	slices.SortFunc(in.routes, func(x, y *v1alpha1.Route) int { return cmp.Compare(x.Name, y.Name) })

	in.delegations, err = overlap.Delegations(ctx, c, hostnames)
	if err != nil {
		return nil, err
	}
	_, in.admission, err = quota.Admit(ctx, c, namespace, in.tenant)
	return in, err
}
