package gateway

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// source implements syncer.Source.
type source struct {
	*syncer.Env
	writer   *syncer.Writer
	resolver *routing.Resolver
	trigger  syncer.Trigger
	inbox    inbox
	retries  syncer.Retries[objectID]
	// installed is nil while the kinds with a CRD are not all known and cached.
	installed atomic.Pointer[installation]
	// watchesReferences is true once ConfigMaps and Namespaces are watched. Only discover uses it.
	watchesReferences bool
	// foreignPolicies is refreshed while hasGateways is true.
	foreignPolicies atomic.Pointer[[]*foreignpolicy.Policy]
	hasGateways     atomic.Bool
	// references maps each reference that a model has read to the number of the last such model.
	references sync.Map
	// deleted holds the objects whose deletion the agent has seen.
	deleted      syncer.Deletions[graph.ObjectRef]
	statusWrites syncer.Expectations[types.UID, struct{}]

	// reconcileMu allows one reconcile at a time, and protects the remaining fields.
	reconcileMu sync.Mutex
	// model is nil if the next reconcile must build a new one.
	model         *model
	modelNumber   int
	requeues      requeueSet
	postponements postponements
	transitions   transitions
	// waiting holds the Routes whose transitions wait for those of others.
	waiting sets.Set[objectID]
	ports   resolvedPorts
	// unusedSince holds the time since which each certificate, TargetGroup or companion is unused, by owner.
	unusedSince map[graph.ObjectRef]map[types.UID]time.Time
	// statusWrittenAt holds the time of each Gateway's last status write.
	statusWrittenAt map[types.UID]time.Time
}

// NewSource returns the source for Gateway API. It needs the EndpointSlice index of the source for
// Services.
func NewSource(env *syncer.Env) syncer.Source {
	writer := syncer.NewWriter(env)
	return &source{
		Env:           env,
		writer:        writer,
		resolver:      routing.NewResolver(env, writer),
		requeues:      requeueSet{pending: map[graph.ObjectRef]pendingWork{}},
		postponements: postponements{},
		transitions:   transitions{},
		ports:         resolvedPorts{},
		waiting:       sets.New[objectID](),
		unusedSince:   map[graph.ObjectRef]map[types.UID]time.Time{},
	}
}

func (s *source) Controllers() []syncer.Controller {
	return []syncer.Controller{{Name: "gateways", Reconciler: s, Workers: 1, Watches: s.watches()}}
}

// Reconcile syncs the Gateway API objects that have changed: it writes their hub objects, deletes unused ones,
// and updates their status. The controller has one key for all objects.
func (s *source) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	s.reconcileMu.Lock()
	defer s.reconcileMu.Unlock()
	rec, err := s.newReconciliation(ctx, s.Hub)
	if rec == nil {
		return reconcile.Result{}, err
	}

	rec.apply(ctx, (*reconciliation).writeUnlessWaiting)
	rec.collect(ctx)
	rec.writeStatus(ctx)
	return reconcile.Result{RequeueAfter: s.requeues.nextDelay()}, s.requeues.err()
}

// Resync writes the hub objects for all Gateways and routes again after the hub was restored or replaced, and
// reports whether nothing was left to write. Proxies wait for it before they accept any of the tenant's
// changes, so it must not depend on status writes or on objects that the hub always rejects.
func (s *source) Resync(ctx context.Context, _ *syncer.Snapshot) (bool, error) {
	s.reconcileMu.Lock()
	defer s.reconcileMu.Unlock()

	if s.installed.Load() == nil {
		return s.hasNoGateways(ctx)
	}

	// The events of the cache cannot update a model that was read from the API server.
	s.model = nil
	defer s.enqueueRebuild()
	rec, err := s.newReconciliation(ctx, s.HubLive)
	if rec == nil {
		return false, err
	}

	rec.apply(ctx, func(rec *reconciliation, ctx context.Context, change syncer.Change) {
		rec.outcome.fail(syncer.IgnorePermanent(rec.write(ctx, change)))
	})
	return !s.requeues.isIncomplete(), s.requeues.err()
}

// hasNoGateways lets a resync after a hub restore finish while the agent cannot watch the Gateway API kinds
// yet. It asks the API server, and returns true if every Gateway belongs to another controller. Otherwise, the
// resync must wait, because proxies would replace Fairlead's routes with the restored ones, or with none.
func (s *source) hasNoGateways(ctx context.Context) (bool, error) {
	var classes gwv1.GatewayClassList
	if err := s.TenantLive.List(ctx, &classes); client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("listing GatewayClasses: %w", err)
	}
	var gateways gwv1.GatewayList
	if err := s.TenantLive.List(ctx, &gateways); client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("listing Gateways: %w", err)
	}

	isForeign := map[gwv1.ObjectName]bool{}
	for i := range classes.Items {
		class := &classes.Items[i]
		isForeign[gwv1.ObjectName(class.Name)] = class.Spec.ControllerName != v1alpha1.GatewayController
	}
	for i := range gateways.Items {
		if !isForeign[gateways.Items[i].Spec.GatewayClassName] {
			return false, nil
		}
	}
	return true, nil
}
