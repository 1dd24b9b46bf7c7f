package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/throttle"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// adapter implements syncer.Adapter for Services.
type adapter struct {
	*syncer.Env
	writer  *syncer.Writer
	filter  serviceclaim.Filter
	trigger syncer.Trigger
	// burst defers writes to Services while many LoadBalancers are being written.
	burst       *throttle.Deferrer[syncer.Key]
	patches     syncer.Expectations[syncer.Key, struct{}]
	waiting     syncer.Timers // time spent waiting for an address
	pending     syncer.Timers // time spent in a transient state
	podless     syncer.Timers // time spent without ready Pods
	deleting    syncer.Timers // time spent deleting the LoadBalancer
	propagation *propagation
	// publishedDirect measures the time since the address was published for direct forwarding.
	publishedDirect syncer.Timers
	// probes holds a *probeHistory for each Service that is being probed.
	probes sync.Map
	// becameLocal holds the Services whose change to externalTrafficPolicy Local has not started a probe
	// yet. With Pod targets, their LoadBalancers look like those that predate direct forwarding.
	becameLocal sync.Map
	// addressRemoved holds the Services whose status.loadBalancer the agent saw being cleared.
	addressRemoved sync.Map
	// withdrawn holds the last ingress of each Service that is waiting for a replacement address.
	withdrawn sync.Map
	adoptions adoptions
}

// NewSource returns the source for the Services that match filter.
func NewSource(env *syncer.Env, filter serviceclaim.Filter) syncer.Source {
	r := &adapter{Env: env, writer: syncer.NewWriter(env), filter: filter}
	r.burst = throttle.NewDeferrer(func(syncer.Key) string { return env.Namespace }, r.trigger.Enqueue)
	r.propagation = newPropagation(func(event string, took time.Duration) {
		env.Metrics.Propagation.WithLabelValues(event).Observe(took.Seconds())
	})
	return syncer.NewLoop[*v1.Service, *clusterv1.LoadBalancer]("services", r.writer, r)
}

func (*adapter) HubName(key syncer.Key) string { return hubname.For(key) }

func (*adapter) OriginKind() v1alpha1.OriginKind { return v1alpha1.OriginService }

func (*adapter) Origin(o metav1.Object) (syncer.Key, bool) { return hubname.ServiceOf(o) }

func (*adapter) NewLists() (tenant, hub client.ObjectList) {
	return &v1.ServiceList{}, &clusterv1.LoadBalancerList{}
}

// Watches returns the cache indexes and the watches that reconcile a Service when its endpoints, Pods or
// TargetGroups change, or the settings from the hub do. syncer.Loop already watches Services and LoadBalancers.
func (r *adapter) Watches() []syncer.Watch {
	return append(podtargets.Indexes(),
		r.trigger.Watch(),
		syncer.WatchKind(syncer.Tenant, r.servicesForSlice),
		syncer.WatchKind(syncer.Tenant, servicesForReadiness),
		podtargets.WatchPods(r.Env, func(ctx context.Context, slice *discoveryv1.EndpointSlice) []syncer.Key {
			return r.servicesForSlice(ctx, syncer.WatchEvent[*discoveryv1.EndpointSlice]{Object: slice})
		}),
		syncer.WatchWritten(r.writer, servicesForGroup),
		syncer.WatchSource(source.Channel(r.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(r.allServices))),
	)
}

