package node

import (
	"context"
	"fmt"
	"strconv"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// healthReporter emits one cluster-wide event when all Nodes fail their health check, and another
// when a Node recovers. It is not safe for concurrent use.
type healthReporter struct {
	*syncer.Env

	failingSince time.Time // zero unless all Nodes are failing
	eventName    string    // name of the warning event, once emitted
}

// Reconcile emits a warning event once all Nodes have failed the proxies' health check for syncer.ReportDelay, and a
// Normal event when one recovers.
func (r *healthReporter) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	why, since := AllUnhealthy(groupsOf(r.ClusterID, list))
	if why == "" {
		r.resolve()
		return reconcile.Result{}, nil
	}
	if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	if lasts := time.Since(r.failingSince); lasts < syncer.ReportDelay {
		return reconcile.Result{RequeueAfter: syncer.ReportDelay - lasts}, nil
	}
	// Derive the event name from the start of the failure, so that a restart does not repeat the
	// event.
	if name := "fairlead-agent.unhealthy." + strconv.FormatInt(since.Unix(), 16); r.eventName == "" {
		r.eventName = name
		r.Emit(syncer.Event{Name: name, Warning: true, Reason: v1alpha1.ReasonTargetsUnhealthy,
			Note: why + ", so Services of type LoadBalancer may be unreachable; check kube-proxy on the Nodes, or ask the hub administrator whether the load balancer can reach them"})
	}
	return reconcile.Result{}, nil
}

// resolve records that the Nodes are no longer all unhealthy. If a warning event was emitted, it
// emits a recovery event.
func (r *healthReporter) resolve() {
	if r.eventName != "" {
		r.Emit(syncer.Event{Name: r.eventName + ".over", Reason: clusterv1.ReasonAsExpected,
			Note: "At least one Node passes its load balancer health check again"})
	}
	r.failingSince, r.eventName = time.Time{}, ""
}

// healthChanged reports whether an event for a TargetGroup of Nodes can start or end the warning that
// all Nodes are unhealthy.
func healthChanged(e groupEvent) bool {
	failing := func(g *v1alpha1.TargetGroup) bool {
		why, _ := AllUnhealthy([]*v1alpha1.TargetGroup{g})
		return why != ""
	}
	old, g := e.Old, e.Object
	return old == nil || failing(old) != failing(g) || len(old.Spec.Targets) != len(g.Spec.Targets)
}
