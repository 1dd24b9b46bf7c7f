package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/retention"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// nodesKey is the only key in the work queue, so changes that arrive during a write are batched.
var nodesKey = syncer.Key{Name: v1alpha1.TargetsNodes}

// nodes reconciles the TargetGroups of the tenant's Nodes. It is safe for concurrent use.
type nodes struct {
	*syncer.Env
	writer  *syncer.Writer
	trigger syncer.Trigger
	deleted syncer.Deletions[string] // UIDs of the Nodes whose deletion the agent observed
	unused  syncer.Timers            // time since a tunnel replaced the last node port

	mu sync.Mutex // guards the fields below, and serializes writes to the TargetGroups
	// scalingDown holds the Nodes that the cluster autoscaler is about to delete, by UID.
	scalingDown map[string]ScaleDownTaint
}

// NewSource returns the controllers that sync the tenant's Nodes to TargetGroups in the hub.
func NewSource(env *syncer.Env) syncer.Source {
	return &nodes{Env: env, writer: syncer.NewWriter(env)}
}

type groupEvent = syncer.WatchEvent[*v1alpha1.TargetGroup]

// Controllers returns two controllers. "nodes" writes the cluster's Nodes to TargetGroups in the hub, and
// ignores Node updates that change no target. "node-health" emits an event when all Nodes fail the proxies'
// health checks, and when one recovers.
func (r *nodes) Controllers() []syncer.Controller {
	enqueueIf := func(ok bool) []syncer.Key {
		if ok {
			return []syncer.Key{nodesKey}
		}
		return nil
	}
	health := []syncer.Watch{syncer.WatchKind(syncer.Hub, func(_ context.Context, e groupEvent) []syncer.Key {
		return enqueueIf(isGroup(r.ClusterID, e.Object) && healthChanged(e))
	})}
	return []syncer.Controller{
		{Name: "nodes", Reconciler: r, Workers: 1, Watches: []syncer.Watch{
			// Reconcile once at startup, so that even a cluster without Nodes gets a TargetGroup for its
			// LoadBalancers to select.
			r.trigger.Watch(nodesKey),
			syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Node]) []syncer.Key {
				if e.Type == syncer.Deleted {
					r.deleted.Add(string(e.Object.UID))
				}
				return enqueueIf(e.Old == nil || !sameTarget(e.Old, e.Object) ||
					!sameTarget(nodetargets.IncludeControlPlane(e.Old), nodetargets.IncludeControlPlane(e.Object)))
			}),
			syncer.WatchSource(source.Channel(r.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(allNodes))),
			syncer.WatchWritten(r.writer, func(e groupEvent) []syncer.Key { return enqueueIf(isGroup(r.ClusterID, e.Object)) }),
		}},
		{Name: "node-health", Reconciler: &healthReporter{Env: r.Env}, Workers: 1, Watches: health},
	}
}

func allNodes(context.Context, client.Object) []reconcile.Request {
	return []reconcile.Request{{NamespacedName: nodesKey}}
}

// Reconcile updates the TargetGroups to match the Nodes.
func (r *nodes) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	res, err := r.apply(ctx, list)
	return reconcile.Result{RequeueAfter: res.RequeueAfter}, err
}

// Resync implements syncer.Source.
func (r *nodes) Resync(ctx context.Context, hub *syncer.Snapshot) (bool, error) {
	res, err := r.apply(ctx, &v1alpha1.TargetGroupList{Items: hub.Groups})
	return !res.Changed, syncer.IgnorePermanent(err)
}