// Observe records what a later sync cannot see in the Service itself, such as the time of an edit or a change of
// externalTrafficPolicy to Local. It reports whether the event is an observed deletion.
func (r *adapter) Observe(e syncer.WatchEvent[*v1.Service]) bool {
	s := e.Object
	_, ours := r.filter.Class(s)
	switch {
	case e.Gone():
		r.addressRemoved.Delete(Key(s))
		r.deleting.Stop(Key(s))
	case e.Type == syncer.Created && ours:
		r.Conflicts.Forget(s)
		r.propagation.start(Key(s), eventCreated, s.ResourceVersion)
	case e.Type == syncer.Updated:
		if ours && changedByUser(e.Old, s) {
			r.propagation.start(Key(s), eventChanged, s.ResourceVersion)
		}
		r.trackAddressRemoval(e.Old, s)
		if ours && podtargets.IsLocal(s) && !podtargets.IsLocal(e.Old) {
			r.becameLocal.Store(Key(s), true)
		}
		if e.Old.Spec.Type != s.Spec.Type {
			r.Conflicts.Forget(s) // The API server clears the status when the type changes.
		}
	}
	return e.Type == syncer.Deleted
}

// Prepare delays the sync of a Service until the cache reflects the agent's last patch of that
// Service. If the Service's LoadBalancer l is being deleted, Prepare also delays the sync until l
// is gone.
func (r *adapter) Prepare(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer) (time.Duration, error) {
	if _, wait, ok := r.patches.Pending(Key(s), s); ok {
		return wait, nil
	}
	if patched, err := r.reportStuckDeletion(ctx, s, l); patched {
		return syncer.DeletionPollInterval, nil
	} else if err != nil { // The deletion must proceed even if it cannot be reported.
		r.Log.Warn("failed to report that a load balancer's deletion is stuck", "service", Key(s), "err", err)
	}
	if serviceclaim.Decide(r.filter, s, l) != serviceclaim.Serve {
		r.Forget(Key(s))
		return 0, nil
	}
	if len(serviceclaim.PublishedIngress(s, r.filter.PublishMode(s))) == 0 {
		r.waiting.Start(Key(s))
	} else if r.clearsStatusFirst(s, l) {
		if err := r.ClearStatus(ctx, s); err != nil {
			return 0, err
		}
		if _, _, pending := r.patches.Pending(Key(s), s); pending {
			return syncer.DeletionPollInterval, nil
		}
	}
	if l != nil && l.DeletionTimestamp != nil {
		return syncer.DeletionPollInterval, nil
	}
	return 0, nil
}

// clearsStatusFirst reports whether s must stop showing its address before its LoadBalancer l is replaced for a
// change of class. The next LoadBalancer would otherwise request that address again. For a Service that becomes
// internal, l is deleted first, because its address may be public.
func (r *adapter) clearsStatusFirst(s *v1.Service, l *clusterv1.LoadBalancer) bool {
	if l == nil || !serviceclaim.CreatedFrom(l, s) {
		return false
	}
	selection := r.selectClass(s, l)
	return selection.replace && (selection.request.InternalBy() == "" || l.DeletionTimestamp != nil)
}

// Decide tells the sync loop whether to sync, release or prune the LoadBalancer of s. It also releases a LoadBalancer
// that cannot switch to the Service's new class in place, so that a later sync creates another.
func (r *adapter) Decide(s *v1.Service, l *clusterv1.LoadBalancer) syncer.Action {
	switch serviceclaim.Decide(r.filter, s, l) {
	case serviceclaim.Ignore:
		return syncer.Prune
	case serviceclaim.Release:
		switch {
		case !r.FromPreviousCluster(l):
			return syncer.Release
		case serviceclaim.Decide(r.filter, s, nil) == serviceclaim.Ignore:
			return syncer.Skip // Only the previous cluster's Service of this name has asked for a load balancer.
		}
		return syncer.Leave
	}
	if r.selectClass(s, l).replace && serviceclaim.CreatedFrom(l, s) {
		return syncer.Release
	}
	return syncer.Sync
}

func nameConflictMessage(name string) string {
	return fmt.Sprintf("the load balancer name %s, which is generated from this Service's name, is already in use; "+
		"rename the Service or contact the hub administrator", name)
}

