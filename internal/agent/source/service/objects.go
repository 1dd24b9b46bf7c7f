package service

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// servicesForSlice returns the Services to reconcile when an EndpointSlice changes. It skips those whose LoadBalancer
// cannot depend on the slice, so that Pod churn causes few reconciles.
func (r *adapter) servicesForSlice(ctx context.Context, e syncer.WatchEvent[*discoveryv1.EndpointSlice]) []syncer.Key {
	return slices.DeleteFunc(e.Owners(podtargets.SliceOwner), func(key syncer.Key) bool {
		s, tenantType := &v1.Service{}, r.Defaults.TargetType()
		if r.Tenant.Get(ctx, key, s) != nil {
			return true
		}
		if podtargets.IsCustom(s, e.Object) || e.Old != nil && podtargets.IsCustom(s, e.Old) {
			return false
		}
		// Other EndpointSlices do not affect a Service that is certain to use every Node's ports.
		t, problems := targettype.Of(s, tenantType, nil)
		return t == v1alpha1.TargetTypeNodePort && tenantType != "" && len(problems) == 0 && !podtargets.IsLocal(s)
	})
}

// servicesForGroup returns the Services to reconcile when a TargetGroup changes. It ignores
// status-only updates unless the TargetGroup contains Pods.
func servicesForGroup(e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
	keys := e.Owners(podtargets.GroupOwner)
	if old, g := e.Old, e.Object; old == nil || old.Generation != g.Generation || !maps.Equal(old.Annotations, g.Annotations) || !maps.Equal(old.Labels, g.Labels) {
		keys = append(keys, e.Owners(hubname.ServiceOf)...)
	}
	return keys
}

// allServices requests a sync of every Service after the Tenant or a class has changed, because those settings
// can affect any Service.
func (r *adapter) allServices(ctx context.Context, _ client.Object) (requests []reconcile.Request) {
	list := &v1.ServiceList{}
	if err := r.Tenant.List(ctx, list); err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list Services after the Tenant or a class changed", "err", err)
	}
	for i := range list.Items {
		requests = append(requests, reconcile.Request{NamespacedName: Key(&list.Items[i])})
	}
	return requests
}

// groups returns a Service's TargetGroups from snapshot, or from the cache if snapshot is nil. If
// another load balancer also serves the Service, backend is the TargetGroup that forwards to it.
// pods are the TargetGroups of the Service's Pods, sorted by name.
func (r *adapter) groups(ctx context.Context, key syncer.Key, snapshot *syncer.Snapshot) (backend *v1alpha1.TargetGroup, pods []v1alpha1.TargetGroup, err error) {
	if snapshot != nil {
		return snapshot.ByName[hubname.For(key)], snapshot.ByOrigin[hubname.ServiceOrigin(key)], nil
	}
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace), client.MatchingFields{podtargets.OwnerIndex: key.String()}); err != nil {
		return nil, nil, fmt.Errorf("listing TargetGroups of Service %s: %w", key, err)
	}
	slices.SortFunc(list.Items, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	backend, err = syncer.Get[*v1alpha1.TargetGroup](ctx, r.Hub, r.HubKey(hubname.For(key)))
	return backend, list.Items, err
}

func ownsGroup(key syncer.Key, g *v1alpha1.TargetGroup) bool {
	return g != nil && hubname.OriginOf(g) == hubname.ServiceOrigin(key)
}

// Dependencies returns the Service's TargetGroups. It may miss a Pod TargetGroup that is not cached
// yet, but the Service is reconciled again when that group reaches the cache.
func (r *adapter) Dependencies(ctx context.Context, key syncer.Key) (objects []client.Object, err error) {
	backend, pods, err := r.groups(ctx, key, nil)
	if err != nil {
		return nil, err
	}
	if last, _ := syncer.Pending(r.writer, hubname.For(key), backend); backend == nil && last != nil {
		backend, err = syncer.Get[*v1alpha1.TargetGroup](ctx, r.HubLive, r.HubKey(hubname.For(key)))
	}
	if ownsGroup(key, backend) {
		objects = append(objects, backend)
	}
	for i := range pods {
		objects = append(objects, &pods[i])
	}
	return objects, err
}

// objects returns the hub objects of a Service. It records any problems with the Service's targets
// in want.Problems.
func (r *adapter) objects(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, want *Desired, snapshot *syncer.Snapshot) (set syncer.Objects, err error) {
	key, podSet := Key(s), targettype.PodSet(&want.Spec)
	backend, pods, err := r.groups(ctx, key, snapshot)
	if err != nil {
		return set, err
	}
	var accepted bool
	var podWait time.Duration
	have := podtargets.InSet(pods, podSet)
	switch {
	case want.Fronts:
		set = r.backendGroup(s, l, backend, want)
	case podSet != "":
		accepted = podsAccepted(pods, want)
		var problem *diagnostic.Problem
		set.Dependencies, podWait, problem = podtargets.Groups(ctx, r.Env, r.writer, want.targetSet(s), have)
		want.reportTunnelProblem(problem, have)
	}
	set.Primary = r.loadBalancer(key, *want, l)
	if snapshot != nil {
		if want.Fronts {
			set.Fallback = set.Primary // after a hub restore, recreate the LoadBalancer even if its TargetGroup is rejected
		}
		return set, nil
	}
	if podSet != "" {
		// To avoid an outage, an existing LoadBalancer switches to new Pod TargetGroups only after they
		// appear in the cache. If it currently forwards to node ports, it also waits until the manager
		// has accepted those TargetGroups. Other changes, such as source ranges, are applied
		// immediately.
		set.Fallback = set.Primary
		if l != nil && targettype.PodSet(&l.Spec) != podSet {
			kept := *want
			kept.KeepTargets(l)
			if kubeProxyOptOut(s) != "" {
				kept.Spec.Forwarding = want.Spec.Forwarding // The manager may never accept the Pods.
			}
			set.Fallback = r.loadBalancer(key, kept, l)
			if len(have) == 0 || podWait > 0 || !accepted && targettype.PodSet(&l.Spec) == "" {
				set.Primary = set.Fallback
			}
		}
		// Postpone TargetGroup writes until the previous write is visible in the cache. This batches
		// Pod changes.
		if podWait > 0 {
			set.Dependencies, set.RequeueAfter = nil, podWait
			return set, nil
		}
	}
	// Delete the old Pod TargetGroups only after all proxies have applied the LoadBalancer's new
	// selector.
	for i := range pods {
		if pods[i].Labels[v1alpha1.LabelPods] != podSet && l != nil && targettype.PodSet(&l.Spec) == podSet && Programmed(l) {
			set.Obsolete = append(set.Obsolete, &pods[i])
		}
	}
	if !want.Fronts && ownsGroup(key, backend) {
		set.Obsolete = append(set.Obsolete, backend)
	}
	return set, nil
}

