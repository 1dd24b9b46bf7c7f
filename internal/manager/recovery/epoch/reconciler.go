package epoch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// ResyncTimeout is how long the manager waits for an agent to resynchronize its objects after the
	// hub is restored from a backup.
	ResyncTimeout = 24 * time.Hour
	// checkInterval is the maximum time between checks of whether an agent has exceeded
	// ResyncTimeout. Periodic checks ensure that the timeout is noticed even if the system clock
	// jumps.
	checkInterval = time.Hour
	// annotationExtendedEpoch records that a Tenant's agent got extra time to resynchronize after the
	// hub was restored from a backup. The value is the restore's sequence number (epoch), so that the
	// deadline is extended only once per restore.
	annotationExtendedEpoch = "fairlead.dev/retention-extended-epoch"
)

// Options configures a Reconciler.
type Options struct {
	Logger  *slog.Logger
	Client  client.Client
	Tracker *proxytracker.Tracker
	Events  kube.Recorder[*v1alpha1.Tenant]
	Now     func() time.Time
}

// Reconciler asks each Tenant's agent to sync its objects to the hub again after the hub is
// restored from a backup, and records in the Tenant's status when the agent has finished.
type Reconciler struct {
	Options
	Queue *kube.Queue
	// highestEpoch caches the highest status.hubEpoch of all Tenants, so that a Lease renewal does not have
	// to list them.
	highestEpoch kube.Memo[int64]

	mu     sync.Mutex
	agents map[types.UID]heartbeat // Keyed by Tenant UID.
	waits  waitTracker
}

// heartbeat records when this manager first saw an agent Lease's current renewTime. renewed is true
// if the manager has seen renewTime change.
type heartbeat struct {
	renewal string
	seen    time.Time
	renewed bool
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{Options: o, Queue: &kube.Queue{}, agents: map[types.UID]heartbeat{}, waits: newWaitTracker()}
	o.Tracker.Subscribe(func(proxytracker.Change) { r.proxiesChanged(context.Background()) })
	return r
}

// proxiesChanged enqueues the Tenants with an outdated status.hubEpoch, if a proxy that is in service
// reports that the hub was restored or replaced.
func (r *Reconciler) proxiesChanged(ctx context.Context) {
	changed := false
	for _, p := range r.Tracker.All() {
		changed = changed || p.HubChanged != "" && !p.OutOfService
	}
	if !changed {
		return
	}
	for _, name := range r.OutdatedTenants(ctx) {
		r.Queue.Add("", name)
	}
}

// OutdatedTenants returns the names of the Tenants whose status does not reflect the latest hub
// restore.
func (r *Reconciler) OutdatedTenants(ctx context.Context) []string {
	r.highestEpoch.Forget()
	tenants, listErr := r.listTenants(ctx)
	_, current, epochErr := r.currentEpoch(ctx, 0)
	if err := errors.Join(listErr, epochErr); err != nil {
		r.Logger.Error("failed to list Tenants", "err", err)
		return nil
	}

	var out []string
	for i := range tenants {
		if tenants[i].Status.HubEpoch < current {
			out = append(out, tenants[i].Name)
		}
	}
	return out
}

func (r *Reconciler) listTenants(ctx context.Context) ([]v1alpha1.Tenant, error) {
	list := &v1alpha1.TenantList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing tenants: %w", err)
	}
	return list.Items, nil
}

// currentEpoch returns the proxies of the proxy pools that are in use, and the hub's epoch. known is the
// epoch of a Tenant that the caller has read, which can be newer than r.highestEpoch.
func (r *Reconciler) currentEpoch(ctx context.Context, known int64) ([]*proxystate.Proxy, int64, error) {
	highest, err := r.highestEpoch.Get(func() (highest int64, err error) {
		tenants, err := r.listTenants(ctx)
		for i := range tenants {
			highest = max(highest, tenants[i].Status.HubEpoch)
		}
		return highest, err
	})
	if err != nil {
		return nil, 0, err
	}

	inUse, err := kube.ProxyPoolsInUse(ctx, r.Client, nil)
	if err != nil {
		return nil, 0, err
	}
	proxies := slices.DeleteFunc(r.Tracker.All(), func(p *proxystate.Proxy) bool { return !inUse(p.Pool) })
	r.waits.observeProxies(proxies)
	return proxies, proxystate.CurrentEpoch([]int64{highest, known}, proxies), nil
}

