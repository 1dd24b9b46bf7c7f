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

// wellness tells once, whatever the number of Services, that no Node passes its check, and that one does again: all
// Services share the Nodes. One goroutine runs it.
type wellness struct {
	*syncer.Env

	began time.Time // since when we have seen it; zero: one may pass
	told  string    // the event that tells it; empty: none yet
}

// Reconcile looks at all groups of Nodes.
func (r *wellness) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	groups := groupsOf(list)
	if WayOf(groups) == ByPort {
		// A port that is refused may be that of one Service without Pods.
		r.over("Nodes are checked otherwise (" + v1alpha1.ReasonCheckedByPort + "): that none passes kube-proxy's check says nothing any more")
		return reconcile.Result{}, nil
	}
	why, since := Unwell(groups)
	if why == "" {
		r.over("A node passes its health check again: Services are answered")
		return reconcile.Result{}, nil
	}
	if r.began.IsZero() {
		r.began = time.Now()
	}
	if lasts := time.Since(r.began); lasts < syncer.ReportDelay {
		return reconcile.Result{RequeueAfter: syncer.ReportDelay - lasts}, nil
	}
	// Named after when it began, so that the next agent doesn't repeat it.
	if name := "fairlead-agent.unhealthy." + strconv.FormatInt(since.Unix(), 16); r.told == "" {
		r.told = name
		r.Emit(syncer.Event{Name: name, Warning: true, Reason: v1alpha1.ReasonMembersUnhealthy,
			Note: why + ", so that no Service of type LoadBalancer may be answered: see to the nodes, or ask the hub's operator whether the proxies reach them"})
	}
	return reconcile.Result{}, nil
}

// over tells that what was told is so no more, if it was told.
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
