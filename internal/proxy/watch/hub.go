package watch

import (
	"context"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Hub reads and writes a proxy's Proxy, ProxyReports and Lease. It returns Kubernetes API errors,
// including conflicts for stale updates. It does not modify its arguments, and callers own the
// results. It is safe for concurrent use.
type Hub interface {
	// UID returns the UID of the kube-system namespace, which identifies the hub.
	UID(context.Context) (string, error)

	GetProxy(ctx context.Context, name string) (*v1alpha1.Proxy, error)
	CreateProxy(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	UpdateProxy(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	UpdateProxyStatus(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	// CountProxies returns the number of Proxies in the hub.
	CountProxies(context.Context) (int, error)

	// ListReports returns a consistent list of the ProxyReports with this name in all namespaces.
	ListReports(ctx context.Context, name string) ([]v1alpha1.ProxyReport, error)
	GetReport(ctx context.Context, namespace, name string) (*v1alpha1.ProxyReport, error)
	CreateReport(context.Context, *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error)
	UpdateReport(context.Context, *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error)
	DeleteReport(ctx context.Context, namespace, name string) error

	GetLease(ctx context.Context, namespace, name string) (*coordinationv1.Lease, error)
	CreateLease(context.Context, *coordinationv1.Lease) (*coordinationv1.Lease, error)
	UpdateLease(context.Context, *coordinationv1.Lease) (*coordinationv1.Lease, error)
}

// Source watches the hub.
type Source interface {
	// Watch sends events for configuration objects to the Inbox, and events for this proxy's own
	// Proxy and ProxyReports to Self, until ctx is done. Lists must be consistent, and the events of
	// each kind must be in order. Watch calls Inbox.Opened before a watch's first event. When a watch
	// ends, it calls Inbox.Lost and reconnects. It relists everything after the hub is restored or
	// replaced (see Inbox.Generation).
	Watch(ctx context.Context, in *Inbox, self *Self)
}

// ReadHub reads the hub's UID and the named Proxy from the API server.
func ReadHub(ctx context.Context, hub Hub, name string) (a HubState, err error) {
	if a.HubUID, err = hub.UID(ctx); err != nil {
		return a, fmt.Errorf("reading the hub's UID: %w", err)
	}
	a.Proxy, err = hub.GetProxy(ctx, name)
	if IsProxyNotFound(err, name) {
		return a, nil
	}
	if err != nil {
		return a, fmt.Errorf("reading Proxy %s: %w", name, err)
	}
	return a, nil
}

// IsProxyNotFound reports whether the API server said that this specific Proxy does not exist. It
// is false for other 404s, such as those from a missing CRD or a reverse proxy.
func IsProxyNotFound(err error, name string) bool {
	var s apierrors.APIStatus
	if !apierrors.IsNotFound(err) || !errors.As(err, &s) {
		return false
	}
	d := s.Status().Details
	return d != nil && d.Kind == "proxies" && d.Name == name && !apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse)
}
