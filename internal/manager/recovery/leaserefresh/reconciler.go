package leaserefresh

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Options configures a Reconciler.
type Options struct {
	Logger  *slog.Logger
	Client  client.Client
	Tracker *proxytracker.Tracker
}

// Reconciler asks each proxy in its queue to renew its Lease once.
type Reconciler struct {
	Options
	Queue *kube.Queue
	// requestID is the value of the Proxy annotation that requests a Lease renewal. It is unique to
	// this manager process, so that each restart makes a new request.
	requestID string
}

// New returns a Reconciler.
func New(o Options) *Reconciler {
	return &Reconciler{Options: o, Queue: &kube.Queue{}, requestID: string(uuid.NewUUID())}
}

// EnqueueUnverified queues a Lease renewal request for each live proxy that has not renewed its
// Lease since this manager started. Proxies that register later need no request, because they write
// their Lease at startup.
func (r *Reconciler) EnqueueUnverified() {
	for _, p := range r.Tracker.All() {
		if needsRenewal(p) {
			r.Queue.Add("", p.Name)
		}
	}
}

func needsRenewal(p *proxystate.Proxy) bool { return p.Unverified() && !p.OutOfService }

// Reconcile asks a proxy to renew its Lease, unless the proxy has done so since it was enqueued.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	if !slices.ContainsFunc(r.Tracker.All(), func(p *proxystate.Proxy) bool { return p.Name == req.Name && needsRenewal(p) }) {
		return reconcile.Result{}, nil
	}
	p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: req.Name}}
	old := p.DeepCopy()
	p.Annotations = map[string]string{v1alpha1.AnnotationRenewRequest: r.requestID}
	if err := r.Client.Patch(ctx, p, client.MergeFrom(old), client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("requesting a Lease renewal from proxy %s: %w", req.Name, err)
	}
	r.Logger.Debug("requested proxy Lease renewal", "proxy", req.Name)
	return reconcile.Result{}, nil
}