// Desired returns the hub objects for s, and a function that reports the result of writing them in the Service's
// status. l is the existing LoadBalancer, or nil. If l belongs to another Service, nothing is written to the hub, and
// s reports a name conflict.
//
// Once the change is complete, the function also records its duration in the propagation metric.
func (r *adapter) Desired(
	ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, snapshot *syncer.Snapshot,
) (syncer.Objects, syncer.ReportFunc, error) {
	if l != nil && !serviceclaim.CreatedFrom(l, s) {
		return syncer.Objects{}, func(ctx context.Context, _ syncer.Result) (time.Duration, error) {
			conflict := servicespec.Problem{Reason: feedback.ReasonNameConflict, Message: nameConflictMessage(l.Name), Fatal: true}
			return r.report(ctx, s, nil, stateNAT, []servicespec.Problem{conflict})
		}, nil
	}
	want, err := r.desiredState(ctx, s, l)
	if err != nil {
		return syncer.Objects{}, nil, err
	}
	set, err := r.objects(ctx, s, l, &want, snapshot)
	if l == nil && lacksInternalClass(want.Problems) {
		// The Service must be internal, and another class could give it a public address.
		set = syncer.Objects{}
	}
	if err == nil && r.FromPreviousCluster(l) {
		err = r.delayTakeover(ctx, s, l, &want, &set)
	}
	return set, func(ctx context.Context, res syncer.Result) (time.Duration, error) {
		p, state := res.Problem, want.forwarding.state
		// If the write switches the forwarding mode, the conditions of l still describe the old
		// mode, and must not be reported as current.
		l := beforeModeChange(l, state)
		switch {
		case p != nil:
			if res.DependencyFailed {
				// The TargetGroup could not be written. Report that error instead of the missing targets.
				want.Problems = slices.DeleteFunc(want.Problems, func(p servicespec.Problem) bool {
					return p.Reason == feedback.ReasonNoBackend || p.Reason == feedback.ReasonBackendMissing
				})
			}
			if p.Reason == feedback.ReasonNameConflict {
				p.Message = fmt.Sprintf("%s (%s)", nameConflictMessage(hubname.For(Key(s))), p.Message)
			}
			want.Problems = append(want.Problems, servicespec.Problem{
				Reason:   p.Reason,
				Message:  p.Message,
				Fatal:    true,
				External: p.Reason != clusterv1.ReasonInvalid,
			})
		case res.RequeueAfter == 0 && state.spec() != clusterv1.ForwardingProbeDirect:
			// No write is pending, and the proxies are not still testing whether direct forwarding
			// works. The conditions of l therefore tell whether the change is complete.
			r.finishPropagation(s, Evaluate(s, want.Problems, l))
		}
		wait, err := r.report(ctx, s, l, state, want.Problems)
		if len(want.Spec.ExcludedAddresses) > 0 {
			// During a migration, s must not get the addresses that other Services still show.
			// Their changes do not reconcile s, so poll to keep that list current.
			wait = syncer.Soonest(wait, recheckInterval)
		}
		return wait, err
	}, err
}

// AddFinalizer marks a Service as managed by the agent, with a finalizer and an annotation, so that its
// deletion waits for the cleanup in the hub. It does nothing if l belongs to another Service. While many
// LoadBalancers are being written, it defers the patch, and the Service is enqueued again later.
func (r *adapter) AddFinalizer(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer) error {
	at := r.filter.PublishMode(s)
	if l != nil && !serviceclaim.CreatedFrom(l, s) || serviceclaim.IsClaimed(s, at) {
		return nil
	}
	// Adopted addresses must be recorded before the first change of the status.
	if !adoptsAddresses(s, at) && r.burst.ShouldDefer(Key(s)) {
		return nil
	}
	return r.patch(ctx, s, "finalizer", claimPatch(s, at))
}

