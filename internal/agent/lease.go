package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/version"
	"fairlead.dev/fairlead/internal/util/wake"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	apply "k8s.io/client-go/applyconfigurations/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	leasePeriod = tenancy.AgentRenewInterval
	leaseRetry  = 5 * time.Second
	// identityPeriod lets every second renewal skip the reads of the hub's UID and the Tenant.
	identityPeriod = leasePeriod * 3 / 2
	// unreachableAfter is the number of renewals in a row that must fail to read from the tenant cluster before
	// the agent reports that. The second follows after leaseRetry, so a quick restart of the API server is ignored.
	unreachableAfter = 2
	// requestTimeout limits each step of a registration.
	requestTimeout = apiretry.RequestTimeout
	// renewalTimeout limits each step of a renewal. It exceeds the 15 s for which the API server queues a
	// request, because a fleet that abandons and repeats its requests keeps a slow hub overloaded.
	renewalTimeout = 30 * time.Second
	// deletionLag is how long a watch may take to deliver a deletion.
	deletionLag = 5 * time.Second
)

// leaseRenewer renews the agent's Lease in the hub. Before each renewal it checks whether either
// cluster was replaced or the hub was restored from a backup. If so, the agent restarts, because
// its caches are no longer valid.
type leaseRenewer struct {
	registrar *Registrar
	session   *Session
	// trigger requests an immediate renewal.
	trigger chan struct{}
	log     *slog.Logger
	metrics *syncer.Metrics

	// newest returns the most recently changed objects in the hub cache.
	newest func(context.Context) ([]client.Object, error)

	lastRenewal metav1.MicroTime
	// identityRead is when the hub's UID and the Tenant were last checked, or zero if that is due.
	identityRead time.Time
	// tenantFailures counts the consecutive renewals that could not read from the tenant cluster.
	tenantFailures int
	// verified holds the resource versions of the objects that the hub had before lastRenewal. A restore
	// that loses one of them also loses that renewal, so an idle agent need not read them again.
	verified map[types.UID]string
}

