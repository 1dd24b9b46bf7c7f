package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Hub is a client for the hub cluster.
type Hub struct {
	Client client.Client
	Config *rest.Config
	// Partial makes reads continue without the objects that only add detail. Failures collects their errors.
	Partial  bool
	Failures []error

	// mu protects Failures during concurrent reads.
	mu    sync.Mutex
	clock clock
}

// NewHub returns a Hub that connects with cfg.
func NewHub(cfg *rest.Config, scheme *runtime.Scheme) (*Hub, error) {
	h := &Hub{}
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &clockTransport{rt, &h.clock} })
	h.Config = cfg
	var err error
	h.Client, err = gatewayapi.NewClient(cfg, client.Options{Scheme: scheme})
	if err != nil {
		return nil, fmt.Errorf("creating hub client: %w", err)
	}
	return h, nil
}

// Server returns the URL of the hub's API server.
func (h *Hub) Server() string { return h.Config.Host }

// Now returns the current time by the hub's clock.
func (h *Hub) Now() time.Time { return h.clock.now() }

// clock estimates the hub's time from HTTP Date headers, so that a wrong local clock does not
// distort Lease ages.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

type clockTransport struct {
	next  http.RoundTripper
	clock *clock
}

// RoundTrip sends the request, and estimates from the response's Date header how far the hub's clock is from the
// local one.
func (d *clockTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := d.next.RoundTrip(r)
	if err == nil {
		if at, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
			// The Date header has a resolution of one second, so ignore small clock differences.
			if ahead := time.Until(at); ahead > time.Second || ahead < -2*time.Second {
				d.clock.ahead.Store(int64(ahead))
			}
		}
	}
	return resp, err
}

// List reads all pages of a resource. If listing is forbidden, it records that in o and returns no
// error.
func List[T any, L client.ObjectList](ctx context.Context, h *Hub, o *Objects, resource string, page L, items func(L) []T, opts ...client.ListOption) ([]*T, error) {
	var out []*T
	opts = append(opts, client.Limit(1000))
	for token := ""; ; {
		err := h.Client.List(ctx, page, append(opts, client.Continue(token))...)
		switch {
		case apierrors.IsForbidden(err):
			if !slices.Contains(o.Forbidden, resource) {
				o.Forbidden = append(o.Forbidden, resource)
			}
			return nil, nil
		case err != nil && h.Partial && !isEssential(resource) && !meta.IsNoMatchError(err):
			o.Forbidden = append(o.Forbidden, resource)
			o.Failed = append(o.Failed, resource)
			return nil, h.tolerate(fmt.Errorf("listing %s: %w", resource, err))
		case err != nil:
			return nil, fmt.Errorf("listing %s: %w", resource, err)
		}
		// Each page is decoded into a new slice, so pointers into earlier pages stay valid.
		got := items(page)
		for i := range got {
			out = append(out, &got[i])
		}
		token = page.GetContinue()
		if token == "" {
			return out, nil
		}
		page = newOf(page)
	}
}

func newOf[L client.ObjectList](l L) L { return l.DeepCopyObject().(L) }

// query lists one resource. It records in denied if that is forbidden.
type query func(denied *Objects) error

func listInto[T any, L client.ObjectList](ctx context.Context, h *Hub, into *[]*T, resource string, page L, items func(L) []T) query {
	return func(denied *Objects) (err error) {
		*into, err = List(ctx, h, denied, resource, page, items)
		return err
	}
}

// runQueries runs queries concurrently, adds the forbidden resources to o, and returns the first error.
func runQueries(o *Objects, queries ...query) error {
	denied := make([]Objects, len(queries))
	errs := make([]error, len(queries))
	var all sync.WaitGroup
	for i, q := range queries {
		all.Go(func() { errs[i] = q(&denied[i]) })
	}
	all.Wait()

	for i := range denied {
		o.Forbidden = append(o.Forbidden, denied[i].Forbidden...)
		o.Failed = append(o.Failed, denied[i].Failed...)
	}
	return cmp.Or(errs...)
}