// clearsStatusLast reports whether cleanup must remove the agent's finalizer and annotation from s
// before clearing its status. This order is needed if another controller may also serve s. If the
// status were cleared first, a retried cleanup could mistake that controller's load balancer
// finalizer for the agent's own.
func (r *adapter) clearsStatusLast(s *v1.Service) bool {
	if _, ours := r.filter.Class(s); ours && s.DeletionTimestamp == nil {
		return false // the Service is only changing its class
	}
	finalizer := r.filter.OwnedFinalizer(s)
	return finalizer == "" && serviceclaim.HasOwnerAnnotation(s) || finalizer == serviceclaim.OwnFinalizer && serviceclaim.HasSharedFinalizer(s)
}

// ClearStatus removes the agent's condition and addresses from a Service whose LoadBalancer is being
// deleted. If the condition reports that the deletion is stuck, it leaves that to RemoveFinalizer.
func (r *adapter) ClearStatus(ctx context.Context, s *v1.Service) error {
	if serviceclaim.ShownCondition(s).Reason == clusterv1.ReasonDeleting {
		return nil // The report of a stuck deletion stays until RemoveFinalizer.
	}
	return r.clearStatus(ctx, s)
}

// clearStatus calls removeStatus while s still has the agent's finalizer. It does nothing if s will
// disappear together with that finalizer, or if the finalizer must go first (clearsStatusLast).
func (r *adapter) clearStatus(ctx context.Context, s *v1.Service) error {
	finalizer := r.filter.OwnedFinalizer(s)
	remains := s.DeletionTimestamp == nil || slices.ContainsFunc(s.Finalizers, func(f string) bool { return f != finalizer })
	if !remains || r.clearsStatusLast(s) {
		return nil
	}
	r.warnIfRenumbered(s, serviceclaim.PublishedIngress(s, r.filter.PublishMode(s)), nil)
	return r.removeStatus(ctx, s, finalizer)
}

// RemoveFinalizer removes the agent's finalizer and annotation from a Service whose hub objects are
// gone. ClearStatus has usually removed the agent's status by then. Two cases are left:
//
//   - The status reported a stuck deletion, which had to stay visible until now. It is cleared
//     before the finalizer.
//   - Another controller may also serve s. The status is then cleared after the finalizer, even if
//     the deletion was stuck. In the opposite order, a retry could mistake that controller's
//     finalizer for the agent's, and remove it.
func (r *adapter) RemoveFinalizer(ctx context.Context, s *v1.Service) error {
	if serviceclaim.ShownCondition(s).Reason == clusterv1.ReasonDeleting {
		if err := r.clearStatus(ctx, s); err != nil {
			return err
		}
	}
	finalizer := r.filter.OwnedFinalizer(s)
	if err := r.patch(ctx, s, "finalizer", serviceclaim.ReleasePatch(s, finalizer)); err != nil || !r.clearsStatusLast(s) {
		return err
	}
	return r.removeStatus(ctx, s, finalizer)
}

// Forget drops what the agent remembers in memory about a Service that no longer exists, or that it no
// longer serves. It changes nothing in either cluster.
func (r *adapter) Forget(key syncer.Key) {
	r.patches.Forget(key)
	r.withdrawn.Delete(key)
	r.waiting.Stop(key)
	r.pending.Stop(key)
	r.podless.Stop(key)
	r.probes.Delete(key)
	r.publishedDirect.Stop(key)
	r.becameLocal.Delete(key)
	r.propagation.forget(key)
}

func (*adapter) RetentionEvent(key syncer.Key, until time.Time) syncer.Event {
	return syncer.Event{Name: fmt.Sprintf("fairlead-agent.held.%x", until.Unix()), Warning: true, Reason: feedback.ReasonServicesMissing,
		Note: fmt.Sprintf("Service %s and possibly others disappeared without an observed deletion, "+
			"for example because this cluster was restored from a backup. "+
			"Their load balancers are kept until %s; the hub administrator can list those load balancers. "+
			"Recreate a Service to keep its address, or recreate and delete it to release the address now",
			key, until.UTC().Format(time.RFC3339))}
}

