package proxy

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/watch"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// fakeHub is an in-memory watch.Hub with resource versions and conflicts. It can inject failures
// before or after a write takes effect.
type fakeHub struct {
	mu          sync.Mutex
	uid         string
	version     int
	proxies     map[string]*v1alpha1.Proxy
	reports     map[watch.Key]*v1alpha1.ProxyReport
	leases      map[watch.Key]*coordinationv1.Lease
	failing     float64
	unreachable bool
	// forbidUID rejects reads of the kube-system namespace. readOnly rejects Proxy updates.
	forbidUID bool
	readOnly  bool
	// noCRDs simulates a hub without the Proxy CRD.
	noCRDs bool
	// latency is the time between GetProxy connecting and receiving its response.
	latency time.Duration
	forbid  map[string]bool
	// terminating marks namespaces that are being deleted. terminatingWrites counts the rejected
	// writes to those namespaces.
	terminating       map[string]bool
	terminatingWrites int
	// faults selects how report writes fail in each namespace, and faultCount counts those failures.
	// hung makes all requests time out.
	faults     map[string]string
	faultCount int
	hung       bool
	statuses   int
	journal    *journal
	self       *watch.Self
	// others holds additional proxy processes that run under the same name. They also receive the
	// watch events.
	others []*watch.Self
	// crashAfterStatus makes the hub apply the next status update and become unreachable before it
	// responds.
	crashAfterStatus bool
	onUID            func()
	// onStatus is called once, between applying a status update and responding.
	onStatus func()
	// onReport is called during each write of a report.
	onReport func()
}

func newFakeHub(j *journal) *fakeHub {
	return &fakeHub{uid: "hub-uid", version: 1000, proxies: map[string]*v1alpha1.Proxy{}, reports: map[watch.Key]*v1alpha1.ProxyReport{}, leases: map[watch.Key]*coordinationv1.Lease{}, forbid: map[string]bool{}, terminating: map[string]bool{}, faults: map[string]string{}, journal: j}
}

func (h *fakeHub) next() string { h.version++; return strconv.Itoa(h.version) }

func (h *fakeHub) fail(rate float64) { h.mu.Lock(); defer h.mu.Unlock(); h.failing = rate }
func (h *fakeHub) disconnect()       { h.mu.Lock(); defer h.mu.Unlock(); h.unreachable = true }
func (h *fakeHub) reconnect()        { h.mu.Lock(); defer h.mu.Unlock(); h.unreachable = false }

// call runs f under the lock and injects the configured failures.
func (h *fakeHub) call(f func() error) error {
	h.mu.Lock()
	if h.hung {
		h.mu.Unlock()
		time.Sleep(watch.RequestTimeout)
		return context.DeadlineExceeded
	}
	defer h.mu.Unlock()
	if h.unreachable {
		return errors.New("connection refused")
	}
	luck := rand.Float64()
	if luck < h.failing/2 {
		return errors.New("connection reset before the request")
	}
	err := f()
	if err == nil && luck < h.failing {
		return errors.New("connection reset before the response")
	}
	return err
}

var anyResource = schema.GroupResource{Resource: "things"}

var proxiesResource = schema.GroupResource{Group: v1alpha1.GroupVersion.Group, Resource: "proxies"}

func (h *fakeHub) UID(context.Context) (out string, err error) {
	h.mu.Lock()
	read := h.onUID
	h.mu.Unlock()
	if read != nil {
		read()
	}
	return out, h.call(func() error {
		if h.forbidUID {
			return apierrors.NewForbidden(anyResource, "kube-system", errors.New("no"))
		}
		out = h.uid
		return nil
	})
}

type hubBackup struct {
	version int
	proxies map[string]*v1alpha1.Proxy
	reports map[watch.Key]*v1alpha1.ProxyReport
	leases  map[watch.Key]*coordinationv1.Lease
}

func (h *fakeHub) backup() hubBackup {
	h.mu.Lock()
	defer h.mu.Unlock()
	return hubBackup{h.version, maps.Clone(h.proxies), maps.Clone(h.reports), maps.Clone(h.leases)}
}

func (h *fakeHub) restore(c hubBackup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.version, h.proxies, h.reports, h.leases = c.version, maps.Clone(c.proxies), maps.Clone(c.reports), maps.Clone(c.leases)
}

// replace turns h into an empty hub with a different UID.
func (h *fakeHub) replace(uid string) {
	h.restore(hubBackup{1, map[string]*v1alpha1.Proxy{}, map[watch.Key]*v1alpha1.ProxyReport{}, map[watch.Key]*coordinationv1.Lease{}})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.uid = uid
}

