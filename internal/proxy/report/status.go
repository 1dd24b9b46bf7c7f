package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Reasons for a Proxy's Ready condition.
const (
	// ReasonStarting: the proxy has not applied the hub's configuration yet; wait.
	ReasonStarting = "Starting"
	// ReasonServing: the proxy is serving traffic; no action is needed.
	ReasonServing = "Serving"
	// ReasonFenced: the proxy serves no traffic because spec.fenced is set; remove the field to
	// return the proxy to service.
	ReasonFenced = "Fenced"
	// ReasonDecommissioning: the proxy is being decommissioned and accepts no new connections; wait for the
	// open ones to close.
	ReasonDecommissioning = "Decommissioning"
	// ReasonDecommissioned: the proxy is decommissioned; start it again or delete this Proxy.
	ReasonDecommissioned = "Decommissioned"
	// ReasonApplyFailed: the data plane cannot apply the new configuration and keeps the previous
	// one; check the message and the proxy's logs.
	ReasonApplyFailed = "ApplyFailed"
	// ReasonRepairFailed: the proxy cannot restore its nftables rules or addresses, so its host's ports may
	// be exposed; fix the error in the message, or fence the proxy.
	ReasonRepairFailed = "RepairFailed"
	// ReasonCheckpointWriteFailed: the proxy cannot save its configuration to disk, so drains and
	// address releases are blocked; free disk space or fix the error in the message.
	ReasonCheckpointWriteFailed = "CheckpointWriteFailed"
	// ReasonDuplicateName: two processes use the same proxy name; give each a unique --name.
	ReasonDuplicateName = "DuplicateName"
)

const (
	// When two processes use the same proxy name, each waits between minDuplicateBackoff and
	// maxDuplicateBackoff before it overwrites the other's status. The conflict ends when the other
	// has not written for duplicateTimeout.
	minDuplicateBackoff = 10 * time.Second
	maxDuplicateBackoff = time.Minute
	duplicateTimeout    = 2 * time.Minute
	// minRegisterInterval prevents a hot loop if another client keeps deleting or resetting the
	// Proxy.
	minRegisterInterval = time.Second
	// maxStatusAttempts limits how often a status update is tried after conflicts.
	maxStatusAttempts = 3
)

// status caches the Proxy object and schedules its status updates.
type status struct {
	// object is the Proxy as it was last read or written.
	object *v1alpha1.Proxy
	// urgent, lazySince, written and pause determine the result of due. lazySince is the time of the first
	// unreported change, and written that of the last update.
	urgent    bool
	lazySince time.Time
	written   time.Time
	pause     time.Duration
	// seq is the highest status.sequence seen. registered is the time of the last registration.
	seq        int64
	registered time.Time

	// duplicateID is the instance ID of another process with this name, last seen at duplicateSeen.
	duplicateID   string
	duplicateSeen time.Time
	backoffUntil  time.Time
	backoff       time.Duration
}

func (s *status) schedule(p *Update, now time.Time) {
	s.urgent = s.urgent || p.Urgent
	if p.Lazy {
		s.lazy(now)
	}
}

func (s *status) lazy(now time.Time) {
	if s.lazySince.IsZero() {
		s.lazySince = now
	}
}

// due returns the time of the next status update. An urgent change is written as soon as the rate limit allows,
// and other changes after lazyStatusDelay.
func (s *status) due() (at time.Time, isScheduled bool) {
	switch {
	case s.urgent:
		return s.written.Add(s.pause), true
	case !s.lazySince.IsZero():
		return s.lazySince.Add(lazyStatusDelay), true
	}
	return time.Time{}, false
}

// recordWrite sets the delay before the next status update. The delay starts at interval and
// doubles while updates are frequent.
func (s *status) recordWrite(now time.Time, interval time.Duration) {
	if now.Sub(s.written) < 2*s.pause {
		s.pause = max(interval, min(2*s.pause, MaxStatusInterval))
	} else {
		s.pause = interval
	}
	s.written = now
}

