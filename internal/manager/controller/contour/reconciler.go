// Package contour implements the Routes of classes with spec.contour. In each Route's namespace, it
// writes an HTTPProxy per hostname, a headless Service and an EndpointSlice per backend, and a Secret
// per certificate. The route controller turns the results into the Routes' status.
//
// It reconciles a whole namespace at a time, because Routes can share a hostname and Contour rejects
// all HTTPProxies that have the same one.
package contour

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/policy"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// label marks the objects that this controller writes.
	label = "fairlead.dev/contour"
	// hashAnnotation identifies the desired state from which an object was last written.
	hashAnnotation = "fairlead.dev/desired-hash"
	// retryInterval is the time between attempts while a Route is not served.
	retryInterval = 15 * time.Second
)

// Result is the state of a Route in Contour.
type Result struct {
	// Failure says why the Route is not served. It is nil if Contour has accepted all HTTPProxies.
	Failure  *diag.Problem
	Degraded []diag.Problem
	// Addresses lists the IP addresses or hostnames of Contour's Envoy.
	Addresses []string

	route      types.UID
	generation int64
}

// Reconciler reconciles namespaces. A request has a namespace and no name.
type Reconciler struct {
	// Changed is called when the Result of a Route has changed.
	Changed func(namespace, name string)

	manager    *setup.Manager
	controller controller.Controller
	// watching is true once the optional kinds are watched. It and secrets belong to the only worker.
	watching bool
	// secrets holds what was done for each RouteCertificate, by namespace and name. The manager cannot
	// read Secrets.
	secrets map[string]map[string]secret

	mu      sync.Mutex
	results map[string]map[string]*Result
}

type secret struct {
	resourceVersion string
	// written is true if the Secret has this or an earlier version of the certificate.
	written bool
}

// Result returns the state of the current generation of a Route.
func (r *Reconciler) Result(route *v1alpha1.Route) Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.results[route.Namespace][route.Name]; x != nil && x.route == route.UID && x.generation == route.Generation {
		return *x
	}
	return Result{Failure: waiting()}
}

func waiting() *diag.Problem {
	return diag.Problemf(clusterv1.ReasonWaitingForProxies, "waiting for Contour to accept the HTTPProxies")
}

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) (err error) {
	r.manager, r.secrets, r.results = m, map[string]map[string]secret{}, map[string]map[string]*Result{}
	r.controller, err = m.NewController("contour", m.Polling(r), 1,
		m.Kind(&v1alpha1.Route{}, r.namespaceOf, setup.ContentChanged),
		m.Kind(&v1alpha1.TargetGroup{}, r.namespaceOf, setup.ContentChanged),
		m.Kind(&corev1.Service{}, r.namespaceOf),
		m.Kind(&discoveryv1.EndpointSlice{}, r.namespaceOf),
		m.Kind(&v1alpha1.LoadBalancerClass{}, r.allNamespaces, setup.ContentChanged),
		m.Kind(&v1alpha1.Tenant{}, r.allNamespaces, setup.ContentChanged),
		m.Barrier(&kube.Queue{}, nil),
	)
	return err
}

// namespaceOf maps an object to its namespace, unless the namespace does not use Contour.
func (r *Reconciler) namespaceOf(ctx context.Context, o client.Object) []reconcile.Request {
	r.mu.Lock()
	_, relevant := r.results[o.GetNamespace()]
	r.mu.Unlock()
	if route, ok := o.(*v1alpha1.Route); ok && !relevant {
		class := &v1alpha1.LoadBalancerClass{}
		relevant = r.manager.Client.Get(ctx, types.NamespacedName{Name: route.Spec.ClassName}, class) == nil && class.Spec.Contour != nil
	}
	if _, ours := o.GetLabels()[label]; ours || relevant {
		return []reconcile.Request{setup.Request(o.GetNamespace(), "")}
	}
	return nil
}