// desiredState computes the LoadBalancer that the Service s needs in the hub, and the problems to report on s,
// without writing them. It chooses the class, the forwarding mode, and the targets: another controller's load
// balancer, the Pods, or node ports. l is the existing LoadBalancer, or nil.
func (r *adapter) desiredState(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer) (Desired, error) {
	asked, _ := r.filter.Class(s)
	selection := r.selectClass(s, l)
	mode, obstacle, err := r.planForwarding(ctx, s, l, selection.choice.Class)
	if err != nil {
		return Desired{}, err
	}
	targetType, problems := targetTypeOf(s, r.Defaults.TargetType(), l)
	if mode.state != stateNAT {
		targetType = v1alpha1.TargetTypeNodePort
	}

	var want Desired
	switch {
	case r.filter.Fronts(s):
		want = Desired{Request: servicespec.BuildFronting(s, asked, l)}
	case targetType == v1alpha1.TargetTypePod:
		from, err := podtargets.SlicesOf(ctx, r.Tenant, s)
		if err != nil {
			return want, err
		}
		verified, err := podtargets.VerifyEndpoints(ctx, r.Env, s, from)
		if err != nil {
			return want, err
		}
		want = BuildForPods(r.ClusterID, s, asked, l, verified.Slices)
		want.reportRefused(s, verified)
		want.setTunneledPorts(s, verified.Slices, r.Tunneled())
	default:
		verified, err := r.verifyNodePortEndpoints(ctx, s)
		if err != nil {
			return want, err
		}
		if targettype.LacksNodePorts(s) {
			want = Desired{Request: servicespec.Build(r.ClusterID, withDiscardPorts(s), asked, l)}
		} else {
			want = Desired{Request: servicespec.Build(r.ClusterID, s, asked, l)}
		}
		want.closeIfRefused(s, verified)
		if podtargets.IsLocal(s) {
			from, err := podtargets.SlicesOf(ctx, r.Tenant, s)
			if err != nil {
				return want, err
			}
			want.Annotations[v1alpha1.AnnotationReadyTargets] = readyNodes(from)
		}
	}
	if r.filter.TakesOver(s) {
		want.takeOver(s)
	}
	want.Problems = append(want.Problems, problems...)
	want.setForwarding(mode)
	if selection.request.NeedsTenant() && !r.Defaults.Synced() {
		return want, errors.New("waiting to read the Tenant's classes from the hub")
	}
	want.setClass(selection, l)
	// After a restart, an existing warning stays until the class is known, so that it is not repeated.
	keepsWarning := !r.Defaults.Synced() && serviceclaim.ShownCondition(s).Reason == feedback.ReasonSourceNAT
	if l != nil && (keepsWarning || r.Defaults.Masquerades(l.Spec.ClassName)) {
		want.Problems = append(want.Problems, want.sourceNATWarnings(s, obstacle)...)
	}
	want.WarnIgnored(s)
	err = r.excludeUnadopted(ctx, s, l, &want)
	return want, err
}

// finishPropagation records in a metric how long a Service change took to reach the proxies. Observe
// started that measurement. It continues while v is transient, and is dropped if v is a failure.
func (r *adapter) finishPropagation(s *v1.Service, v Outcome) {
	switch v.Status {
	case metav1.ConditionTrue:
		r.propagation.finish(Key(s), s.ResourceVersion)
	case metav1.ConditionFalse:
		r.propagation.forget(Key(s))
	}
}