// newProxy returns the Proxy object with which this process registers itself if the hub has none with its
// name.
func (o *Options) newProxy() *v1alpha1.Proxy {
	px := &v1alpha1.Proxy{
		ObjectMeta: metav1.ObjectMeta{Name: o.Name},
		Spec:       v1alpha1.ProxySpec{Pool: o.Pool, Zone: o.Zone, Addresses: o.addressStrings()},
	}
	if o.InHub { // The manager derives the proxy's identity from this annotation.
		px.Annotations = map[string]string{v1alpha1.AnnotationNode: o.Name}
	}
	return px
}

// register creates or updates this proxy's Proxy object, and resets its status to Starting with this process's
// instance ID. That clears the earlier acknowledgements. It returns errUnverified if the hub may have been
// restored or replaced since the last check.
func (r *Reporter) register(ctx context.Context) error {
	uid, err := r.o.Hub.UID(ctx)
	if err != nil {
		return fmt.Errorf("reading the hub's UID: %w", err)
	}
	px, err := r.o.Hub.GetProxy(ctx, r.o.Name)
	// The hub may have been restored or replaced since the last check.
	if written := r.status.object != nil; (err == nil || apierrors.IsNotFound(err)) && !r.inbox.Matches(r.generation, newHubState(uid, px, err), written) {
		return fmt.Errorf("registering proxy %s: %w", r.o.Name, errUnverified)
	}
	switch {
	case apierrors.IsNotFound(err):
		px, err = r.o.Hub.CreateProxy(ctx, r.o.newProxy())
	case err == nil && !r.o.matchesSpec(px):
		px.Spec.Pool, px.Spec.Zone, px.Spec.Addresses = r.o.Pool, r.o.Zone, r.o.addressStrings()
		px, err = r.o.Hub.UpdateProxy(ctx, px)
	}
	if err != nil {
		return fmt.Errorf("registering proxy %s: %w", r.o.Name, err)
	}
	r.status.seq = max(r.status.seq, px.Status.Sequence) + 1
	px.Status = v1alpha1.ProxyStatus{
		InstanceID: r.instanceID, Sequence: r.status.seq, HubUID: uid, Version: truncate(r.o.Version, 63), Dataplane: r.o.Dataplane, Phase: v1alpha1.ProxyStarting,
		Announcement:       r.lastAnnouncement(px),
		Tunnel:             cmp.Or(r.tunnelStatus(), px.Status.Tunnel), // Connectors must not forget a restarting proxy.
		ObservedGeneration: px.Generation,
	}
	px.Status.MissingKernelFeatures = slices.Clone(r.o.MissingKernelFeatures)
	px.Status.Epoch, px.Status.ResyncedEpoch = r.epoch(), r.inbox.Identity().ResyncedEpoch
	setReady(&px.Status, metav1.ConditionFalse, ReasonStarting, "the proxy is loading its configuration from the hub")
	r.setHubChanged(&px.Status)
	px, err = r.o.Hub.UpdateProxyStatus(ctx, px)
	if err != nil {
		return fmt.Errorf("initializing the status of Proxy %s: %w", r.o.Name, err)
	}
	if !r.inbox.RecordWrite(r.generation, uid, px.UID, px.Status.Sequence) {
		return fmt.Errorf("registering proxy %s: %w", r.o.Name, errUnverified)
	}
	r.hubUID, r.status.object, r.status.registered = uid, px, time.Now()
	r.publish(nil)
	r.registeredGeneration.Store(int64(r.generation))
	r.status.urgent = r.state != nil && r.state.FromHub
	r.reports.needsRelist = true
	r.self.SetRegistered(r.generation, px)
	r.log.Info("registered with the hub", "proxy", r.o.Name, "hub", uid, "sequence", px.Status.Sequence)
	return nil
}

