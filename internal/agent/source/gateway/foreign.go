package gateway

// This file lists the policies of other implementations. They affect only the status.

import (
	"context"
	"reflect"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// foreignInterval is the time between two lists of the foreign policies.
const foreignInterval = time.Minute

// pollForeignPolicies lists the foreign policies while the agent has Gateways. It uses no informers, which
// would wait for kinds that are missing or forbidden. After an error, a kind keeps its previous policies.
func (s *source) pollForeignPolicies(ctx context.Context) {
	byKind := map[string][]*foreignpolicy.Policy{}
	failing := sets.New[string]()
	for {
		interval := discoveryInterval
		if s.hasGateways.Load() {
			interval = foreignInterval
			s.refreshForeignPolicies(ctx, byKind, failing)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// refreshForeignPolicies lists the policies of other Gateway API implementations, and requests a new model if they
// have changed. Fairlead does not enforce these policies, but warns on their targets. byKind keeps each kind's last
// successful list, and failing holds the kinds whose error has already been logged.
func (s *source) refreshForeignPolicies(ctx context.Context, byKind map[string][]*foreignpolicy.Policy, failing sets.Set[string]) {
	var all []*foreignpolicy.Policy
	for _, kind := range foreignpolicy.Kinds() {
		name := kind.GroupKind().String()
		policies, err := s.listForeignPolicies(ctx, kind)
		if err == nil {
			byKind[name] = policies
			failing.Delete(name)
		} else if !failing.Has(name) && ctx.Err() == nil {
			s.Log.Warn("failed to list the policies of another implementation; their targets get no warning", "kind", name, "err", err)
			failing.Insert(name)
		}
		all = append(all, byKind[name]...)
	}

	previous := ptr.Deref(s.foreignPolicies.Swap(&all), nil)
	if !reflect.DeepEqual(previous, all) {
		s.enqueueRebuild()
	}
}

// listForeignPolicies lists one kind of policy of another Gateway API implementation, such as Envoy Gateway's
// SecurityPolicy. Fairlead does not enforce these, and reads them only to warn on their targets. A kind whose
// CRD is missing has no policies.
func (s *source) listForeignPolicies(ctx context.Context, kind foreignpolicy.Kind) (policies []*foreignpolicy.Policy, err error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := s.TenantLive.List(ctx, list); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	for i := range list.Items {
		if p := foreignpolicy.Parse(&list.Items[i]); len(p.Targets) > 0 {
			policies = append(policies, p)
		}
	}
	return policies, nil
}
