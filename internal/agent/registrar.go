package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/util/backoff"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// These constants limit the delay between attempts to register this cluster with the hub.
	initialRegisterBackoff = 50 * time.Millisecond
	maxRegisterBackoff     = 5 * time.Second
	// responseTTL is how long registration caches the Tenant and the cluster UIDs, so that a retry
	// repeats only the reads that failed.
	responseTTL = 10 * time.Second
)

// Registrar keeps two clusters from sharing a Tenant. Before the agent syncs anything, the
// Registrar checks that the Tenant is bound to this cluster's UID. A Registrar is safe for
// concurrent use.
type Registrar struct {
	tenant, hub                     client.Client
	namespace, tenantName, instance string
	log                             *slog.Logger
	watches                         *watchhealth.Monitor
	waitReason                      atomic.Pointer[string]
	// unknownSetting is the path of a field in the last Tenant read that this version lacks, or "".
	unknownSetting atomic.Pointer[string]
	// hubProber is shared by all of the agent's hub clients.
	hubProber *apiretry.Prober
}

// NewRegistrar returns the Registrar, which checks that the hub's Tenant is bound to this cluster before the
// agent syncs anything. Its clients have no cache, and NewRegistrar does not contact the API servers.
func NewRegistrar(o Options) (*Registrar, error) {
	mapper, err := newRESTMapper(nil, nil)
	if err != nil {
		return nil, err
	}
	live := client.Options{Scheme: o.Scheme, Mapper: mapper}

	tenant, err := client.New(apiretry.WithRetryAfter(o.Tenant), live)
	if err != nil {
		return nil, fmt.Errorf("creating tenant cluster client: %w", err)
	}
	prober := apiretry.NewProber(o.Hub)
	hub, err := client.New(prober.WithReconnect(apiretry.WithRetryAfter(o.Hub)), live)
	if err != nil {
		return nil, fmt.Errorf("creating hub client: %w", err)
	}

	return &Registrar{
		tenant:     tenant,
		hub:        hub,
		hubProber:  prober,
		namespace:  o.HubNamespace,
		tenantName: o.TenantName,
		instance:   o.Instance,
		log:        o.Logger,
		watches:    o.Watches,
	}, nil
}

// WaitReason returns the reason why registration is blocked, or "" if it is not.
func (c *Registrar) WaitReason() string {
	if why := c.waitReason.Load(); why != nil {
		return *why
	}
	return ""
}

// Register blocks until the Tenant is bound to this cluster. The manager binds a Tenant to the
// first cluster that connects. If it is bound to another cluster, Register waits for an
// administrator to rebind it. It fails only when ctx is done.
//
// Failed requests are retried with exponential backoff, which resets whenever a request succeeds.
func (c *Registrar) Register(ctx context.Context) (*Session, error) {
	wait, requested, lookup := initialRegisterBackoff, map[string]time.Time{}, &identityLookup{}
	nextReport := time.Now().Add(leaseRetry)
	for {
		b, progressed := c.tryRegister(ctx, lookup, requested)
		if b != nil {
			c.waitReason.Store(nil)
			return b, nil
		}
		if progressed {
			wait = initialRegisterBackoff
		}

		if lookup.tenantClusterFailed && time.Now().After(nextReport) {
			nextReport = time.Now().Add(leasePeriod)
			if err := c.reportUnreachableAPIServer(ctx); err != nil {
				c.log.Warn("failed to tell the hub that this cluster's API server is unreachable", "err", err)
			}
		}
		if !backoff.Sleep(ctx, wait) {
			return nil, fmt.Errorf("waiting for Tenant %s: %w", c.tenantName, ctx.Err())
		}
		wait = min(2*wait, maxRegisterBackoff)
	}
}

// tryRegister makes one attempt to register with the hub, and returns a nil Session if the caller
// must try again. progressed is true if at least one API request succeeded, in which case the
// caller should retry soon.
func (c *Registrar) tryRegister(ctx context.Context, l *identityLookup, requested map[string]time.Time) (b *Session, progressed bool) {
	before := l.responses
	s, err := c.resumeLookup(ctx, l, requestTimeout)
	switch {
	case ctx.Err() != nil:
	case apierrors.IsUnauthorized(err) && !l.tenantClusterFailed:
		c.setWaitReason(ctx, credential.Explain(err, credential.Token{}, "").Error())
	case err != nil:
		c.setWaitReason(ctx, fmt.Sprintf("cannot read Tenant %s or the UIDs of this cluster and the hub yet: %v", c.tenantName, err))
	case s.boundUID == s.clusterUID:
		if b, err = c.newSession(ctx, s); err == nil {
			return b, false
		}
		c.setWaitReason(ctx, fmt.Sprintf("waiting for the hub: %v", err))
	default:
		l.tenant.forget()
		return nil, c.requestBinding(ctx, s, requested)
	}
	return nil, l.responses > before
}