// lastAnnouncement returns what px says about announcement. It stays in the status during a restart,
// because the other proxies would otherwise forget this one.
func (r *Reporter) lastAnnouncement(px *v1alpha1.Proxy) *v1alpha1.ProxyAnnouncement {
	if r.o.Announcer == nil {
		return nil
	}
	return px.Status.Announcement
}

func (r *Reporter) tunnelStatus() *v1alpha1.ProxyTunnel {
	if r.o.Tunnels == nil {
		return nil
	}
	return r.o.Tunnels.Status()
}

func (o *Options) matchesSpec(px *v1alpha1.Proxy) bool {
	return px.Spec.Pool == o.Pool && px.Spec.Zone == o.Zone && slices.Equal(px.Spec.Addresses, o.addressStrings())
}

func (o *Options) addressStrings() []string {
	var out []string
	for _, a := range o.Addresses {
		out = append(out, a.String())
	}
	return out
}

// checkExternalChanges processes changes that other clients made to the Proxy. A different instance
// ID means that another process uses the same name.
func (r *Reporter) checkExternalChanges(now time.Time) {
	if px, _ := r.self.Latest(); px != nil && r.status.object != nil && watch.Newer(px.ResourceVersion, r.status.object.ResourceVersion) {
		r.observeProxy(px, now)
	}
	if s := &r.status; s.duplicateID != "" && now.Sub(s.duplicateSeen) > duplicateTimeout {
		r.log.Info("the other process with this proxy name has stopped reporting", "instanceID", s.duplicateID)
		s.duplicateID, s.backoff = "", 0
		s.urgent = true
	}
}

// observeProxy handles a version of the Proxy that this process may not have written. If the object was
// recreated or reset, the Reporter registers again. If only its status was edited, the Reporter reverts that.
// If it has another instance ID, a second process uses this name, and the Reporter backs off.
func (r *Reporter) observeProxy(px *v1alpha1.Proxy, now time.Time) {
	s := &r.status
	before := s.object
	s.object, s.seq = px, max(s.seq, px.Status.Sequence)
	r.inbox.RecordRead(r.generation, px.UID, px.Status.Sequence)
	switch {
	case px.UID != before.UID || px.Status.InstanceID == "" || !r.o.matchesSpec(px):
		// The Proxy was recreated, its status cleared or its spec edited, so register again.
		r.hubUID = ""
		return
	case px.Status.InstanceID == r.instanceID:
		if !equality.Semantic.DeepEqual(px.Status, before.Status) {
			s.lazy(now) // Revert another client's edit.
		}
		if px.Generation != before.Generation {
			s.lazy(now) // Update status.observedGeneration.
		}
		return
	}
	if s.duplicateID == "" {
		r.log.Error("another process uses the same proxy name; give each a unique --name", "proxy", r.o.Name, "instanceID", px.Status.InstanceID)
	}
	s.duplicateID, s.duplicateSeen = px.Status.InstanceID, now
	s.backoff = min(max(s.backoff*2, minDuplicateBackoff), maxDuplicateBackoff)
	s.backoffUntil = now.Add(s.backoff)
	s.lazy(now)
	r.reports.needsRelist = true
}

// isBackingOff reports whether writes must wait because another process with the same name wrote
// recently.
func (s *status) isBackingOff(now time.Time) bool {
	return s.duplicateID != "" && now.Before(s.backoffUntil)
}

// writeStatus updates the Proxy status if that is due, and returns when to run next.
func (r *Reporter) writeStatus(ctx context.Context, now time.Time) (nextRun time.Time, err error) {
	if r.state == nil || !r.state.FromHub {
		return time.Time{}, nil
	}
	next := r.desiredStatus()
	r.scheduleStatus(&next, now)

	due, isScheduled := r.status.due()
	switch {
	case !isScheduled:
		// Only the applied resource versions changed. The next Lease renewal reports them, so no status
		// update is needed.
		r.publish(next.AppliedResourceVersions)
		return r.duplicateExpiry(), nil
	case due.After(now):
		return wake.Earlier(due, r.duplicateExpiry()), nil
	}
	return r.updateStatus(ctx, next, now)
}

