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

// Hub is what a proxy writes in the hub, and reads of its own. Errors are the
// API's (apierrors). Objects that it returns belong to the caller; those that
// it takes are not changed. Updates carry the resource version and conflict.
// All methods may be called from several goroutines.
type Hub interface {
	// UID is the hub's name for itself: the UID of its kube-system namespace.
	UID(context.Context) (string, error)

	GetProxy(ctx context.Context, name string) (*v1alpha1.Proxy, error)
	CreateProxy(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	UpdateProxy(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	UpdateProxyStatus(context.Context, *v1alpha1.Proxy) (*v1alpha1.Proxy, error)
	// CountProxies is the number of all Proxies.
	CountProxies(context.Context) (int, error)

	// ListReports are the ProxyReports of that name in all namespaces, read consistently.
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
	// Watch delivers the five resources to in, and the own Proxy and ProxyReports to own, until ctx ends, reconnecting for ever.
	// It delivers consistent lists only, and each resource's events in the order of their versions. It tells in of each watch
	// that opens, before its events, and ends (Opened, Lost); when in's Era ends it lists everything anew, from scratch.
	Watch(ctx context.Context, in *Inbox, own *Self)
}

// ReadHub reads live who a hub is.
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

// IsProxyNotFound says that an error is a hub's word that it has no Proxy of that name. Where the resource is not served, or what stands before
// the hub doesn't find it, that is not found either.
func IsProxyNotFound(err error, name string) bool {
	var s apierrors.APIStatus
	if !apierrors.IsNotFound(err) || !errors.As(err, &s) {
		return false
	}
	d := s.Status().Details
	return d != nil && d.Kind == "proxies" && d.Name == name && !apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse)
}
