package machine

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// managerPollInterval is how often the agent checks for a conflicting Fairlead manager, and
// requeues the LoadBalancers that are paused because of one.
const managerPollInterval = 5 * time.Second

// managerDetector detects a Fairlead manager in the management cluster. A manager would reconcile
// the same Machines and Clusters as the agent, so the agent pauses its --management controllers
// while one is active.
//
// Lease expiry is measured on the local clock, except that the first read trusts the Lease's
// renewTime. A managerDetector is safe for concurrent use.
type managerDetector struct {
	tenant client.Reader // uncached
	// changed is called after the first poll and whenever the active manager changes.
	changed func(context.Context)
	log     *slog.Logger
	now     func() time.Time

	mu        sync.Mutex
	liveness  *proxystate.Liveness
	leader    string // empty if no manager is active
	polled    bool
	forbidden bool // a Forbidden error was already logged
}

func newManagerDetector(tenant client.Reader, log *slog.Logger) *managerDetector {
	return &managerDetector{tenant: tenant, changed: func(context.Context) {}, log: log, now: time.Now, liveness: proxystate.NewLiveness()}
}

// Start polls the manager's Lease until ctx is done.
func (b *managerDetector) Start(ctx context.Context) error {
	for {
		if b.poll(ctx) {
			b.changed(ctx)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(managerPollInterval):
		}
	}
}

// poll reads the manager's Lease to find out whether a Fairlead manager runs in this management cluster. Both
// would reconcile the same Machines, so the agent pauses while one is active. poll reports whether the active
// manager changed or this is the first result. After a transient error, it keeps the previous result.
func (b *managerDetector) poll(ctx context.Context) (changed bool) {
	readCtx, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	l := &coordinationv1.Lease{}
	err := b.tenant.Get(readCtx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ManagerLease}, l)
	b.mu.Lock()
	defer b.mu.Unlock()
	was, wasPolled := b.leader, b.polled
	switch {
	case apierrors.IsNotFound(err):
		b.liveness.Forget(v1alpha1.ManagerLease)
		b.leader, b.forbidden = "", false
	case apierrors.IsForbidden(err):
		if !b.forbidden {
			b.log.Error("cannot check for a conflicting Fairlead manager because reading its Lease is forbidden; "+contract.Agent().RBACFix, "err", err)
		}
		b.leader, b.forbidden = "", true
	case err != nil:
		b.log.Debug("failed to check for a conflicting Fairlead manager", "err", err)
		return false
	default:
		b.leader, b.forbidden = b.activeLeader(l), false
	}
	b.polled = true
	switch {
	case b.leader != "" && was == "":
		b.log.Error("pausing reconciliation of Machines and Clusters because a Fairlead manager is active in this management cluster", "manager", b.leader)
	case b.leader == "" && was != "":
		b.log.Info("resuming reconciliation because the conflicting Fairlead manager has stopped", "manager", was)
	}
	return b.leader != was || !wasPolled
}

// activeLeader returns the Fairlead manager that holds the Lease l in the management cluster, for which the
// agent must pause, or "" if the Lease is released or expired. Only the first read trusts the Lease's
// renewTime. Later renewals are timed on the local clock.
func (b *managerDetector) activeLeader(l *coordinationv1.Lease) string {
	if l.Spec.RenewTime == nil || l.Spec.HolderIdentity == nil || *l.Spec.HolderIdentity == "" {
		b.liveness.Forget(v1alpha1.ManagerLease)
		return ""
	}
	now, renewal := b.now(), l.Spec.RenewTime.Time
	renewTime := renewal.UTC().Format(time.RFC3339Nano)
	first := now
	if renewal.Before(now) {
		first = renewal
	}
	b.liveness.ObserveInitial(v1alpha1.ManagerLease, renewTime, first)
	b.liveness.Observe(v1alpha1.ManagerLease, renewTime, now)
	if !b.liveness.Live(v1alpha1.ManagerLease, now) {
		return ""
	}
	return *l.Spec.HolderIdentity
}

// pauseReason returns why writes to the management cluster are paused, or "" if they are not. known
// is false until the first successful poll.
func (b *managerDetector) pauseReason() (reason string, known bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.polled:
		return "the agent has not yet checked for a conflicting Fairlead manager in this management cluster", false
	case b.leader != "":
		return fmt.Sprintf("the agent is paused because Fairlead manager %s is active in this management cluster and reconciles the same Machines and Clusters; remove the manager, or use this cluster as the hub and run the agent without --management", b.leader), true
	}
	return "", true
}

func (b *managerDetector) pausedGauge() float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.leader != "" {
		return 1
	}
	return 0
}

// reportPaused explains in a LoadBalancer's conditions that the agent has stopped syncing it
// because a Fairlead manager runs in the same cluster.
func (r *adapter) reportPaused(ctx context.Context, of types.NamespacedName, reason string, known bool) (reconcile.Result, error) {
	if !known {
		return reconcile.Result{RequeueAfter: managerPollInterval / 5}, nil
	}
	again := reconcile.Result{RequeueAfter: managerPollInterval}
	l := &clusterv1.LoadBalancer{}
	if err := r.Tenant.Get(ctx, of, l); apierrors.IsNotFound(err) {
		return again, nil
	} else if err != nil {
		return reconcile.Result{}, fmt.Errorf("reading LoadBalancer: %w", err)
	}
	if l.DeletionTimestamp != nil || !ShouldMirror(l) {
		return again, nil
	}
	next := l.DeepCopy()
	next.Status.Conditions = PausedConditions(l, reason)
	return again, r.updateStatus(ctx, l, next)
}

// PauseReason implements Hub.
func (r *adapter) PauseReason() string {
	reason, _ := r.managers.pauseReason()
	return reason
}