// readCommon reads the objects that every command needs. It reads ProxyReports after Proxies, so
// that each report is at least as recent as the Proxy status that refers to it.
func (h *Hub) readCommon(ctx context.Context, o *Objects) error {
	if err := h.readProxies(ctx, o); err != nil {
		return err
	}
	return runQueries(o,
		listInto(ctx, h, &o.Reports, "proxyreports", &v1alpha1.ProxyReportList{},
			func(l *v1alpha1.ProxyReportList) []v1alpha1.ProxyReport { return l.Items }),
		listInto(ctx, h, &o.Classes, "loadbalancerclasses", &v1alpha1.LoadBalancerClassList{},
			func(l *v1alpha1.LoadBalancerClassList) []v1alpha1.LoadBalancerClass { return l.Items }),
		listInto(ctx, h, &o.Pools, "addresspools", &v1alpha1.AddressPoolList{},
			func(l *v1alpha1.AddressPoolList) []v1alpha1.AddressPool { return l.Items }),
		listInto(ctx, h, &o.Addresses, "addresses", &v1alpha1.AddressList{},
			func(l *v1alpha1.AddressList) []v1alpha1.Address { return l.Items }),
		listInto(ctx, h, &o.Tenants, "tenants", &v1alpha1.TenantList{},
			func(l *v1alpha1.TenantList) []v1alpha1.Tenant { return l.Items }),
	)
}

func (h *Hub) readProxies(ctx context.Context, o *Objects) (err error) {
	o.Proxies, err = List(ctx, h, o, "proxies", &v1alpha1.ProxyList{}, func(l *v1alpha1.ProxyList) []v1alpha1.Proxy { return l.Items })
	return err
}

// readLeases also sets o.Now, so that the duration of other requests does not make Leases look expired.
func (h *Hub) readLeases(ctx context.Context, o *Objects) (err error) {
	items := func(l *coordinationv1.LeaseList) []coordinationv1.Lease { return l.Items }
	o.Leases, err = List(ctx, h, o, "leases", &coordinationv1.LeaseList{}, items, client.InNamespace(v1alpha1.SystemNamespace))
	o.Now = h.Now()
	return err
}

// ReadProxies reads the Proxies and their Leases.
func (h *Hub) ReadProxies(ctx context.Context) (*Objects, error) {
	o := &Objects{}
	if err := h.readProxies(ctx, o); err != nil {
		return nil, err
	}
	return o, h.readLeases(ctx, o)
}

// ReadAll reads the Fairlead objects in all namespaces. It takes the view of the whole hub that "status",
// "check" and the dashboard evaluate, which includes the Leases and the placement of the manager's Pods.
func (h *Hub) ReadAll(ctx context.Context) (*Objects, error) {
	o := &Objects{}
	if err := h.readObjects(ctx, o, metav1.NamespaceAll); err != nil {
		return nil, err
	}
	if err := h.readDNSRecords(ctx, o); err != nil {
		return nil, err
	}
	if err := h.tolerate(h.readManagerPlacement(ctx, o)); err != nil {
		return nil, err
	}
	kube := &corev1.Namespace{}
	switch err := h.Client.Get(ctx, types.NamespacedName{Name: metav1.NamespaceSystem}, kube); {
	case err == nil:
		o.HubUID = string(kube.UID)
	case !apierrors.IsForbidden(err):
		if err := h.tolerate(fmt.Errorf("reading the hub's namespace %s: %w", metav1.NamespaceSystem, err)); err != nil {
			return nil, err
		}
	}
	if err := h.readLeases(ctx, o); err != nil {
		return nil, err
	}
	return o, nil
}

func (h *Hub) readDNSRecords(ctx context.Context, o *Objects) error {
	items := func(l *v1alpha1.DNSRecordList) []v1alpha1.DNSRecord { return l.Items }
	records, err := List(ctx, h, o, "dnsrecords", &v1alpha1.DNSRecordList{}, items)
	if meta.IsNoMatchError(err) {
		return nil // A hub that has not been upgraded yet lacks the CRD.
	}
	o.DNSRecords = records
	return err
}

// readNamespaced reads the LoadBalancers, Routes and TargetGroups of a namespace, or of all if it is
// empty. It fails if listing LoadBalancers is forbidden.
func (h *Hub) readNamespaced(ctx context.Context, o *Objects, namespace string) error {
	var err error
	in := client.InNamespace(namespace)
	if o.LoadBalancers, err = List(ctx, h, o, "loadbalancers", &clusterv1.LoadBalancerList{}, func(l *clusterv1.LoadBalancerList) []clusterv1.LoadBalancer { return l.Items }, in); err != nil {
		return err
	}
	if o.IsForbidden("loadbalancers") {
		return errors.New("no permission to list LoadBalancers; use a hub administrator's kubeconfig, or use a tenant's hub kubeconfig and set --hub-namespace")
	}
	routesIn := in
	if namespace == v1alpha1.SystemNamespace {
		routesIn = metav1.NamespaceAll // A shared LoadBalancer serves the Routes of all tenants.
	}
	// A hub that has not been upgraded yet lacks the CRD.
	if o.Routes, err = List(ctx, h, o, "routes", &v1alpha1.RouteList{}, func(l *v1alpha1.RouteList) []v1alpha1.Route { return l.Items }, routesIn); err != nil && !meta.IsNoMatchError(err) {
		return err
	}
	o.TargetGroups, err = List(ctx, h, o, "targetgroups", &v1alpha1.TargetGroupList{}, func(l *v1alpha1.TargetGroupList) []v1alpha1.TargetGroup { return l.Items }, in)
	return err
}

