package simulation

import (
	"context"
	"slices"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// watchedKinds returns the simulated kind of each resource that the proxy watches.
func watchedKinds() (out []kind) {
	for r := range watch.NumResources {
		out = append(out, kindOf(r.New()))
	}
	return out
}

// watchOf converts a simulated kind to the proxy's watch.Resource. It returns false for
// ProxyReports.
func watchOf(k kind) (watch.Resource, bool) {
	if k == proxies {
		return watch.SelfProxy, true
	}
	return watch.ParseResource(k.String())
}

// named returns copies of the objects with the given name.
func named[T any](all []client.Object, name string) (out []T) {
	for _, o := range all {
		if o.GetName() == name {
			out = append(out, deepCopy(o).(T))
		}
	}
	return out
}

func (h *host) onList(k kind, all []client.Object, version string) {
	switch r, _ := watchOf(k); k {
	case reports:
		h.proxy.Self.ReplaceReports(named[*v1alpha1.ProxyReport](all, h.name), version)
	case proxies:
		h.opened(k)
		generation, _ := h.proxy.Inbox.Generation()
		h.w.must(nil, h.proxy.Self.ProxyStore(generation).Replace(named[any](all, h.name), version))
	default:
		var objects []watch.Object
		for _, o := range all {
			objects = append(objects, deepCopy(o))
		}
		h.proxy.Inbox.Replace(r, objects, version)
	}
}

func (h *host) onEvent(k kind, e event) {
	if (k == proxies || k == reports) && e.object.GetName() != h.name {
		return
	}
	o, version := deepCopy(e.object), e.object.GetResourceVersion()
	switch {
	case k == reports && e.gone:
		h.proxy.Self.DeleteReport(o.GetNamespace(), version)
	case k == reports:
		h.proxy.Self.SetReport(o.(*v1alpha1.ProxyReport))
	case k == proxies && e.gone:
		h.proxy.Self.Deleted(version)
	case k == proxies:
		h.proxy.Self.Set(o.(*v1alpha1.Proxy), version)
	case e.gone:
		h.proxy.Inbox.Delete(watch.ResourceOf(o), watch.KeyOf(o), version)
	default:
		h.proxy.Inbox.Set(watch.ResourceOf(o), o)
	}
	if h.w.hasBug(VersionsRunAhead) {
		h.onBookmark(k, strconv.FormatInt(h.w.server.version, 10))
	}
}

func (h *host) onBookmark(k kind, version string) {
	if r, ok := watch.ParseResource(k.String()); ok {
		h.proxy.Inbox.Bookmark(r, version)
	}
}

func (h *host) opened(k kind) {
	if r, ok := watchOf(k); ok && !h.w.hasBug(ReopenedUnconfirmed) {
		h.proxy.Inbox.Opened(r)
	}
}

func (h *host) lost(k kind) {
	if r, ok := watchOf(k); ok && !h.w.hasBug(ReopenedUnconfirmed) {
		h.proxy.Inbox.Lost(r)
	}
}

// hubClient implements watch.Hub over a proxy host's simulated connection to the hub. It can alter
// requests to simulate bugs in the proxy.
type hubClient struct{ *host }

// response copies a stored object, so that the caller may modify it.
func response[T client.Object](o client.Object, err error) (out T, _ error) {
	if err != nil {
		return out, err
	}
	return deepCopy(o).(T), nil
}

func (c hubClient) UID(context.Context) (string, error) { return c.link.uid() }

func (c hubClient) CountProxies(context.Context) (int, error) {
	return len(c.w.server.objects[proxies]), nil
}

func (c hubClient) GetProxy(_ context.Context, name string) (*v1alpha1.Proxy, error) {
	return response[*v1alpha1.Proxy](c.link.get(proxies, types.NamespacedName{Name: name}))
}

func (c hubClient) CreateProxy(_ context.Context, o *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return response[*v1alpha1.Proxy](c.link.create(o))
}

func (c hubClient) UpdateProxy(_ context.Context, o *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return response[*v1alpha1.Proxy](c.link.update(o))
}

func (c hubClient) CreateLease(_ context.Context, o *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return response[*coordinationv1.Lease](c.link.create(o))
}

func (c hubClient) UpdateLease(_ context.Context, o *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return response[*coordinationv1.Lease](c.link.update(o))
}

func (c hubClient) GetLease(_ context.Context, namespace, name string) (*coordinationv1.Lease, error) {
	return response[*coordinationv1.Lease](c.link.get(leases, types.NamespacedName{Namespace: namespace, Name: name}))
}

func (c hubClient) GetReport(_ context.Context, namespace, name string) (*v1alpha1.ProxyReport, error) {
	return response[*v1alpha1.ProxyReport](c.link.get(reports, types.NamespacedName{Namespace: namespace, Name: name}))
}

func (c hubClient) CreateReport(_ context.Context, o *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error) {
	return c.writeReport(o, c.link.create)
}

func (c hubClient) UpdateReport(_ context.Context, o *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error) {
	return c.writeReport(o, c.link.update)
}

func (c hubClient) DeleteReport(_ context.Context, namespace, name string) error {
	_, err := c.link.request(func() (client.Object, error) {
		return nil, c.w.server.remove(reports, types.NamespacedName{Namespace: namespace, Name: name}, nil)
	})
	return err
}

func (c hubClient) ListReports(_ context.Context, name string) (out []v1alpha1.ProxyReport, _ error) {
	all, err := c.link.list(reports)
	for _, r := range named[*v1alpha1.ProxyReport](all, name) {
		out = append(out, *r)
	}
	return out, err
}

func (c hubClient) writeReport(r *v1alpha1.ProxyReport, write func(client.Object) (client.Object, error)) (*v1alpha1.ProxyReport, error) {
	c.w.checkPersisted(c.host, r)
	r = r.DeepCopy()
	switch c.w.Bug {
	case ClaimsNotReported:
		r.AddressClaims, r.OrphanedAddressClaims = nil, nil
	case OrphanedClaimsNotReported:
		r.OrphanedAddressClaims = nil
	case FailuresNotReported:
		r.Targets = slices.DeleteFunc(r.Targets, func(m v1alpha1.ReportedTarget) bool { return m.State == v1alpha1.ReportedUnhealthy })
	}
	if c.w.losesReport() {
		write = func(client.Object) (client.Object, error) {
			return nil, apierrors.NewTimeoutError("simulated loss of the request", 1)
		}
	}
	out, err := write(r)
	if apierrors.IsTimeout(err) && c.w.hasBug(ReportTimeoutIgnored) || apierrors.IsForbidden(err) && c.w.hasBug(ReportRejectionIgnored) {
		return r, nil
	}
	return response[*v1alpha1.ProxyReport](out, err)
}

func (c hubClient) UpdateProxyStatus(_ context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	sent := px.DeepCopy()
	switch stored := c.w.proxyOf(c.host); {
	case c.w.hasBug(FrozenNamespacesNotReported) && hubChanged(px):
		sent.Status.UnconfirmedNamespaces = nil
	case c.w.hasBug(HubChangeNotReported):
		meta.RemoveStatusCondition(&sent.Status.Conditions, v1alpha1.ConditionHubChanged)
	case c.w.hasBug(StaleVersionsReported) && hubChanged(px) && stored != nil:
		sent.Status.AppliedResourceVersions = stored.Status.AppliedResourceVersions
	}
	out, err := response[*v1alpha1.Proxy](c.link.update(sent))
	if err != nil {
		return nil, err
	}
	px.Status.DeepCopyInto(&out.Status) // Return the status as sent, so that the proxy does not notice that the simulation altered it.
	if c.lastStatus == nil {
		c.markVerified()
	}
	c.lastStatus = out
	return out, nil
}
