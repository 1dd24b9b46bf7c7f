package watch

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// RequestTimeout is the timeout for every hub request except watches. Callers retry failed requests
// themselves, because client-go's retries wait whole seconds between attempts.
const RequestTimeout = apiretry.RequestTimeout

// Client implements Hub for a Kubernetes API server.
type Client struct {
	name               string
	parameters         runtime.ParameterCodec
	core, coordination rest.Interface
	fairlead           rest.Interface
	groups             map[schema.GroupVersion]rest.Interface
	watchErrors        func(resource string, err error)
	mirrors            []*Mirror
	certificates       *CertificateMirror
	// keyClients wait for a restarted API server to be ready, because they have watches for each namespace.
	keyClients map[schema.GroupVersion]rest.Interface
}

// NewClient returns a Client for the named proxy. scheme must include the Kubernetes and Fairlead
// types. watchErrors is called whenever a watch fails.
func NewClient(cfg *rest.Config, scheme *runtime.Scheme, name string, watchErrors func(resource string, err error)) (*Client, error) {
	c := &Client{name: name, parameters: runtime.NewParameterCodec(scheme), watchErrors: watchErrors}
	http, err := rest.HTTPClientFor(apiretry.WithRetryAfter(cfg))
	if err != nil {
		return nil, fmt.Errorf("creating hub client: %w", err)
	}
	codecs := skewclient.Codecs(scheme, "proxy "+name)
	c.groups = map[schema.GroupVersion]rest.Interface{corev1.SchemeGroupVersion: nil, coordinationv1.SchemeGroupVersion: nil, v1alpha1.GroupVersion: nil}
	for _, k := range kinds {
		c.groups[k.groupVersion] = nil
	}
	for gv := range c.groups {
		c.groups[gv], err = rest.RESTClientForConfigAndClient(groupConfig(cfg, gv, codecs), http)
		if err != nil {
			return nil, fmt.Errorf("creating hub client for %s: %w", gv, err)
		}
	}
	c.core, c.coordination, c.fairlead = c.groups[corev1.SchemeGroupVersion], c.groups[coordinationv1.SchemeGroupVersion], c.groups[v1alpha1.GroupVersion]

	reconnecting := apiretry.WithReconnect(apiretry.WithRetryAfter(cfg))
	c.keyClients = map[schema.GroupVersion]rest.Interface{}
	for _, gv := range []schema.GroupVersion{v1alpha1.GroupVersion, corev1.SchemeGroupVersion} {
		c.keyClients[gv], err = rest.RESTClientFor(groupConfig(reconnecting, gv, codecs))
		if err != nil {
			return nil, fmt.Errorf("creating hub client for certificates: %w", err)
		}
	}
	return c, nil
}

func groupConfig(cfg *rest.Config, gv schema.GroupVersion, codecs runtime.NegotiatedSerializer) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.GroupVersion = &gv
	cfg.NegotiatedSerializer = codecs
	cfg.APIPath = "/apis"
	if gv.Group == "" {
		cfg.APIPath = "/api"
	}
	return cfg
}

// do sends a request once, with RequestTimeout, and decodes the response into a new T.
func do[T any, P interface {
	*T
	runtime.Object
}](ctx context.Context, r *rest.Request) (P, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	out := P(new(T))
	if err := r.MaxRetries(0).Do(ctx).Into(out); err != nil {
		return nil, err
	}
	return out, nil
}

// UID returns the UID of the hub's kube-system namespace. It fails if the hub's resource versions
// are not integers, which prevents the proxy from applying that hub's configuration.
func (c *Client) UID(ctx context.Context) (string, error) {
	ns, err := do[corev1.Namespace](ctx, c.core.Get().Resource("namespaces").Name(metav1.NamespaceSystem))
	if err != nil {
		return "", err
	}
	if err := proxystate.CheckVersions(ns.ResourceVersion); err != nil {
		return "", err
	}
	return string(ns.UID), nil
}

func (c *Client) GetProxy(ctx context.Context, name string) (*v1alpha1.Proxy, error) {
	return do[v1alpha1.Proxy](ctx, c.fairlead.Get().Resource("proxies").Name(name))
}

func (c *Client) CreateProxy(ctx context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return do[v1alpha1.Proxy](ctx, c.fairlead.Post().Resource("proxies").Body(px))
}

func (c *Client) UpdateProxy(ctx context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return do[v1alpha1.Proxy](ctx, c.fairlead.Put().Resource("proxies").Name(px.Name).Body(px))
}

func (c *Client) UpdateProxyStatus(ctx context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return do[v1alpha1.Proxy](ctx, c.fairlead.Put().Resource("proxies").Name(px.Name).SubResource("status").Body(px))
}

// CountProxies implements Hub. It lists a single Proxy, and adds the API server's count of the remaining
// ones.
func (c *Client) CountProxies(ctx context.Context) (int, error) {
	list, err := do[v1alpha1.ProxyList](ctx, c.fairlead.Get().Resource("proxies").VersionedParams(&metav1.ListOptions{Limit: 1}, c.parameters))
	if err != nil {
		return 0, err
	}
	n := len(list.Items)
	if list.RemainingItemCount != nil {
		n += int(*list.RemainingItemCount)
	}
	return n, nil
}

func (c *Client) ListReports(ctx context.Context, name string) ([]v1alpha1.ProxyReport, error) {
	list, err := do[v1alpha1.ProxyReportList](ctx, c.fairlead.Get().Resource("proxyreports").
		VersionedParams(&metav1.ListOptions{FieldSelector: "metadata.name=" + name}, c.parameters))
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

func (c *Client) GetReport(ctx context.Context, namespace, name string) (*v1alpha1.ProxyReport, error) {
	return do[v1alpha1.ProxyReport](ctx, c.fairlead.Get().Resource("proxyreports").Namespace(namespace).Name(name))
}

func (c *Client) CreateReport(ctx context.Context, r *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error) {
	return do[v1alpha1.ProxyReport](ctx, c.fairlead.Post().Resource("proxyreports").Namespace(r.Namespace).Body(r))
}

func (c *Client) UpdateReport(ctx context.Context, r *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error) {
	return do[v1alpha1.ProxyReport](ctx, c.fairlead.Put().Resource("proxyreports").Namespace(r.Namespace).Name(r.Name).Body(r))
}

func (c *Client) DeleteReport(ctx context.Context, namespace, name string) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return c.fairlead.Delete().Resource("proxyreports").Namespace(namespace).Name(name).MaxRetries(0).Do(ctx).Error()
}

func (c *Client) GetLease(ctx context.Context, namespace, name string) (*coordinationv1.Lease, error) {
	return do[coordinationv1.Lease](ctx, c.coordination.Get().Resource("leases").Namespace(namespace).Name(name))
}

func (c *Client) CreateLease(ctx context.Context, l *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return do[coordinationv1.Lease](ctx, c.coordination.Post().Resource("leases").Namespace(l.Namespace).Body(l))
}

func (c *Client) UpdateLease(ctx context.Context, l *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return do[coordinationv1.Lease](ctx, c.coordination.Put().Resource("leases").Namespace(l.Namespace).Name(l.Name).Body(l))
}