// scheduleStatus schedules an update if next differs from the status in the hub in a way that the Lease cannot
// report.
func (r *Reporter) scheduleStatus(next *v1alpha1.ProxyStatus, now time.Time) {
	old := &r.status.object.Status

	// External load balancers follow the fitness and the impaired addresses.
	isUrgent := r.reports.statusUrgent ||
		old.Fitness != next.Fitness ||
		!slices.Equal(old.ImpairedAddresses, next.ImpairedAddresses) ||
		!slices.Equal(old.UnconfirmedNamespaces, next.UnconfirmedNamespaces)
	if isUrgent {
		r.status.urgent = true
	}

	// Until the draining addresses are written, the Lease must not acknowledge a release that the list lacks.
	hasChanged := r.reports.statusStale ||
		old.Phase != next.Phase ||
		old.Frontends != next.Frontends ||
		!sameConditions(old.Conditions, next.Conditions) ||
		!equality.Semantic.DeepEqual(old.Tunnel, next.Tunnel) ||
		!slices.Equal(old.DrainingAddresses, next.DrainingAddresses)
	if hasChanged {
		r.status.lazy(now)
	}
}

// updateStatus writes next to the Proxy, and returns when to run next. After a conflict, it reads the Proxy again,
// and retries unless that shows a hub restore, a reset or a second process with this proxy's name.
func (r *Reporter) updateStatus(ctx context.Context, next v1alpha1.ProxyStatus, now time.Time) (nextRun time.Time, err error) {
	s := &r.status
	for range maxStatusAttempts {
		s.seq++
		px := s.object.DeepCopy()
		px.ManagedFields = nil
		px.Status = next
		px.Status.Sequence = s.seq
		px.Status.ObservedGeneration = px.Generation

		written, err := r.o.Hub.UpdateProxyStatus(ctx, px)
		if err == nil {
			return r.onStatusWritten(written, next.AppliedResourceVersions, now), nil
		}
		if !apierrors.IsConflict(err) {
			return time.Time{}, r.statusFailed(err)
		}

		r.o.Metrics.write("conflict", "status")
		latest, err := r.o.Hub.GetProxy(ctx, r.o.Name)
		if err != nil {
			return time.Time{}, r.statusFailed(err)
		}
		if latest.UID != s.object.UID || latest.Status.Sequence < s.object.Status.Sequence {
			r.inbox.RequestVerification() // The Proxy was recreated, or the hub was restored or replaced.
			return time.Time{}, nil
		}

		r.observeProxy(latest, now)
		if mustRegister := r.hubUID == ""; mustRegister {
			return now, nil
		}
		if s.isBackingOff(now) {
			return s.backoffUntil, nil
		}
	}
	return time.Time{}, errors.New("updating Proxy status: too many conflicts")
}

// onStatusWritten records a successful update, lets the Lease acknowledge applied, and returns when to run next.
func (r *Reporter) onStatusWritten(px *v1alpha1.Proxy, applied v1alpha1.ResourceVersions, now time.Time) (nextRun time.Time) {
	if !r.inbox.RecordWrite(r.generation, r.hubUID, px.UID, px.Status.Sequence) {
		return now // The hub was restored or replaced during the write.
	}

	s := &r.status
	s.object = px
	s.urgent = false
	s.lazySince = time.Time{}
	s.recordWrite(time.Now(), time.Duration(r.interval.Load()))
	if s.duplicateID != "" {
		s.backoffUntil = now.Add(s.backoff)
	}
	r.reports.statusStale = false
	r.reports.statusUrgent = false

	r.publish(applied)
	r.self.Updated(r.generation, px)
	r.o.Metrics.write("written", "status")
	r.o.Metrics.recordVersions(r.state.Versions)
	if r.failures > 0 && r.checkpointErr == nil {
		r.log.Info("resumed reporting to the hub")
	}
	return r.duplicateExpiry()
}