// requestBinding asks the manager to bind the Tenant to this cluster by writing the cluster's UID
// to the agent's Lease. It reports whether it wrote the Lease. requested holds the times of earlier
// writes, so that the Lease is written at most once per leasePeriod.
func (c *Registrar) requestBinding(ctx context.Context, s identity, requested map[string]time.Time) (sent bool) {
	if s.boundUID == "" {
		c.setWaitReason(ctx, fmt.Sprintf("waiting for the manager in the hub to bind Tenant %s to this cluster (UID %s)", c.tenantName, s.clusterUID))
	} else {
		c.reportMismatch(ctx, s)
	}
	if time.Since(requested[s.boundUID]) < leasePeriod {
		return false
	}
	var err error
	if s.boundUID == "" {
		err = c.announceCluster(ctx, s.clusterUID)
	} else {
		err = recordRejectedCluster(ctx, c.hub, c.namespace, s.clusterUID)
	}
	if err != nil {
		c.log.Warn("failed to request binding of the Tenant to this cluster", "tenant", c.tenantName, "err", err)
		return false
	}
	requested[s.boundUID] = time.Now()
	return true
}

// reportMismatch emits an event in the tenant cluster when the Tenant is bound to another cluster.
func (c *Registrar) reportMismatch(ctx context.Context, s identity) {
	why := fmt.Sprintf("The agent is not syncing because Tenant %s is bound to cluster %s, but this cluster's UID is %s. "+
		"This is expected if the other cluster has replaced this one. If this cluster replaces the other one, ask the hub "+
		"administrator to run kubectl fairlead replace %[1]s. Otherwise, use a separate Tenant for this cluster.", c.tenantName, s.boundUID, s.clusterUID)
	if !c.setWaitReason(ctx, why) {
		return
	}
	// The deterministic name prevents duplicate events across replicas and restarts.
	sum := sha256.Sum256([]byte(s.boundUID + "/" + s.clusterUID + "/" + c.tenantName))
	e := newEvent(c.instance, s.clusterUID, syncer.Event{Name: fmt.Sprintf("fairlead-agent.refused.%x", sum[:8]), Warning: true, Reason: v1alpha1.ReasonClusterUIDMismatch, Note: why})
	if err := c.tenant.Create(ctx, e); err != nil && !apierrors.IsAlreadyExists(err) {
		c.log.Warn("failed to create event", "reason", e.Reason, "err", err)
	}
}

// setWaitReason records why registration is blocked. If the reason has changed, setWaitReason logs
// the new reason and returns true.
func (c *Registrar) setWaitReason(ctx context.Context, why string) (isNew bool) {
	if old := c.waitReason.Swap(&why); old != nil && *old == why || ctx.Err() != nil {
		return false
	}
	c.log.Warn("agent is not syncing yet", "reason", why)
	return true
}

// identity identifies the tenant cluster and the hub at one point in time.
type identity struct {
	clusterUID string // UID of the tenant cluster
	hubUID     string // UID of the hub cluster, or empty if the agent lacks permission to read it
	boundUID   string // UID of the cluster that the Tenant is bound to, or empty
	epoch      int64  // increases when the hub is restored or replaced
}

// identityLookup caches the cluster UIDs and the Tenant, so that a retry repeats only failed reads.
type identityLookup struct {
	clusterUID, hubUID cachedResponse[string]
	tenant             cachedResponse[tenantcopy.Copy]
	responses          int // total number of successful responses
	// tenantClusterFailed is true if the last lookup could not read from the tenant cluster.
	tenantClusterFailed bool
}

type cachedResponse[T any] struct {
	value T
	at    time.Time
}

func (a *cachedResponse[T]) forget() { *a = cachedResponse[T]{} }