func (r *Reconciler) allNamespaces(ctx context.Context, o client.Object) (out []reconcile.Request) {
	if class, ok := o.(*v1alpha1.LoadBalancerClass); ok && class.Spec.Contour != nil {
		routes := &v1alpha1.RouteList{}
		if err := r.manager.Client.List(ctx, routes, client.UnsafeDisableDeepCopy); err != nil {
			r.manager.Logger.Error("failed to list Routes", "err", err)
		}
		for route := range policy.Items(routes.Items) {
			if route.Spec.ClassName == class.Name {
				out = append(out, setup.Request(route.Namespace, ""))
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for namespace := range r.results {
		out = append(out, setup.Request(namespace, ""))
	}
	return out
}

// watch starts watching the kinds that need Contour's CRDs and config/rbac/contour.
func (r *Reconciler) watch(ctx context.Context) error {
	if r.watching {
		return nil
	}
	m := r.manager
	if err := errors.Join(m.CanWatch(ctx, v1alpha1.GroupVersion.WithKind("RouteCertificate")), m.StartInformer(ctx, httpProxyKind)); err != nil {
		return err
	}
	r.watching = true
	return setup.Watch(r.controller, m.Kind(setup.Unstructured(httpProxyKind), r.namespaceOf), m.Kind(&v1alpha1.RouteCertificate{}, r.namespaceOf))
}

// Reconcile writes the objects of one namespace.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	r.mu.Lock()
	if _, ok := r.results[req.Namespace]; !ok {
		r.results[req.Namespace] = nil // Register before reading, so that no change is missed.
	}
	r.mu.Unlock()
	in, err := r.read(ctx, req.Namespace)
	if err != nil {
		return reconcile.Result{}, err
	}
	var p *plan
	if err = r.watch(ctx); err == nil {
		err = r.syncSecrets(ctx, in)
	}
	if p = newPlan(in); r.watching {
		err = errors.Join(err, r.sync(ctx, p))
	}
	var next reconcile.Result
	for _, result := range p.results {
		if err != nil && result.Failure == nil {
			result.Failure = notWritten(err)
		}
		if result.Failure != nil && result.Failure.Reason != clusterv1.ReasonNotSupported {
			next.RequeueAfter = retryInterval
		}
	}
	r.publish(req.Namespace, p.results)
	if err != nil {
		r.manager.Logger.Error("failed to configure Contour", "namespace", req.Namespace, "err", err)
		next.RequeueAfter = retryInterval
	}
	return next, nil
}

func notWritten(err error) *diag.Problem {
	return diag.Problemf(clusterv1.ReasonNotServed, "the hub cannot configure Contour (%v); ask the hub administrator to install Contour, then %s", err, diag.GrantPermissions("contour"))
}

func (r *Reconciler) publish(namespace string, results map[string]*Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, result := range results {
		if !reflect.DeepEqual(result, r.results[namespace][name]) {
			r.Changed(namespace, name)
		}
	}
	if r.results[namespace] = results; len(results) == 0 {
		delete(r.results, namespace)
		delete(r.secrets, namespace)
	}
}

func (r *Reconciler) read(ctx context.Context, namespace string) (in *inputs, err error) {
	c, local := r.manager.Client, client.InNamespace(namespace)
	classes, tenants, routes, groups := &v1alpha1.LoadBalancerClassList{}, &v1alpha1.TenantList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{}
	if err := errors.Join(c.List(ctx, classes), c.List(ctx, tenants, client.UnsafeDisableDeepCopy),
		c.List(ctx, routes, local, client.UnsafeDisableDeepCopy), c.List(ctx, groups, local, client.UnsafeDisableDeepCopy)); err != nil {
		return nil, fmt.Errorf("reading the Routes in namespace %s: %w", namespace, err)
	}
	in = &inputs{
		namespace: namespace, tenant: policy.TenantOf(namespace, policy.Items(tenants.Items)), tenants: tenants.Items, groups: groups.Items,
		classes: map[string]*v1alpha1.LoadBalancerClass{}, certificates: map[string]bool{},
	}
	for class := range policy.Items(classes.Items) {
		if class.Spec.Contour != nil {
			in.classes[class.Name] = class
		}
	}
	in.routes = slices.SortedFunc(policy.Items(routes.Items), func(a, b *v1alpha1.Route) int { return cmp.Compare(a.Name, b.Name) })
	in.routes = slices.DeleteFunc(in.routes, func(x *v1alpha1.Route) bool { return in.classes[x.Spec.ClassName] == nil })
	_, in.admission, err = kube.Admit(ctx, c, namespace, in.tenant)
	return in, err
}

// syncSecrets copies the Routes' certificates to Secrets, and fills in.certificates. An invalid
// certificate keeps its previous version. The garbage collector deletes a Secret with its
// RouteCertificate.
func (r *Reconciler) syncSecrets(ctx context.Context, in *inputs) error {
	var errs []error
	next := map[string]secret{}
	for _, route := range in.routes {
		for _, host := range route.Spec.VirtualHosts {
			if _, done := next[host.Certificate]; done || host.Certificate == "" {
				continue
			}
			c, s := &v1alpha1.RouteCertificate{}, r.secrets[in.namespace][host.Certificate]
			if err := r.manager.Client.Get(ctx, types.NamespacedName{Namespace: in.namespace, Name: host.Certificate}, c); err != nil {
				errs = append(errs, client.IgnoreNotFound(err))
				continue
			}
			if s.resourceVersion != c.ResourceVersion {
				if _, err := lb.ParseCertificate([]byte(c.Spec.Certificate), []byte(c.Spec.PrivateKey)); err != nil {
					s.resourceVersion = c.ResourceVersion
				} else if err := r.apply(ctx, secretFor(c)); err != nil {
					errs = append(errs, err)
				} else {
					s = secret{resourceVersion: c.ResourceVersion, written: true}
				}
			}
			if next[c.Name] = s; s.written {
				in.certificates[c.Name] = true
			}
		}
	}
	r.secrets[in.namespace] = next
	return errors.Join(errs...)
}

func secretFor(c *v1alpha1.RouteCertificate) *unstructured.Unstructured {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	return newObject(secretKind, c.Namespace, secretName(c.Name), fields{
		"type": string(corev1.SecretTypeTLS), "data": fields{corev1.TLSCertKey: encode(c.Spec.Certificate), corev1.TLSPrivateKeyKey: encode(c.Spec.PrivateKey)},
	}, ownerReference("RouteCertificate", c))
}

// apply writes o, and replaces it with the API server's response.
func (r *Reconciler) apply(ctx context.Context, o *unstructured.Unstructured) error {
	if err := r.manager.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner(kube.FieldManager), client.ForceOwnership); err != nil {
		return fmt.Errorf("writing %s %s: %w", o.GetKind(), o.GetName(), err)
	}
	return nil
}

// sync writes the objects that differ, deletes the unused ones, and completes p.results. An object
// that cannot be written affects only its own Routes.
func (r *Reconciler) sync(ctx context.Context, p *plan) error {
	existing, err := r.list(ctx, p.namespace)
	if err != nil {
		return err
	}
	for _, want := range p.objects {
		key := want.GetKind() + "/" + want.GetName()
		have := existing[key]
		delete(existing, key)
		// The comparison ignores additional fields, such as defaults. The hash reveals removed ones.
		text, err := json.Marshal(want.Object)
		if err == nil {
			err = unstructured.SetNestedField(want.Object, hash(string(text)), "metadata", "annotations", hashAnnotation)
		}
		if err == nil && (have == nil || !equality.Semantic.DeepDerivative(want.Object, have.Object)) {
			have, err = want.Unstructured, r.apply(ctx, want.Unstructured)
		}
		var state Result
		if err != nil {
			state.Failure = notWritten(err)
		} else if want.GetKind() == httpProxyKind.Kind {
			state = stateOf(have, time.Now())
		}
		if state.Failure != nil && state.Failure.Reason == clusterv1.ReasonInvalid {
			for name, s := range r.secrets[p.namespace] { // Rewrite the Secrets next time, in case one is missing.
				r.secrets[p.namespace][name] = secret{written: s.written}
			}
		}
		for _, route := range want.routes {
			result := p.results[route.Name]
			if result.Failure = cmp.Or(result.Failure, state.Failure); len(state.Addresses) > 0 {
				result.Addresses = state.Addresses
			}
		}
	}
	var errs []error
	for _, o := range existing {
		errs = append(errs, client.IgnoreNotFound(r.manager.Client.Delete(ctx, o)))
	}
	return errors.Join(errs...)
}

// list returns this controller's objects in a namespace, by KIND/NAME.
func (r *Reconciler) list(ctx context.Context, namespace string) (map[string]*unstructured.Unstructured, error) {
	proxies := &unstructured.UnstructuredList{}
	proxies.SetGroupVersionKind(httpProxyKind.GroupVersion().WithKind("HTTPProxyList"))
	out := map[string]*unstructured.Unstructured{}
	for _, list := range []client.ObjectList{proxies, &corev1.ServiceList{}, &discoveryv1.EndpointSliceList{}} {
		if err := r.manager.GetCache().List(ctx, list, client.InNamespace(namespace), client.HasLabels{label}); err != nil {
			return nil, err
		}
		if err := meta.EachListItem(list, func(item runtime.Object) (err error) {
			o := &unstructured.Unstructured{}
			o.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(item)
			out[o.GetKind()+"/"+o.GetName()] = o
			return err
		}); err != nil {
			return nil, err
		}
	}
	return out, nil
}