// Reconcile updates two counters in a Tenant's status. hubEpoch increases when the hub is restored
// from a backup. agentEpoch is set to the same value once the agent has synced its objects to the
// hub again.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	t := &v1alpha1.Tenant{}
	if err := r.Client.Get(ctx, req.NamespacedName, t); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	proxies, current, err := r.currentEpoch(ctx, t.Status.HubEpoch)
	if err != nil {
		return reconcile.Result{}, err
	}
	agent, err := r.observeAgent(ctx, t)
	if err != nil {
		return reconcile.Result{}, err
	}
	next := t.DeepCopy()
	next.Status.HubEpoch = current
	next.Status.AgentEpoch = proxystate.AgentEpoch(t.Status.AgentEpoch, current, agent.epoch)
	requeueAfter := time.Duration(0)
	if waits := next.Status.AgentEpoch < current; waits && t.DeletionTimestamp == nil {
		if requeueAfter, err = r.waitForAgent(ctx, t, agent, next, proxies); err != nil {
			return reconcile.Result{}, err
		}
	} else {
		r.waits.forget(t.UID)
		if t.Annotations[v1alpha1.AnnotationRetainUntil] != "" {
			if err := r.setDeadline(ctx, t, "", ""); err != nil {
				return reconcile.Result{}, err
			}
		}
	}
	// Patch only these two fields. The tenant controller owns the rest of the status.
	old := next.DeepCopy()
	old.Status.HubEpoch, old.Status.AgentEpoch = t.Status.HubEpoch, t.Status.AgentEpoch
	wrote, err := kube.PatchStatus(ctx, r.Client, old, next)
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("updating status.hubEpoch and status.agentEpoch of Tenant %s: %w", t.Name, err)
	}
	if wrote {
		r.Logger.Info("updated the Tenant status fields that track whether its agent has resynchronized after a hub restore", "tenant", t.Name, "hub", current, "agent", next.Status.AgentEpoch)
	}
	return reconcile.Result{RequeueAfter: requeueAfter}, nil
}

// waitForAgent sets and enforces the deadline by which the agent must resynchronize after the hub
// was restored from a backup. next is the copy of t whose status the caller writes. Once the
// deadline has passed, waitForAgent gives up and marks the agent as resynchronized in next.
func (r *Reconciler) waitForAgent(ctx context.Context, t *v1alpha1.Tenant, a agent, next *v1alpha1.Tenant, proxies []*proxystate.Proxy) (requeueAfter time.Duration, err error) {
	until, parseErr := time.Parse(time.RFC3339, t.Annotations[v1alpha1.AnnotationRetainUntil])
	newDeadline, epoch := r.Now().Add(ResyncTimeout).UTC().Format(time.RFC3339), strconv.FormatInt(next.Status.HubEpoch, 10)
	raised := next.Status.HubEpoch > t.Status.HubEpoch
	keepDeadline := r.waits.observeTenant(t, a, raised, proxies)
	switch left := until.Sub(r.Now()); {
	// The agent's deadline is missing, or was set for an earlier hub restore.
	case parseErr != nil, raised && left < ResyncTimeout-time.Minute && !keepDeadline:
		return checkInterval, r.setDeadline(ctx, t, newDeadline, "")
	case left > 0:
		return min(checkInterval, max(left, time.Second)), nil
	case a.liveness == agentUnverified:
		return a.timeout - a.since, nil // Wait until the Lease is renewed or expires.
	case a.liveness == agentLive && a.hasEpoch && t.Annotations[annotationExtendedEpoch] != epoch:
		// The agent is running, so extend its deadline. This happens at most once per hub restore.
		return checkInterval, r.setDeadline(ctx, t, newDeadline, epoch)
	}
	next.Status.AgentEpoch = next.Status.HubEpoch
	r.Logger.Warn("timed out waiting for agent to resynchronize after hub restore", "tenant", t.Name, "epoch", next.Status.HubEpoch)
	if r.Events != nil {
		r.Events.Event(t, "Warning", v1alpha1.ReasonAgentLeaseExpired,
			"Timed out waiting for the agent to resynchronize after the hub was restored or replaced. Proxies now serve the LoadBalancers stored in the hub, which may be outdated. Check the agent's logs.")
	}
	return 0, nil
}

