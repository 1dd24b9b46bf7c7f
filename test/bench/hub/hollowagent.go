package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent"
	"fairlead.dev/fairlead/internal/kube/credential"
	"github.com/prometheus/client_golang/prometheus"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// startAgent runs the real agent in this process until ctx is done, with the tenant's hollowCluster
// as its cluster. It returns when the agent has registered.
func (h *tenantSimulator) startAgent(ctx context.Context, t *simulatedTenant, hub *rest.Config) error {
	log := slog.New(slog.DiscardHandler)
	observed := rest.CopyConfig(hub)
	observed.Wrap(func(next http.RoundTripper) http.RoundTripper { return observedTransport{next: next, link: t.link} })
	renewer, observed := credential.New(ctx, observed, credential.Options{
		Load:     func() (*rest.Config, error) { return hub, nil },
		Store:    credential.File(filepath.Join(h.Dir, "tokens", t.name)),
		Lifetime: credential.MaxLifetime,
		Publish:  t.publishTokenExpiry,
		Logger:   log,
	})

	options := agent.Options{
		Tenant:                &rest.Config{Host: "http://" + t.name, Transport: t.cluster, QPS: -1},
		Hub:                   observed,
		HubNamespace:          t.name,
		TenantName:            t.name,
		Instance:              t.name,
		Scheme:                h.Hub.API.Scheme(),
		Logger:                log,
		Metrics:               t.link.metrics,
		TrafficMetricsObjects: 1,
	}
	registrar, err := agent.NewRegistrar(options)
	if err != nil {
		return err
	}
	registering, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	session, err := registrar.Register(registering)
	if err != nil {
		return fmt.Errorf("%w: %s", err, registrar.WaitReason())
	}

	mgr, err := agent.NewManager(options, manager.Options{})
	if err != nil {
		return err
	}
	if _, err := agent.Setup(mgr, options, registrar, session); err != nil {
		return err
	}
	go renewer.Run(ctx)
	go func() {
		if err := mgr.Start(ctx); ctx.Err() == nil {
			logf("the agent of %s has stopped: %v", t.name, err)
		}
	}()
	return nil
}

func (t *simulatedTenant) publishTokenExpiry(ctx context.Context, _ *rest.Config, expires time.Time) error {
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: t.name, Name: v1alpha1.AgentLease}}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationTokenExpires, expires.UTC().Format(time.RFC3339))
	return t.hub.Patch(ctx, lease, client.RawPatch(types.MergePatchType, patch))
}

// hubLink is the state of one agent's connection to the hub.
type hubLink struct {
	metrics *prometheus.Registry

	mu sync.Mutex
	// watches has an entry for each resource that the agent watches. It is true while the watch is
	// open and has delivered its initial objects.
	watches  map[string]bool
	renewed  time.Time
	requests int
}

func newHubLink() *hubLink {
	return &hubLink{metrics: prometheus.NewRegistry(), watches: map[string]bool{}}
}

// checkCurrent returns an error unless all watches are in sync and the Lease was renewed after since.
func (l *hubLink) checkCurrent(since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for resource, synced := range l.watches {
		if !synced {
			return fmt.Errorf("the watch of %s is not in sync", resource)
		}
	}
	if !l.renewed.After(since) {
		return errors.New("the Lease was not renewed")
	}
	return nil
}

// checkTraffic returns an error unless the agent receives traffic counters from the manager.
func (l *hubLink) checkTraffic() error {
	families, err := l.metrics.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if family.GetName() == "fairlead_traffic_up" && family.Metric[0].GetGauge().GetValue() == 1 {
			return nil
		}
	}
	return errors.New("the traffic stream is closed")
}

func (l *hubLink) setWatch(resource string, synced bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watches[resource] = synced
}

func (l *hubLink) recordResponse(r *http.Request, status int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests++
	if r.Method == http.MethodPatch && path.Base(r.URL.Path) == v1alpha1.AgentLease && status == http.StatusOK {
		l.renewed = time.Now()
	}
}

func (l *hubLink) countRequests() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requests
}

// observedTransport records an agent's requests in its hubLink.
type observedTransport struct {
	next http.RoundTripper
	link *hubLink
}

func (t observedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	t.link.recordResponse(r, response.StatusCode)

	if query := r.URL.Query(); query.Has("watch") && response.StatusCode == http.StatusOK {
		body := &observedWatch{
			ReadCloser: response.Body,
			link:       t.link,
			resource:   path.Base(r.URL.Path),
			listing:    query.Has("sendInitialEvents"),
		}
		t.link.setWatch(body.resource, !body.listing)
		response.Body = body
	}
	return response, nil
}

type observedWatch struct {
	io.ReadCloser
	link     *hubLink
	resource string
	// listing is true until the bookmark after the initial objects. tail holds the end of the previous
	// read, because that bookmark can span two reads.
	listing bool
	tail    []byte
}

func (w *observedWatch) Read(p []byte) (int, error) {
	const marker = metav1.InitialEventsAnnotationKey
	n, err := w.ReadCloser.Read(p)
	if w.listing {
		text := slices.Concat(w.tail, p[:n])
		w.tail = text[max(0, len(text)-len(marker)):]
		w.listing = !bytes.Contains(text, []byte(marker))
		w.link.setWatch(w.resource, !w.listing)
	}
	return n, err
}

func (w *observedWatch) Close() error {
	w.link.setWatch(w.resource, false)
	return w.ReadCloser.Close()
}