func (r *Reporter) statusFailed(err error) error {
	if apierrors.IsNotFound(err) {
		r.inbox.RequestVerification() // The Proxy was deleted, or the hub was restored.
	}
	return fmt.Errorf("updating Proxy status: %w", err)
}

func (r *Reporter) duplicateExpiry() time.Time {
	if r.status.duplicateID == "" {
		return time.Time{}
	}
	return r.status.duplicateSeen.Add(duplicateTimeout + time.Second)
}

// publish sets the resource versions that the next Lease renewal reports as applied.
func (r *Reporter) publish(t v1alpha1.ResourceVersions) {
	if t == nil {
		t = v1alpha1.ResourceVersions{} // Encoded as {}, not null.
	}
	r.published.Store(&published{t, r.status.object.Status.Sequence})
}

// desiredStatus returns the Proxy status for r.state, without its sequence and observed generation. The Ready
// condition names only the first problem that applies. The status acknowledges no resource versions if the
// proxy serves nothing, or if the manager could draw wrong conclusions from them.
func (r *Reporter) desiredStatus() v1alpha1.ProxyStatus {
	st := v1alpha1.ProxyStatus{
		InstanceID:              r.instanceID,
		HubUID:                  r.hubUID,
		Version:                 truncate(r.o.Version, 63),
		Dataplane:               r.o.Dataplane,
		MissingKernelFeatures:   slices.Clone(r.o.MissingKernelFeatures),
		Phase:                   v1alpha1.ProxyServing,
		Fitness:                 r.state.Fitness(),
		Epoch:                   r.epoch(),
		ResyncedEpoch:           r.inbox.Identity().ResyncedEpoch,
		AppliedResourceVersions: r.state.Versions.ByName(),
		ReportResourceVersion:   r.reports.version,
		UnconfirmedNamespaces:   r.reports.unconfirmedNamespaces(r.frozenNamespaces()),
		Frontends:               int32(r.state.frontends()),
		DrainingAddresses:       drainingAddresses(r.state),
		Announcement:            r.lastAnnouncement(r.status.object),
		Tunnel:                  r.tunnelStatus(),
		Conditions:              slices.Clone(r.status.object.Status.Conditions),
	}
	if r.o.Monitor != nil {
		st.ImpairedAddresses = r.o.Monitor.ImpairedAddresses()
	}
	if r.o.Announcer != nil {
		r.o.Announcer.Describe(&st)
	}
	if r.state.Fence != nil {
		meta.RemoveStatusCondition(&st.Conditions, v1alpha1.ConditionAnnouncing) // A fenced proxy announces nothing.
	}
	if r.state.Generation != r.generation {
		st.AppliedResourceVersions = nil // The versions are from before the hub was restored or replaced.
	}
	if len(st.UnconfirmedNamespaces) > maxUnconfirmed {
		// The list of namespaces where this proxy may be out of date is too long and must be truncated.
		// Report no resource versions as applied, or the manager would treat the omitted namespaces as
		// up to date.
		st.UnconfirmedNamespaces, st.AppliedResourceVersions = st.UnconfirmedNamespaces[:maxUnconfirmed], nil
	}
	stoppedServer := slices.IndexFunc(r.state.Rejected, func(p lb.Problem) bool { return p.OfHost })
	switch {
	case r.state.Decommissioning:
		// Report phase Starting so that new LoadBalancers can become ready without this proxy. The
		// manager still waits for this proxy before it reuses an address.
		st.Phase, st.AppliedResourceVersions = v1alpha1.ProxyStarting, nil
		setReady(&st, metav1.ConditionFalse, ReasonDecommissioning, "the proxy is being decommissioned; it accepts no new connections and is draining the open ones")
	case r.state.Fence != nil && r.state.HTTPError != nil:
		st.AppliedResourceVersions = nil
		setReady(&st, metav1.ConditionFalse, ReasonApplyFailed, fmt.Sprintf("spec.fenced is set, but the HTTP data plane has not confirmed that it stopped serving: %v", r.state.HTTPError))
	case r.state.Fence != nil:
		// The proxy serves nothing, so it must not report any resource version as applied.
		st.AppliedResourceVersions = nil
		setReady(&st, metav1.ConditionFalse, ReasonFenced, fmt.Sprintf("taken out of service by %s (%s); the proxy serves no traffic until spec.fenced is removed", r.state.Fence.By, r.state.Fence.Reason))
	case r.checkpointErr != nil:
		r.setCheckpointFailed(&st)
	case r.status.duplicateID != "":
		setReady(&st, metav1.ConditionFalse, ReasonDuplicateName, fmt.Sprintf("another process (instance %s) uses this proxy name; give each proxy a unique --name", r.status.duplicateID))
	case r.state.ApplyError != nil:
		setReady(&st, metav1.ConditionFalse, ReasonApplyFailed, fmt.Sprintf("the data plane failed to apply the new configuration and keeps the previous one: %v", r.state.ApplyError))
	case r.state.HTTPError != nil:
		setReady(&st, metav1.ConditionFalse, ReasonApplyFailed, fmt.Sprintf("the HTTP data plane has not confirmed the new configuration and may still serve the previous one: %v", r.state.HTTPError))
	case r.state.RepairError != nil:
		setReady(&st, metav1.ConditionFalse, ReasonRepairFailed, fmt.Sprintf("failed to restore rules or addresses: %v", r.state.RepairError))
	case stoppedServer >= 0:
		p := r.state.Rejected[stoppedServer]
		setReady(&st, metav1.ConditionFalse, p.Reason, "the proxy serves no HTTP port: "+p.Message)
	case r.state.ReplyRoutingError != nil:
		setReady(&st, metav1.ConditionTrue, ReasonServing, fmt.Sprintf(
			"%s, but failed to install its reply routing rules, so replies can leave through the wrong NIC: %v",
			r.servingMessage(), r.state.ReplyRoutingError))
	default:
		setReady(&st, metav1.ConditionTrue, ReasonServing, r.servingMessage())
	}
	r.setHubChanged(&st)
	return st
}