// setDeadline records in Tenant annotations how long the agent has to resynchronize after the hub
// was restored from a backup. until is the deadline. extendedEpoch identifies the restore whose
// deadline has already been extended. An empty value removes the corresponding annotation.
func (r *Reconciler) setDeadline(ctx context.Context, t *v1alpha1.Tenant, until, extendedEpoch string) error {
	next := t.DeepCopy()
	if next.Annotations == nil {
		next.Annotations = map[string]string{}
	}
	for name, value := range map[string]string{v1alpha1.AnnotationRetainUntil: until, annotationExtendedEpoch: extendedEpoch} {
		if value == "" {
			delete(next.Annotations, name)
		} else {
			next.Annotations[name] = value
		}
	}
	if err := r.Client.Patch(ctx, next, client.MergeFrom(t), client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("annotating Tenant %s: %w", t.Name, err)
	}
	return nil
}

// liveness is the state of an agent's Lease as this manager has observed it.
type liveness int

const (
	agentUnverified liveness = iota // This manager has not yet seen the Lease renewed or expired.
	agentLive                       // The Lease was renewed recently.
	agentExpired                    // The Lease expired, is missing or belongs to another cluster.
)

// agent is the state of a Tenant's agent, derived from its Lease.
type agent struct {
	epoch int64
	// hasEpoch is true if the agent's Lease contains an epoch: the sequence number of the latest hub
	// restore after which the agent resynchronized.
	hasEpoch bool
	liveness liveness
	// since is the time elapsed since this manager first saw the latest renewal of the agent's Lease.
	since time.Duration
	// timeout is the value of since at which the agent counts as down.
	timeout time.Duration
	// renewal is the Lease's formatted renew time, or empty if it has none.
	renewal string
}

// observeAgent derives the state of a Tenant's agent from its Lease. It measures the Lease's age from when
// this manager first saw the current renewTime, so the result does not depend on the agent's clock.
func (r *Reconciler) observeAgent(ctx context.Context, t *v1alpha1.Tenant) (agent, error) {
	l := &coordinationv1.Lease{}
	switch err := r.Client.Get(ctx, types.NamespacedName{Namespace: t.NamespaceName(), Name: v1alpha1.AgentLease}, l); {
	case apierrors.IsNotFound(err):
		return agent{liveness: agentExpired}, nil
	case err != nil:
		return agent{}, fmt.Errorf("reading the agent Lease of Tenant %s: %w", t.Name, err)
	}
	if uid := l.Annotations[v1alpha1.AnnotationClusterUID]; t.Status.ClusterUID != "" && uid != t.Status.ClusterUID {
		return agent{liveness: agentExpired}, nil // The Lease belongs to another cluster.
	}
	a := agent{timeout: tenancy.AgentTimeout(l)}
	if s := l.Annotations[v1alpha1.AnnotationEpoch]; s != "" {
		epoch, err := strconv.ParseInt(s, 10, 64)
		if err == nil {
			a.epoch, a.hasEpoch = epoch, true
		} else {
			// The tenant controls the annotation and how often this runs. Log at debug level, and omit err,
			// which quotes the annotation.
			r.Logger.Debug("cannot tell whether the agent has resynchronized after a hub restore: its Lease has an invalid epoch annotation", "tenant", t.Name)
		}
	}
	renewal := ""
	if l.Spec.RenewTime != nil {
		renewal = l.Spec.RenewTime.UTC().Format(time.RFC3339Nano)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.agents[t.UID]
	if !ok || s.renewal != renewal {
		s = heartbeat{renewal, r.Now(), ok}
		r.agents[t.UID] = s
	}
	a.since, a.renewal = r.Now().Sub(s.seen), renewal
	switch {
	case a.since >= a.timeout:
		a.liveness = agentExpired
	case s.renewed:
		a.liveness = agentLive
	}
	return a, nil
}

// Forget drops the state of a deleted Tenant.
func (r *Reconciler) Forget(t *v1alpha1.Tenant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.agents, t.UID)
	r.waits.forget(t.UID)
}