// ReadNamespace reads the Fairlead objects in one namespace, plus the cluster-wide objects needed
// to explain them.
func (h *Hub) ReadNamespace(ctx context.Context, namespace string) (*Objects, error) {
	o := &Objects{}
	// Read ProxyReports in all namespaces if allowed. If a LoadBalancer waits for an address that
	// another tenant released, that tenant's reports show why the address is not free yet.
	if err := h.readObjects(ctx, o, namespace); err != nil {
		return nil, err
	}
	if o.IsForbidden("proxyreports") {
		var err error
		o.Forbidden = slices.DeleteFunc(o.Forbidden, func(r string) bool { return r == "proxyreports" })
		if o.Reports, err = List(ctx, h, o, "proxyreports", &v1alpha1.ProxyReportList{}, func(l *v1alpha1.ProxyReportList) []v1alpha1.ProxyReport { return l.Items }, client.InNamespace(namespace)); err != nil {
			return nil, err
		}
	}
	if err := h.readLeases(ctx, o); err != nil {
		return nil, err
	}
	lease := &coordinationv1.Lease{}
	switch err := h.Client.Get(ctx, types.NamespacedName{Namespace: namespace, Name: v1alpha1.AgentLease}, lease); {
	case err == nil:
		o.Leases = append(o.Leases, lease)
	case !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err):
		if err := h.tolerate(fmt.Errorf("reading the agent's Lease: %w", err)); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// TenantNamespace returns a Tenant's namespace in the hub.
func (h *Hub) TenantNamespace(ctx context.Context, name string) (string, error) {
	t := &v1alpha1.Tenant{}
	switch err := h.Client.Get(ctx, types.NamespacedName{Name: name}, t); {
	case err == nil:
		return t.NamespaceName(), nil
	case apierrors.IsForbidden(err):
		// A tenant's credentials cannot read Tenant objects. Assume that the namespace has the same
		// name as the Tenant, which is the default.
		return name, nil
	case apierrors.IsNotFound(err):
		return "", fmt.Errorf("there is no Tenant %s; list Tenants with kubectl get tenants", name)
	default:
		return "", fmt.Errorf("reading Tenant %s: %w", name, err)
	}
}

// NamespaceOfCluster returns the hub namespace of the Tenant that is bound to a cluster.
func (h *Hub) NamespaceOfCluster(ctx context.Context, cluster client.Reader) (string, error) {
	kube := &corev1.Namespace{}
	if err := cluster.Get(ctx, types.NamespacedName{Name: metav1.NamespaceSystem}, kube); err != nil {
		return "", fmt.Errorf("identifying the cluster: %w", err)
	}
	tenants := &v1alpha1.TenantList{}
	if err := h.Client.List(ctx, tenants); err != nil {
		return "", fmt.Errorf("listing Tenants: %w", err)
	}

	// An agent reports its own cluster's UID, so never choose between two Tenants that claim it.
	bound := slices.DeleteFunc(tenants.Items, func(t v1alpha1.Tenant) bool { return t.Status.ClusterUID != string(kube.UID) })
	if len(bound) != 1 {
		return "", fmt.Errorf("%d Tenants are bound to this cluster", len(bound))
	}
	return bound[0].NamespaceName(), nil
}

// PauseReason returns a reason if a Machine or its Cluster is paused or in a clusterctl move, and "" otherwise. It
// stores the result for each Cluster in cache. The drain and cleanup commands check this first, because Fairlead's
// controllers leave such Machines alone.
func (h *Hub) PauseReason(ctx context.Context, u *unstructured.Unstructured, cache map[types.NamespacedName]string) (string, error) {
	m := machines.Read(u)
	if reason := m.PauseReason(); reason != "" {
		return reason, nil
	}
	key := types.NamespacedName{Namespace: u.GetNamespace(), Name: m.Cluster()}
	reason, known := cache[key]
	if known || key.Name == "" {
		return reason, nil
	}
	c, err := contract.GetCluster(ctx, h.Client, h.Client.RESTMapper(), key)
	switch {
	case err != nil:
		return "", err
	case c == nil:
	case contract.IsPaused(c):
		reason = "the Machine's Cluster is paused"
	case contract.IsMoving(c):
		reason = "the Machine's Cluster is being moved to another management cluster"
	}
	cache[key] = reason
	return reason, nil
}