// servingMessage describes the configuration in use, for the Ready condition.
func (r *Reporter) servingMessage() string {
	switch {
	case r.state == nil:
		return "the proxy has not applied a configuration yet"
	case r.state.Fence != nil:
		return "the proxy serves no traffic because spec.fenced is set"
	case r.inbox.Frozen() != nil:
		return "the proxy is serving its last known configuration (see the HubChanged condition)"
	case !r.state.FromHub:
		return "the proxy is serving the configuration from its checkpoint file"
	}
	return "the proxy is serving the hub's current configuration"
}

// epoch returns the value for status.epoch, a counter that identifies the last hub restore or
// replacement that this proxy has caught up with.
func (r *Reporter) epoch() int64 {
	if r.state != nil && r.state.Generation == r.generation {
		return r.state.Epoch // Take the epoch from r.state, as setHubChanged does for its condition, so that the two agree.
	}
	return r.inbox.Identity().Epoch
}

// frozenNamespaces returns the namespaces that still use their configuration from before a hub
// restore or replacement.
func (r *Reporter) frozenNamespaces() []string {
	if r.state.Frozen == nil {
		return nil
	}
	return append(r.missingNamespaces(r.state.Frozen), r.state.Frozen.Namespaces...)
}

// missingNamespaces returns the sorted namespaces that the proxy serves but that are missing or
// terminating in the restored hub.
func (r *Reporter) missingNamespaces(f *recovery.Frozen) (out []string) {
	for ns := range f.Claims {
		if r.reports.isNamespaceAbsent(ns) {
			out = append(out, ns)
		}
	}
	slices.Sort(out)
	return out
}