// apply computes the desired TargetGroups from the tenant's Nodes and writes any changes to the
// hub. list holds the existing TargetGroups.
func (r *nodes) apply(ctx context.Context, list *v1alpha1.TargetGroupList) (syncer.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := &v1.NodeList{}
	if err := r.Tenant.List(ctx, all); err != nil {
		return syncer.Result{}, fmt.Errorf("listing Nodes: %w", err)
	}
	groups := map[int]*v1alpha1.TargetGroup{}
	have := map[int][]v1alpha1.Target{}
	for i := range list.Items {
		g := &list.Items[i]
		if index, ok := nodetargets.Index(r.ClusterID, g.Name); ok && hubname.OriginOf(g) == "" {
			groups[index] = g
			have[index] = g.Spec.Targets
		}
	}
	// Include writes that have not reached the cache yet.
	var requeueAfter time.Duration
	for index := range indices(have, len(all.Items)) {
		if last, wait := syncer.Pending(r.writer, nodetargets.GroupName(r.ClusterID, index), groups[index]); last != nil {
			have[index], requeueAfter = last.Spec.Targets, wait
		}
	}
	hidden, recheck, err := r.hiddenByTunnel(ctx, groupsOf(r.ClusterID, list))
	if err != nil {
		return syncer.Result{}, err
	}
	if hidden {
		all.Items = nil
		clear(have)
	}
	requeueAfter = syncer.Soonest(requeueAfter, recheck)

	targets, lasts := r.targets(all, have)
	retained, annotations, until := r.retainTargets(have, groups[0], all)
	set := syncer.Objects{Origins: []string{""}, RequeueAfter: syncer.Soonest(syncer.Soonest(requeueAfter, lasts), until)}
	targets = append(targets, retained...)
	check := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: int32(r.KubeProxyPort), Path: nodetargets.HealthPath}
	want := nodetargets.AssignGroups(have, targets, check)
	r.Metrics.Targets.Set(float64(len(targets)))
	for index, spec := range want {
		groupAnnotations := map[string]string{}
		if index == 0 {
			maps.Copy(groupAnnotations, annotations)
		}
		desired := syncer.TargetGroup(nodetargets.GroupName(r.ClusterID, index), nodetargets.Labels(r.ClusterID), groupAnnotations, spec)
		set.Dependencies = append(set.Dependencies, syncer.Change{Desired: desired, Current: groups[index]})
	}
	for index, g := range groups {
		if _, wanted := want[index]; !wanted {
			set.Dependencies = append(set.Dependencies, syncer.Change{Current: g})
		}
	}
	return r.writer.Apply(ctx, set)
}

// indices returns the numeric suffixes of the cluster's TargetGroups that may exist
// in the hub, including new ones that are not in the cache yet.
func indices(have map[int][]v1alpha1.Target, targets int) map[int]struct{} {
	out := map[int]struct{}{}
	for index := range targets/2 + 1 { // a generous upper bound on the number of groups
		out[index] = struct{}{}
	}
	for index := range have {
		out[index] = struct{}{}
	}
	return out
}

// targets converts Nodes to targets. A Node with the cluster autoscaler's scale-down taint is
// drained for at most MaxScaleDownDrain; requeueAfter is the time until the next such drain ends.
// The caller must hold r.mu.
func (r *nodes) targets(all *v1.NodeList, have map[int][]v1alpha1.Target) (targets []v1alpha1.Target, requeueAfter time.Duration) {
	now := time.Now()
	// The TargetGroups record which Nodes have been Ready, so this survives a restart.
	wasReady := map[string]bool{}
	for _, group := range have {
		for _, t := range group {
			wasReady[t.UID] = true
		}
	}
	tenantKnown := r.Defaults.Synced()
	usesControlPlane := nodetargets.UsesControlPlane(r.Defaults.Tenant())
	scalingDown := map[string]ScaleDownTaint{}
	for i := range all.Items {
		n := &all.Items[i]
		// After a restart, control plane Nodes stay targets until the Tenant is known.
		if usesControlPlane || !tenantKnown && wasReady[string(n.UID)] {
			n = nodetargets.IncludeControlPlane(n)
		}
		t, why := nodetargets.Target(n)
		if why == "" && !*t.Ready && !wasReady[t.UID] {
			why = "the Node has not been Ready yet"
		}
		if why != "" {
			r.Log.Debug("excluding Node from load balancing", "node", n.Name, "reason", why)
			continue
		}
		t.Addresses = nodetargets.Addresses(n, r.NodeAddressType)
		if d := ScaleDownTaintOf(n, r.scalingDown[t.UID], now); d != (ScaleDownTaint{}) {
			scalingDown[t.UID] = d
		}
		targets = append(targets, t)
	}
	r.scalingDown = scalingDown
	return LimitScaleDownDrain(targets, scalingDown, now)
}