// report updates the Service's status, and emits an event if the condition changed. It returns a
// requeue delay while the Service is pending.
func (r *adapter) report(
	ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, state forwardingState, problems []servicespec.Problem,
) (requeueAfter time.Duration, err error) {
	key, at := Key(s), r.filter.PublishMode(s)
	shown := serviceclaim.PublishedIngress(s, at)
	ingress := shown
	if l != nil || len(problems) > 0 {
		ingress = Ingress(s, at, problems, l)
	}
	ingress, direct := publishForwarding(s, at, ingress, l, state)
	v, requeueAfter := r.checkForwarding(s, state, Evaluate(s, problems, l))
	if v == (Outcome{}) && len(ingress) == 0 {
		if waits := r.waiting.Start(key); waits < syncer.ReportDelay {
			requeueAfter = syncer.Soonest(requeueAfter, syncer.ReportDelay-waits)
		} else {
			v = PendingOutcome(l)
		}
	}
	v, progressWait := r.checkProgress(s, l, v)
	v, podWait, err := r.checkPods(ctx, s, l, v)
	if err != nil {
		return 0, err
	}
	requeueAfter = syncer.Soonest(requeueAfter, syncer.Soonest(progressWait, podWait))
	v, portWait, err := r.checkNodePort(ctx, s, l, v)
	if err != nil {
		return 0, err
	}
	requeueAfter = syncer.Soonest(requeueAfter, portWait)
	if message, inStatus := r.Conflicts.Conflict(s); message != "" {
		// The conflict has its own event. A contested status may show clients the wrong address.
		requeueAfter = syncer.Soonest(requeueAfter, syncer.ConflictTTL)
		if inStatus {
			v = Outcome{Status: metav1.ConditionFalse, Reason: syncer.ReasonFieldConflict, Message: message, Quiet: true}
		} else if v.OK() {
			v.Reason, v.Message, v.Quiet = syncer.ReasonFieldConflict, message, true
		}
	}
	condition, conditionChanged := nextCondition(s, v)
	sameAddresses := equality.Semantic.DeepEqual(ingress, shown) && direct == s.Annotations[v1alpha1.AnnotationDirectAddresses]
	if !conditionChanged && sameAddresses || r.burst.ShouldDefer(key) {
		return requeueAfter, nil
	}
	if err := r.patchStatus(ctx, s, publishPatch(s, at, ingress, direct, condition)); err != nil {
		return requeueAfter, err
	}
	// Restoring an address that another controller overwrote is not an address change.
	if restored := !conditionChanged && v.OK() || v.Reason == syncer.ReasonFieldConflict && v.Status == metav1.ConditionFalse; !restored {
		r.warnIfRenumbered(s, shown, ingress)
	}
	if len(ingress) > 0 {
		if waited, ok := r.waiting.Stop(key); ok {
			r.Metrics.Publish.Observe(waited.Seconds())
			r.Log.Info("published Service address", "service", key, "address", ingress[0].IP+ingress[0].Hostname)
		}
	}
	if conditionChanged && !v.Quiet {
		r.emit(s, v)
		if !v.OK() {
			r.Log.Info("load balancer for Service is degraded or not ready", "service", key, "reason", v.Reason, "message", v.Message)
		}
	}
	return requeueAfter, nil
}

// nextCondition returns the Service's Programmed condition for outcome v. It returns nil and false
// if v is empty or the Service already has that condition.
func nextCondition(s *v1.Service, v Outcome) (*metav1.Condition, bool) {
	if v == (Outcome{}) {
		return nil, false
	}
	next, changed := conditions.Next(s.Status.Conditions, metav1.Condition{
		Type:    feedback.ConditionProgrammed,
		Status:  v.Status,
		Reason:  v.Reason,
		Message: cmp.Or(v.Summary, v.Message),
	})
	if !changed {
		return nil, false
	}
	return &next, true
}

// emit records a Kubernetes event on a Service for an outcome, which is the content of its Programmed
// condition. The event is a warning unless the outcome is OK.
func (r *adapter) emit(s *v1.Service, v Outcome) {
	h := syncer.Event{
		About:   v1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: s.Namespace, Name: s.Name, UID: s.UID},
		Warning: !v.OK(), Reason: v.Reason, Note: v.Message,
	}
	if v.Reason == clusterv1.ReasonProgrammed && v.Message == "" {
		h.Note = "Load balancer is ready"
	}
	r.Emit(h)
}