// setHubChanged updates the HubChanged condition, which is omitted if the hub was never restored or
// replaced.
func (r *Reporter) setHubChanged(st *v1alpha1.ProxyStatus) {
	c := metav1.Condition{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonAsExpected, Message: "the proxy has resynchronized with the hub"}
	switch now := r.inbox.Frozen(); {
	case now != nil && (r.state == nil || r.state.Frozen == nil || r.state.Generation != r.generation):
		c.Status, c.Reason, c.Message = metav1.ConditionTrue, now.Reason, (&recovery.Frozen{HubChange: *now}).Describe(nil)
	case r.state != nil && r.state.Frozen != nil && r.state.Generation == r.generation:
		c.Status, c.Reason, c.Message = metav1.ConditionTrue, r.state.Frozen.Reason, r.state.Frozen.Describe(r.missingNamespaces(r.state.Frozen))
	case !meta.IsStatusConditionTrue(st.Conditions, v1alpha1.ConditionHubChanged):
		return
	}
	c.Message = truncate(c.Message, 1024)
	conditions.Put(&st.Conditions, c)
}

// maxUnconfirmed is the maximum length of status.unconfirmedNamespaces.
const maxUnconfirmed = 1000

func setReady(st *v1alpha1.ProxyStatus, value metav1.ConditionStatus, reason, message string) {
	conditions.Put(&st.Conditions, metav1.Condition{Type: v1alpha1.ConditionReady, Status: value, Reason: reason, Message: truncate(message, 1024)})
}

func sameConditions(a, b []metav1.Condition) bool {
	return slices.EqualFunc(a, b, func(x, y metav1.Condition) bool {
		return x.Type == y.Type && x.Status == y.Status && x.Reason == y.Reason && x.Message == y.Message
	})
}

// setCheckpointFailed sets the Ready condition to say that the checkpoint cannot be written, and what that
// blocks.
func (r *Reporter) setCheckpointFailed(st *v1alpha1.ProxyStatus) {
	blocked := "acknowledge changes or address releases"
	if r.inbox.Frozen() != nil {
		blocked = "acknowledge address releases"
	}
	cause := r.checkpointErr
	if pathErr, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = pathErr // The wrapping errors repeat the path.
	}
	setReady(st, metav1.ConditionFalse, ReasonCheckpointWriteFailed, fmt.Sprintf(
		"%s, but cannot %s: %v; free disk space or fix this error", r.servingMessage(), blocked, cause))
}

// reportCheckpointFailure reports in the Proxy's Ready condition that the configuration cannot be
// saved to disk. It does not change status.appliedResourceVersions.
func (r *Reporter) reportCheckpointFailure(ctx context.Context, generation int) error {
	s := &r.status
	if r.hubUID == "" || generation != r.generation || !r.inbox.Verified() {
		return nil // This process has not registered with the current hub yet.
	}
	r.checkExternalChanges(time.Now())
	if r.hubUID == "" || r.isProxyDeleted() || s.isBackingOff(time.Now()) {
		return nil
	}
	px := s.object.DeepCopy()
	px.ManagedFields = nil
	r.setCheckpointFailed(&px.Status)
	if sameConditions(px.Status.Conditions, s.object.Status.Conditions) {
		return nil
	}
	s.seq++
	px.Status.Sequence = s.seq
	px, err := r.o.Hub.UpdateProxyStatus(ctx, px)
	if err != nil {
		return r.statusFailed(err)
	}
	if !r.inbox.RecordWrite(generation, r.hubUID, px.UID, px.Status.Sequence) {
		return nil // The hub was restored or replaced during the write.
	}
	s.object = px
	versions := px.Status.AppliedResourceVersions
	if p := r.published.Load(); p != nil {
		versions = p.versions // Keep the versions that the Lease already advertises.
	}
	r.publish(versions)
	r.self.Updated(generation, px)
	r.o.Metrics.write("written", "status")
	return nil
}

// newHubState builds a HubState from the result of GetProxy. An error counts as a missing Proxy.
func newHubState(uid string, px *v1alpha1.Proxy, err error) watch.HubState {
	if err != nil {
		px = nil
	}
	return watch.HubState{HubUID: uid, Proxy: px}
}
