// Package proxyhealth reports what a proxy cannot report itself. It marks the status of an
// unreachable Proxy as unknown, as Kubernetes does for a Node, and exports each proxy's fault as a metric.
//
// Start at Reconciler.Reconcile.
package proxyhealth

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Reconciler marks unreachable Proxies. A proxy that returns restores its own status.
type Reconciler struct {
	client  client.Client
	tracker *proxytracker.Tracker
	queue   *kube.Queue
	// marked holds the last renewal before each proxy was marked. One write per expiry avoids a loop
	// with a proxy that can update its status but not its Lease. The controller has one worker.
	marked map[string]time.Time
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(c client.Client, tracker *proxytracker.Tracker) *Reconciler {
	r := &Reconciler{client: c, tracker: tracker, queue: &kube.Queue{}, marked: map[string]time.Time{}}
	tracker.Subscribe(func(change proxytracker.Change) {
		for pool := range change.Pools {
			for _, p := range tracker.Pool(pool) {
				if !p.Live {
					r.queue.Add("", p.Name)
				}
			}
		}
	})
	return r
}

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	return m.AddController("proxyhealth", r, 1, m.Kind(&v1alpha1.Proxy{}, nil, setup.ContentChanged), m.Barrier(r.queue, nil))
}

// Reconcile marks the status of a Proxy as unknown if its Lease has expired. An unreachable proxy cannot
// update its own status, which would otherwise keep saying that it is ready.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	p := &v1alpha1.Proxy{}
	if err := r.client.Get(ctx, req.NamespacedName, p); err != nil {
		delete(r.marked, req.Name)
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	renewed := r.tracker.LastSeen(p.Name)
	if !claimsToServe(p) || !r.hasExpired(p) || r.marked[p.Name].Equal(renewed) {
		return reconcile.Result{}, nil
	}

	patch, err := unreachablePatch(p)
	if err != nil {
		return reconcile.Result{}, err
	}
	err = r.client.Status().Patch(ctx, p, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(kube.FieldManager))
	if client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("marking Proxy %s as unreachable: %w", req.Name, err)
	}
	r.marked[req.Name] = renewed
	return reconcile.Result{}, nil
}

func (r *Reconciler) hasExpired(p *v1alpha1.Proxy) bool {
	if r.tracker.LastSeen(p.Name).IsZero() {
		return false // A new proxy may not have created its Lease yet.
	}
	return slices.ContainsFunc(r.tracker.Pool(p.Spec.Pool), func(v *proxystate.Proxy) bool { return v.Name == p.Name && !v.Live })
}

// claimsToServe reports whether the status of p describes a running proxy. The reason Fenced must
// stay, because spec.fenced cannot be removed without it.
func claimsToServe(p *v1alpha1.Proxy) bool {
	ready := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
	if ready == nil || p.Status.Phase != v1alpha1.ProxyServing {
		return false
	}
	return ready.Status != metav1.ConditionUnknown && ready.Reason != reasonFenced
}

// unreachablePatch returns a merge patch that sets the Ready condition of a Proxy to Unknown. It removes the
// counts in the status instead of setting them to 0, because a proxy that has only lost the hub keeps serving.
// It keeps the acknowledgements, and the fields that peers need.
func unreachablePatch(p *v1alpha1.Proxy) ([]byte, error) {
	list := slices.Clone(p.Status.Conditions)
	meta.RemoveStatusCondition(&list, v1alpha1.ConditionAnnouncing)
	conditions.Put(&list, metav1.Condition{
		Type:    v1alpha1.ConditionReady,
		Status:  metav1.ConditionUnknown,
		Reason:  v1alpha1.ReasonLeaseExpired,
		Message: "The proxy has stopped renewing its Lease. Check that it is running and can reach the hub.",
	})

	status := map[string]any{"conditions": list, "frontends": nil}
	if p.Status.Announcement != nil {
		status["announcement"] = map[string]any{"addresses": nil, "bgpSummary": nil, "openConnections": nil}
	}
	return json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": p.ResourceVersion}, "status": status})
}