// retainTargets returns the targets to keep although their Nodes are missing. If most Nodes vanish without an
// observed deletion, the cluster may have been restored from a backup, and removing them could cause an outage.
// The returned annotations record when these targets will be removed; the caller sets them on the first
// TargetGroup.
func (r *nodes) retainTargets(
	have map[int][]v1alpha1.Target, first *v1alpha1.TargetGroup, all *v1.NodeList,
) (retained []v1alpha1.Target, annotations map[string]string, requeueAfter time.Duration) {
	retainUntil := ""
	if first != nil {
		retainUntil = first.Annotations[v1alpha1.AnnotationRetainUntil]
	}
	m := RetentionInput{Nodes: all.Items, Deleted: r.deleted.Has, Retention: retention.Evaluate(retainUntil, time.Now())}
	for _, index := range slices.Sorted(maps.Keys(have)) {
		m.Have = append(m.Have, have[index]...)
	}

	retained, until := RetainedTargets(m)
	if len(retained) == 0 {
		return nil, nil, 0
	}
	text := until.UTC().Format(time.RFC3339)
	if !m.Retention.Recorded {
		r.Log.Warn("keeping targets because most Nodes are missing and the agent did not see them being deleted", "nodes", len(retained), "until", text)
		r.Emit(syncer.Event{Name: fmt.Sprintf("fairlead-agent.nodes.%x", until.Unix()), Warning: true, Reason: feedback.ReasonNodesMissing,
			Note: fmt.Sprintf("Most Nodes (%d) are missing, but the agent did not see them being deleted; "+
				"the cluster may have been restored from a backup. They remain load balancer targets until %s. "+
				"To remove them sooner, ask the hub administrator to set an earlier time "+
				"in annotation %s of TargetGroup %s in the hub",
				len(retained), text, v1alpha1.AnnotationRetainUntil, nodetargets.GroupName(r.ClusterID, 0))})
	}
	return retained, map[string]string{v1alpha1.AnnotationRetainUntil: text}, min(time.Until(until), syncer.RetentionPollInterval)
}

// sameTarget reports whether two versions of a Node produce the same target, for example because
// only the heartbeat time changed.
func sameTarget(a, b *v1.Node) bool {
	x, whyX := nodetargets.Target(a)
	y, whyY := nodetargets.Target(b)
	return whyX == whyY && equality.Semantic.DeepEqual(x, y) && SameScaleDownTaint(a, b) && slices.Equal(a.Status.Addresses, b.Status.Addresses)
}

// isGroup reports whether g holds Nodes of the cluster.
func isGroup(cluster clusterid.ID, g *v1alpha1.TargetGroup) bool {
	_, ok := nodetargets.Index(cluster, g.Name)
	return ok
}

func groupsOf(cluster clusterid.ID, list *v1alpha1.TargetGroupList) (groups []*v1alpha1.TargetGroup) {
	for i := range list.Items {
		if isGroup(cluster, &list.Items[i]) {
			groups = append(groups, &list.Items[i])
		}
	}
	return groups
}

// Trim is a cache transform that drops the Node fields that the agent does not read.
func Trim(obj any) (any, error) {
	n, ok := obj.(*v1.Node)
	if !ok {
		return obj, nil
	}
	n.ManagedFields = nil
	n.Spec = v1.NodeSpec{Taints: n.Spec.Taints, PodCIDRs: n.Spec.PodCIDRs}
	status := v1.NodeStatus{Addresses: n.Status.Addresses}
	for _, c := range n.Status.Conditions {
		if c.Type == v1.NodeReady {
			status.Conditions = []v1.NodeCondition{{Type: c.Type, Status: c.Status}}
		}
	}
	n.Status = status
	return n, nil
}