// loadBalancer returns the write that makes l, which may be nil, match want. A write that only changes the list of
// Nodes with ready Pods is batched, and is not measured as a Service change.
func (r *adapter) loadBalancer(key syncer.Key, want Desired, l *clusterv1.LoadBalancer) *syncer.Change {
	name := hubname.For(key)
	last, _ := syncer.Pending(r.writer, name, l)
	desired := want.LoadBalancer(name, l, r.Defaults.Class())
	if onlyPodsMoved(l, desired) {
		return &syncer.Change{Desired: desired, Current: l, Serial: true, Frequent: true} // Serial batches Pod changes.
	}
	return &syncer.Change{
		Desired: desired, Current: l,
		Serial:      last != nil && last.Annotations[v1alpha1.AnnotationClass] != want.Annotations[v1alpha1.AnnotationClass],
		BeforeWrite: func() { r.burst.RecordUrgent(key) },
		AfterWrite:  func() { r.propagation.markWritten(key) },
	}
}

// trackAddressRemoval records whether an update removed the address in status.loadBalancer. If Fairlead forwards to
// that address, RetainBackend needs this to tell a real removal from a status that was lost in a restore. A recreated
// Service or a rollback to an older version does not count as a removal.
func (r *adapter) trackAddressRemoval(before, after *v1.Service) {
	switch {
	case len(after.Status.LoadBalancer.Ingress) > 0 || before.UID != after.UID:
		r.addressRemoved.Delete(Key(after))
	case len(before.Status.LoadBalancer.Ingress) > 0 && !syncer.Older(after.ResourceVersion, before.ResourceVersion):
		r.addressRemoved.Store(Key(after), true)
	}
}

// backendGroup returns the TargetGroup for forwarding to another load balancer that already serves s. Its
// targets are the addresses in the Service's status. If they vanish without an observed removal, as in a
// restore from a backup, the previous targets stay for the retention period.
func (r *adapter) backendGroup(s *v1.Service, l *clusterv1.LoadBalancer, g *v1alpha1.TargetGroup, want *Desired) (set syncer.Objects) {
	key := Key(s)
	e := RetentionInput{Backend: BackendTargets(s, l), Now: time.Now()}
	_, e.RemovalObserved = r.addressRemoved.Load(key)
	if ownsGroup(key, g) {
		e.Have, e.RetainUntil = g.Spec.Targets, g.Annotations[v1alpha1.AnnotationRetainUntil]
	}
	if last, _ := syncer.Pending(r.writer, hubname.For(key), g); last != nil {
		e.Have = last.Spec.Targets
	}
	targets, until := RetainBackend(e)
	if p := BackendProblem(e.Backend, targets, until); p != nil {
		want.Problems = append(want.Problems, *p)
	}
	annotations := map[string]string{v1alpha1.AnnotationOrigin: hubname.ServiceOrigin(key), v1alpha1.AnnotationOriginUID: string(s.UID)}
	if !until.IsZero() {
		annotations[v1alpha1.AnnotationRetainUntil] = until.UTC().Format(time.RFC3339)
		set.RequeueAfter = min(time.Until(until), syncer.RetentionPollInterval)
	}
	set.Dependencies = []syncer.Change{{Desired: syncer.TargetGroup(hubname.For(key), BackendLabels(s), annotations, BackendSpec(targets)), Current: g}}
	return set
}

// podsAccepted reports whether the manager has accepted the Pod TargetGroups that want selects. It adds any
// rejections to want.Problems. A LoadBalancer that forwards to node ports switches to Pods only after that, so
// that the switch causes no outage.
func podsAccepted(groups []v1alpha1.TargetGroup, want *Desired) bool {
	set, accepted := targettype.PodSet(&want.Spec), true
	for _, g := range groups {
		if g.Labels[v1alpha1.LabelPods] != set {
			continue
		}
		c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted)
		accepted = accepted && c != nil && c.Status == metav1.ConditionTrue
		if c != nil && c.Status == metav1.ConditionFalse {
			want.Problems = append(want.Problems, servicespec.Problem{Reason: c.Reason,
				Message: "Some of the Service's Pods were rejected; " + podtargets.RejectionRemedy(&g) + ": " + c.Message})
		}
	}
	return accepted
}

// Key returns the namespace and name of s.
func Key(s *v1.Service) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Name}
}