// get calls read unless the cached value is younger than responseTTL.
func (a *cachedResponse[T]) get(l *identityLookup, read func() (T, error)) error {
	if !a.at.IsZero() && time.Since(a.at) < responseTTL {
		return nil
	}
	value, err := read()
	if err != nil {
		return err
	}
	a.value, a.at = value, time.Now()
	l.responses++
	return nil
}

// resumeLookup reads the Tenant and the UIDs of the tenant cluster and the hub, skipping those that are cached in l.
// On error, it also returns the values read so far. Registration and Lease renewals use the result to check that the
// Tenant is bound to this cluster, and that neither cluster was replaced.
func (c *Registrar) resumeLookup(ctx context.Context, l *identityLookup, timeout time.Duration) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := identity{}
	err := l.clusterUID.get(l, func() (string, error) { return clusterUID(ctx, c.tenant) })
	l.tenantClusterFailed = err != nil
	if err != nil {
		return s, err
	}
	s.clusterUID = l.clusterUID.value
	if err := l.tenant.get(l, func() (tenantcopy.Copy, error) {
		return tenantcopy.Read(ctx, c.hub, c.namespace, c.tenantName)
	}); err != nil {
		return s, fmt.Errorf("reading the manager's copy of Tenant %s in the hub: %w", c.tenantName, err)
	}
	c.unknownSetting.Store(new(skew.UnknownOf(l.tenant.value.Tenant).Setting()))
	if err := l.hubUID.get(l, func() (string, error) {
		uid, err := clusterUID(ctx, c.hub)
		if apierrors.IsForbidden(err) {
			return "", nil
		}
		return uid, err
	}); err != nil {
		return s, fmt.Errorf("in the hub: %w", err)
	}
	s.hubUID = l.hubUID.value

	// A copy from another hub's backup has that hub's epoch. The Tenant counts as unbound until the manager replaces it.
	if published := l.tenant.value; s.hubUID == "" || published.HubUID == s.hubUID {
		s.boundUID, s.epoch = published.Tenant.BoundClusterUID(), published.Tenant.Status.HubEpoch
	}
	return s, nil
}

func clusterUID(ctx context.Context, of client.Reader) (string, error) {
	ns := &v1.Namespace{}
	if err := of.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, ns); err != nil {
		return "", fmt.Errorf("reading the cluster's UID: %w", err)
	}
	return string(ns.UID), nil
}

// newSession returns a Session for s. It reads from the agent's Lease which hub restore the agent
// handled last, so that a restarted agent does not repeat the full resync for that restore.
func (c *Registrar) newSession(ctx context.Context, s identity) (*Session, error) {
	l, err := c.getLease(ctx, requestTimeout)
	if err != nil {
		return nil, err
	}
	id, err := c.resolveClusterID(ctx, s.clusterUID, l)
	if err != nil {
		return nil, err
	}

	b := &Session{identity: s, clusterID: id}
	if l != nil && l.Annotations[v1alpha1.AnnotationClusterUID] == s.clusterUID {
		b.syncedEpoch.Store(leaseEpoch(l))
	}
	return b, nil
}

// Session records which tenant cluster and hub the agent is connected to. If either is replaced, or
// the hub is restored from a backup, the agent must start a new Session with fresh caches.
type Session struct {
	identity
	clusterID clusterid.ID
	// syncedEpoch is the latest value of the hub's recovery counter (Tenant status.hubEpoch) for
	// which the agent has finished syncing all its objects to the hub again.
	syncedEpoch atomic.Int64
}

// These errors make the agent drop its caches and register with the hub again.
var (
	errTenantRebound   = errors.New("the Tenant is bound to another cluster")
	errClusterReplaced = errors.New("the tenant cluster was replaced: its UID changed")
	errHubReplaced     = errors.New("the hub was replaced: its UID changed")
	errNewEpoch        = errors.New("the manager reported that the hub was restored or replaced")
	errHubRestored     = errors.New("the hub appears to have been restored from a backup")
)

// validate returns an error if, since the Session began, the tenant cluster was replaced, the hub
// was replaced or restored, or the Tenant was bound to another cluster.
func (b *Session) validate(now identity) error {
	switch {
	case now.clusterUID != b.clusterUID:
		return errClusterReplaced
	case now.boundUID != "" && now.boundUID != b.clusterUID:
		return errTenantRebound
	case now.hubUID != "" && b.hubUID != "" && now.hubUID != b.hubUID:
		return errHubReplaced
	case now.epoch > b.epoch:
		return errNewEpoch
	}
	return nil
}