// Start renews the agent's Lease in the hub until ctx is done. Each renewal also checks whether a cluster was
// replaced or the hub was restored. If so, Start returns an error, and the agent restarts because its caches
// are invalid.
func (l *leaseRenewer) Start(ctx context.Context) error {
	for l.registrar.hubProber.WaitWhileStarting(ctx) == nil {
		select {
		case <-l.trigger: // This renewal also serves the reconnection that it has waited for.
			l.identityRead = time.Time{}
		default:
		}

		sessionErr, err := l.renew(ctx)
		if sessionErr != nil && ctx.Err() == nil {
			return sessionErr
		}

		wait := backoff.Jitter(leasePeriod, 0.8, 1)
		if err != nil {
			l.log.Warn("failed to renew the agent's Lease in the hub", "namespace", l.registrar.namespace, "err", err)
			l.identityRead = time.Time{}
		}
		if err != nil || l.tenantFailures > 0 && l.tenantFailures < unreachableAfter {
			wait = backoff.Jitter(leaseRetry, 0.5, 1.5)
		}

		select {
		case <-time.After(wait):
		case <-l.trigger:
			l.identityRead = time.Time{}
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func (l *leaseRenewer) renewNow() {
	wake.Signal(l.trigger)
}

// renew renews the Lease. sessionErr means that the agent must restart, for example because the hub
// was restored from a backup. err is a failure that can be retried.
func (l *leaseRenewer) renew(ctx context.Context) (sessionErr, err error) {
	if sessionErr, err := l.checkIdentity(ctx); sessionErr != nil || err != nil {
		return sessionErr, err
	}
	known, err := l.newest(ctx)
	if err != nil {
		return nil, err
	}
	if sessionErr, err := l.checkObjectRollback(ctx, known); sessionErr != nil || err != nil {
		return sessionErr, err
	}
	current, err := l.registrar.getLease(ctx, renewalTimeout)
	if err != nil {
		return nil, err
	}
	if sessionErr := l.checkLeaseRollback(current); sessionErr != nil {
		return sessionErr, nil
	}
	content := leaseContent{
		clusterUID:           l.session.clusterUID,
		clusterID:            l.session.clusterID,
		epoch:                l.session.syncedEpoch.Load(),
		apiServerUnreachable: l.tenantFailures >= unreachableAfter,
	}
	renewed, err := l.registrar.renewLease(ctx, content, renewalTimeout)
	l.metrics.RecordWrite(syncer.Hub, "lease", err)
	if err != nil {
		return nil, err
	}

	l.lastRenewal = renewed
	l.verified = map[types.UID]string{}
	for _, object := range known {
		l.verified[object.GetUID()] = object.GetResourceVersion()
	}
	l.metrics.LeaseRenewed.Set(float64(l.lastRenewal.Unix()))
	return nil, nil
}

// checkIdentity returns sessionErr if either cluster was replaced, or the Tenant was bound to another. An
// unreachable tenant cluster is no error, so that the Lease can report it.
func (l *leaseRenewer) checkIdentity(ctx context.Context) (sessionErr, err error) {
	reading, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	uid, err := clusterUID(reading, l.registrar.tenant)
	if err != nil {
		l.tenantFailures++
		l.log.Warn("failed to read from this cluster's API server", "err", err)
		return l.checkBinding(ctx), nil
	}
	l.tenantFailures = 0
	if uid == l.session.clusterUID && time.Since(l.identityRead) < identityPeriod {
		return nil, nil
	}

	lookup := &identityLookup{clusterUID: cachedResponse[string]{value: uid, at: time.Now()}}
	s, err := l.registrar.resumeLookup(ctx, lookup, renewalTimeout)
	if err != nil {
		return nil, err
	}
	l.identityRead = time.Now()
	return l.session.validate(s), nil
}

// checkBinding is for an agent whose own cluster is unreachable. It returns errTenantRebound if another cluster has
// replaced that one, because the Lease then belongs to the new agent.
func (l *leaseRenewer) checkBinding(ctx context.Context) error {
	lookup := &identityLookup{clusterUID: cachedResponse[string]{value: l.session.clusterUID, at: time.Now()}}
	s, err := l.registrar.resumeLookup(ctx, lookup, renewalTimeout)
	if err != nil {
		l.log.Warn("failed to check that the Tenant is still bound to this cluster", "err", err)
		return nil
	}
	if errors.Is(l.session.validate(s), errTenantRebound) {
		return errTenantRebound
	}
	return nil
}

// checkLeaseRollback returns errHubRestored if the Lease in the hub is older than this agent's last
// renewal, which indicates a restore from backup.
func (l *leaseRenewer) checkLeaseRollback(current *coordinationv1.Lease) error {
	if !l.lastRenewal.IsZero() && (current == nil || current.Spec.RenewTime == nil || current.Spec.RenewTime.Before(&l.lastRenewal)) { //wallclock: this process wrote the time
		return errHubRestored
	}
	return nil
}

// checkObjectRollback detects a restore of the hub from a backup: it returns errHubRestored if an
// object in the agent's cache is missing or older in the hub.
func (l *leaseRenewer) checkObjectRollback(ctx context.Context, known []client.Object) (sessionErr, err error) {
	ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
	defer cancel()
	for _, k := range known {
		if l.verified[k.GetUID()] == k.GetResourceVersion() {
			continue
		}
		current, ok := k.DeepCopyObject().(client.Object)
		if !ok {
			continue
		}
		switch err := l.registrar.hub.Get(ctx, client.ObjectKeyFromObject(k), current); {
		case apierrors.IsNotFound(err):
			deleted, err := l.awaitDeletion(ctx, k)
			if err != nil {
				return nil, err
			}
			if !deleted {
				return errHubRestored, nil
			}
		case err != nil:
			return nil, fmt.Errorf("reading %s in the hub: %w", k.GetName(), err)
		case syncer.Older(current.GetResourceVersion(), k.GetResourceVersion()):
			return errHubRestored, nil
		}
	}
	return nil, nil
}

// awaitDeletion reports whether an object that the hub lacks leaves the cache too. It does after an ordinary
// deletion. A restored hub sends no event for an object that it never had.
func (l *leaseRenewer) awaitDeletion(ctx context.Context, missing client.Object) (deleted bool, _ error) {
	const pollInterval = 100 * time.Millisecond
	for range deletionLag / pollInterval {
		known, err := l.newest(ctx)
		if err != nil {
			return false, err
		}
		if !slices.ContainsFunc(known, func(o client.Object) bool { return o.GetUID() == missing.GetUID() }) {
			return true, nil
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return false, ctx.Err()
		}
	}
	return false, nil
}

// getLease returns the agent's Lease in the hub, or nil if it does not exist.
func (c *Registrar) getLease(ctx context.Context, timeout time.Duration) (*coordinationv1.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l := &coordinationv1.Lease{}
	switch err := c.hub.Get(ctx, client.ObjectKey{Namespace: c.namespace, Name: v1alpha1.AgentLease}, l); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading Lease %s in the hub: %w", v1alpha1.AgentLease, err)
	}
	return l, nil
}

// leaseEpoch returns the last hub epoch for which the agent resynced its objects, or 0. The epoch
// is a counter that increases when the hub is restored or replaced.
func leaseEpoch(l *coordinationv1.Lease) int64 {
	n, err := strconv.ParseInt(l.Annotations[v1alpha1.AnnotationEpoch], 10, 64)
	if err != nil {
		return 0 // Epoch 0 makes the agent rewrite all its objects in the hub.
	}
	return n
}

// leaseContent is what an agent's Lease tells the manager, besides that the agent is alive.
type leaseContent struct {
	clusterUID string
	clusterID  clusterid.ID
	// epoch is the last hub recovery after which the agent has rewritten its objects, or 0.
	epoch                int64
	apiServerUnreachable bool
}

// renewLease applies the agent's Lease and returns the new renew time.
func (c *Registrar) renewLease(ctx context.Context, content leaseContent, timeout time.Duration) (metav1.MicroTime, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	annotations := map[string]string{v1alpha1.AnnotationClusterUID: content.clusterUID, v1alpha1.AnnotationVersion: version.String()}
	if content.clusterID != "" {
		annotations[v1alpha1.AnnotationClusterID] = string(content.clusterID)
	}
	if content.epoch > 0 {
		annotations[v1alpha1.AnnotationEpoch] = strconv.FormatInt(content.epoch, 10)
	}
	if content.apiServerUnreachable {
		annotations[v1alpha1.AnnotationAPIServerUnreachable] = "true"
	}
	if kinds := c.watches.AnnotationValue(); kinds != "" {
		annotations[watchhealth.Annotation] = kinds
	}
	if setting := ptr.Deref(c.unknownSetting.Load(), ""); setting != "" {
		annotations[v1alpha1.AnnotationAgentLacks] = setting
	}
	now := metav1.NewMicroTime(time.Now().Truncate(time.Microsecond))
	a := apply.Lease(v1alpha1.AgentLease, c.namespace).WithAnnotations(annotations).WithSpec(apply.LeaseSpec().
		WithHolderIdentity(c.instance).
		WithLeaseDurationSeconds(int32(tenancy.AgentLeaseDuration / time.Second)).
		WithRenewTime(now))
	if err := c.hub.Apply(ctx, a, client.FieldOwner(v1alpha1.AgentFieldManager), client.ForceOwnership); err != nil {
		return metav1.MicroTime{}, fmt.Errorf("applying Lease %s: %w", v1alpha1.AgentLease, err)
	}
	return now, nil
}

// announceCluster writes the cluster's UID to the Lease, so that the manager binds an unbound Tenant to it.
func (c *Registrar) announceCluster(ctx context.Context, uid string) error {
	lease, err := c.getLease(ctx, requestTimeout)
	if err != nil {
		return err
	}
	id, err := c.resolveClusterID(ctx, uid, lease)
	if err != nil {
		return err
	}
	_, err = c.renewLease(ctx, leaseContent{clusterUID: uid, clusterID: id}, requestTimeout)
	return err
}

// resolveClusterID reads what clusterid.Resolve needs besides the Lease, which may be nil.
func (c *Registrar) resolveClusterID(ctx context.Context, uid string, lease *coordinationv1.Lease) (clusterid.ID, error) {
	if lease != nil && lease.Annotations[v1alpha1.AnnotationClusterUID] == uid {
		return clusterid.Of(lease), nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	groups, nodes := &v1alpha1.TargetGroupList{}, &v1.NodeList{}
	if err := c.hub.List(ctx, groups, client.InNamespace(c.namespace), client.MatchingLabels(nodetargets.Labels(""))); err != nil {
		return "", fmt.Errorf("listing TargetGroups in the hub: %w", err)
	}
	if len(groups.Items) > 0 {
		// An agent that serves only control plane endpoints cannot list Nodes, and has written none.
		if err := c.tenant.List(ctx, nodes); err != nil && !apierrors.IsForbidden(err) {
			return "", fmt.Errorf("listing Nodes: %w", err)
		}
	}
	return clusterid.Resolve(uid, nodes.Items, lease, groups.Items), nil
}

// reportUnreachableAPIServer renews the Lease for an agent whose controllers have stopped, because it could
// not keep its leadership without its API server. It does nothing unless this process was the last to renew the
// Lease, because another replica may be working.
func (c *Registrar) reportUnreachableAPIServer(ctx context.Context) error {
	lease, err := c.getLease(ctx, requestTimeout)
	if err != nil || lease == nil || ptr.Deref(lease.Spec.HolderIdentity, "") != c.instance {
		return err
	}

	content := leaseContent{
		clusterUID:           lease.Annotations[v1alpha1.AnnotationClusterUID],
		clusterID:            clusterid.Of(lease),
		epoch:                leaseEpoch(lease),
		apiServerUnreachable: true,
	}
	_, err = c.renewLease(ctx, content, requestTimeout)
	return err
}

// recordRejectedCluster annotates the agent's Lease to tell the hub administrator that a second
// cluster tried to use the same Tenant.
func recordRejectedCluster(ctx context.Context, hub client.Client, namespace, clusterUID string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a := apply.Lease(v1alpha1.AgentLease, namespace).WithAnnotations(map[string]string{
		v1alpha1.AnnotationRejectedCluster: clusterUID + " " + time.Now().UTC().Format(time.RFC3339),
	})
	if err := hub.Apply(ctx, a, client.FieldOwner(v1alpha1.AgentFieldManager+"-refused"), client.ForceOwnership); err != nil {
		return fmt.Errorf("applying Lease %s: %w", v1alpha1.AgentLease, err)
	}
	return nil
}

// onReconnect returns a config that calls notify when the API server responds after an outage,
// during which it may have been restored or replaced.
func onReconnect(cfg *rest.Config, notify func()) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	unreachable := &atomic.Bool{} // All clients share it, so that an outage is reported once.
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper {
		return &reconnectTransport{next: rt, notify: notify, unreachable: unreachable}
	})
	return cfg
}

// reconnectTransport detects the end of an API server outage: it calls notify for the first response with status 200
// after a request has failed without a response.
type reconnectTransport struct {
	next        http.RoundTripper
	notify      func()
	unreachable *atomic.Bool
}

// WrappedRoundTripper gives client-go access to the underlying transport.
func (r *reconnectTransport) WrappedRoundTripper() http.RoundTripper { return r.next }

// RoundTrip sends a request to the hub, and calls notify for the first success after an outage. The hub may
// have been restored or replaced meanwhile, so the agent then renews its Lease at once, which checks for that.
func (r *reconnectTransport) RoundTrip(q *http.Request) (*http.Response, error) {
	res, err := r.next.RoundTrip(q)
	switch {
	case err != nil && q.Context().Err() == nil:
		r.unreachable.Store(true)
	case err == nil && res.StatusCode == http.StatusOK && r.unreachable.CompareAndSwap(true, false):
		r.notify()
	}
	return res, err
}
