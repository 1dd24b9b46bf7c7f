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
type wellness struct {
	*syncer.Env

	began time.Time // zero unless all Nodes are failing
	told  string    // name of the warning event, once emitted
}

// Reconcile evaluates the health of all Node TargetGroups.
func (r *wellness) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	groups := groupsOf(list)
	if WayOf(groups) == ByPort {
		// A failing node port may only mean that one Service has no Pods.
		r.over("The earlier warning about unhealthy Nodes no longer applies because health checks now use node ports instead of kube-proxy (" + v1alpha1.ReasonTCPHealthCheckFallback + ")")
		return reconcile.Result{}, nil
	}
	why, since := Unwell(groups)
	if why == "" {
		r.over("At least one Node passes its load balancer health check again")
		return reconcile.Result{}, nil
	}
	if r.began.IsZero() {
		r.began = time.Now()
	}
	if lasts := time.Since(r.began); lasts < syncer.ReportDelay {
		return reconcile.Result{RequeueAfter: syncer.ReportDelay - lasts}, nil
	}
	// Derive the event name from the start of the failure, so that a restart does not repeat the
	// event.
	if name := "fairlead-agent.unhealthy." + strconv.FormatInt(since.Unix(), 16); r.told == "" {
		r.told = name
		r.Emit(syncer.Event{Name: name, Warning: true, Reason: v1alpha1.ReasonTargetsUnhealthy,
			Note: why + ", so Services of type LoadBalancer may be unreachable; check kube-proxy on the Nodes, or ask the platform team whether the load balancer can reach them"})
	}
	return reconcile.Result{}, nil
}

// resolve resets the state, and emits a recovery event if a warning was emitted.
func (r *wellness) over(note string) {
	if r.told != "" {
		r.Emit(syncer.Event{Name: r.told + ".over", Reason: clusterv1.ReasonAsExpected, Note: note})
	}
	r.began, r.told = time.Time{}, ""
}

// healthChanged reports whether an event may change whether all Nodes fail their health check.
func healthChanged(e groupEvent) bool {
	failing := func(g *v1alpha1.TargetGroup) bool {
		why, _ := Unwell([]*v1alpha1.TargetGroup{g})
		return why != ""
	}
	old, g := e.Old, e.Object
	return isGroup(g) && (old == nil || failing(old) != failing(g) || old.CheckedByPort() != g.CheckedByPort() || len(old.Spec.Targets) != len(g.Spec.Targets))
}