func (h *fakeHub) GetProxy(ctx context.Context, name string) (out *v1alpha1.Proxy, err error) {
	h.mu.Lock()
	slow, unreachable := h.latency, h.unreachable
	h.mu.Unlock()
	if t := httptrace.ContextClientTrace(ctx); t != nil && !unreachable {
		t.GotConn(httptrace.GotConnInfo{})
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(slow):
	}
	return out, h.call(func() error {
		if h.noCRDs {
			return apierrors.NewGenericServerResponse(http.StatusNotFound, "get", proxiesResource, name, "404 page not found", 0, true)
		}
		px := h.proxies[name]
		if px == nil {
			return apierrors.NewNotFound(proxiesResource, name)
		}
		out = px.DeepCopy()
		return nil
	})
}

func (h *fakeHub) notify(f func(*watch.Self)) {
	f(h.self)
	for _, o := range h.others {
		f(o)
	}
}

// put stores a Proxy and delivers the watch event synchronously.
func (h *fakeHub) put(px *v1alpha1.Proxy) *v1alpha1.Proxy {
	px = px.DeepCopy()
	px.ResourceVersion = h.next()
	h.proxies[px.Name] = px
	h.notify(func(o *watch.Self) { o.Set(px.DeepCopy(), px.ResourceVersion) })
	return px.DeepCopy()
}

func (h *fakeHub) CreateProxy(_ context.Context, px *v1alpha1.Proxy) (out *v1alpha1.Proxy, err error) {
	return out, h.call(func() error {
		if h.proxies[px.Name] != nil {
			return apierrors.NewAlreadyExists(anyResource, px.Name)
		}
		px = px.DeepCopy()
		px.UID = types.UID("uid-" + h.next())
		out = h.put(px)
		return nil
	})
}

func (h *fakeHub) update(px *v1alpha1.Proxy, change func(*v1alpha1.Proxy)) (out *v1alpha1.Proxy, err error) {
	return out, h.call(func() error {
		old := h.proxies[px.Name]
		if old == nil {
			return apierrors.NewNotFound(proxiesResource, px.Name)
		}
		if h.readOnly {
			return apierrors.NewForbidden(anyResource, px.Name, errors.New("no"))
		}
		if old.ResourceVersion != px.ResourceVersion {
			return apierrors.NewConflict(anyResource, px.Name, errors.New("old version"))
		}
		next := old.DeepCopy()
		change(next)
		out = h.put(next)
		return nil
	})
}

func (h *fakeHub) UpdateProxy(_ context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return h.update(px, func(o *v1alpha1.Proxy) { o.Spec = px.DeepCopy().Spec })
}

func (h *fakeHub) UpdateProxyStatus(_ context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	lost := false
	out, err := h.update(px, func(o *v1alpha1.Proxy) {
		o.Status = px.DeepCopy().Status
		h.statuses++
		h.journal.add("status %s", px.Status.AppliedResourceVersions[proxystate.LoadBalancers])
		if h.crashAfterStatus {
			lost, h.unreachable, h.crashAfterStatus = true, true, false
		}
	})
	h.mu.Lock()
	slow := h.onStatus
	h.onStatus = nil
	h.mu.Unlock()
	if slow != nil {
		slow()
	}
	if lost {
		return nil, errors.New("connection reset before the response")
	}
	return out, err
}

func (h *fakeHub) CountProxies(context.Context) (n int, err error) {
	return n, h.call(func() error { n = len(h.proxies); return nil })
}

func (h *fakeHub) ListReports(_ context.Context, name string) (out []v1alpha1.ProxyReport, err error) {
	return out, h.call(func() error {
		for k, r := range h.reports {
			if k.Name == name {
				out = append(out, *r.DeepCopy())
			}
		}
		return nil
	})
}

func (h *fakeHub) GetReport(_ context.Context, namespace, name string) (out *v1alpha1.ProxyReport, err error) {
	return out, h.call(func() error {
		r := h.reports[watch.Key{Namespace: namespace, Name: name}]
		if r == nil {
			return apierrors.NewNotFound(anyResource, name)
		}
		out = r.DeepCopy()
		return nil
	})
}

// putReport stores a report and delivers the watch event synchronously.
func (h *fakeHub) putReport(r *v1alpha1.ProxyReport) *v1alpha1.ProxyReport {
	r = r.DeepCopy()
	r.ResourceVersion = h.next()
	h.reports[watch.KeyOf(r)] = r
	h.notify(func(o *watch.Self) { o.SetReport(r.DeepCopy()) })
	return r.DeepCopy()
}

// dropReport deletes a report and delivers the watch event synchronously.
func (h *fakeHub) dropReport(k watch.Key) {
	delete(h.reports, k)
	version := h.next()
	h.notify(func(o *watch.Self) { o.DeleteReport(k.Namespace, version) })
}

func (h *fakeHub) injectedError(namespace string) error {
	h.mu.Lock()
	how := h.faults[namespace]
	if how != "" {
		h.faultCount++
	}
	h.mu.Unlock()
	switch how {
	case "unavailable":
		return apierrors.NewServiceUnavailable("no endpoints for the webhook")
	case "timeout":
		return apierrors.NewTimeoutError("the webhook does not answer", 1)
	case "error":
		return apierrors.NewInternalError(errors.New("the webhook fails"))
	case "broken":
		return errors.New("connection reset by peer")
	case "hang":
		time.Sleep(watch.RequestTimeout)
		return context.DeadlineExceeded
	}
	return nil
}

func (h *fakeHub) CreateReport(_ context.Context, r *v1alpha1.ProxyReport) (out *v1alpha1.ProxyReport, err error) {
	if err := h.injectedError(r.Namespace); err != nil {
		return nil, err
	}
	return out, h.call(func() error {
		k := watch.KeyOf(r)
		switch {
		case h.terminating[r.Namespace]:
			h.terminatingWrites++
			e := apierrors.NewForbidden(anyResource, r.Name, errors.New("namespace is being terminated"))
			e.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: corev1.NamespaceTerminatingCause}}
			return e
		case h.forbid[r.Namespace]:
			return apierrors.NewForbidden(anyResource, r.Name, errors.New("no"))
		case h.reports[k] != nil:
			return apierrors.NewAlreadyExists(anyResource, r.Name)
		}
		out = h.putReport(r)
		h.journal.add("report %s", r.Namespace)
		if h.onReport != nil {
			h.onReport()
		}
		return nil
	})
}

func (h *fakeHub) UpdateReport(_ context.Context, r *v1alpha1.ProxyReport) (out *v1alpha1.ProxyReport, err error) {
	return out, h.call(func() error {
		old := h.reports[watch.KeyOf(r)]
		switch {
		case h.forbid[r.Namespace]:
			return apierrors.NewForbidden(anyResource, r.Name, errors.New("no"))
		case old == nil:
			return apierrors.NewNotFound(anyResource, r.Name)
		case old.ResourceVersion != r.ResourceVersion:
			return apierrors.NewConflict(anyResource, r.Name, errors.New("old version"))
		}
		out = h.putReport(r)
		h.journal.add("report %s", r.Namespace)
		if h.onReport != nil {
			h.onReport()
		}
		return nil
	})
}

func (h *fakeHub) DeleteReport(_ context.Context, namespace, name string) error {
	return h.call(func() error {
		if h.reports[watch.Key{Namespace: namespace, Name: name}] == nil {
			return apierrors.NewNotFound(anyResource, name)
		}
		h.dropReport(watch.Key{Namespace: namespace, Name: name})
		h.journal.add("delete %s", namespace)
		return nil
	})
}

func (h *fakeHub) GetLease(_ context.Context, namespace, name string) (out *coordinationv1.Lease, err error) {
	return out, h.call(func() error {
		l := h.leases[watch.Key{Namespace: namespace, Name: name}]
		if l == nil {
			return apierrors.NewNotFound(anyResource, name)
		}
		out = l.DeepCopy()
		return nil
	})
}

func (h *fakeHub) CreateLease(_ context.Context, l *coordinationv1.Lease) (out *coordinationv1.Lease, err error) {
	return out, h.call(func() error {
		if h.leases[watch.KeyOf(l)] != nil {
			return apierrors.NewAlreadyExists(anyResource, l.Name)
		}
		out = l.DeepCopy()
		out.ResourceVersion = h.next()
		h.leases[watch.KeyOf(l)] = out.DeepCopy()
		return nil
	})
}

func (h *fakeHub) UpdateLease(_ context.Context, l *coordinationv1.Lease) (out *coordinationv1.Lease, err error) {
	return out, h.call(func() error {
		old := h.leases[watch.KeyOf(l)]
		if old == nil || old.ResourceVersion != l.ResourceVersion {
			return apierrors.NewConflict(anyResource, l.Name, errors.New("old version"))
		}
		out = l.DeepCopy()
		out.ResourceVersion = h.next()
		h.leases[watch.KeyOf(l)] = out.DeepCopy()
		return nil
	})
}
