package gateway

// This file updates a model in place. Each function that returns a bool reports whether the result equals
// a new model. If it may not, or if a read fails, the reconcile discards the model and builds a new one.

import (
	"context"
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"k8s.io/apimachinery/pkg/util/sets"
)

// updateModel applies the watch events since the last reconcile to the existing model, which avoids translating all routes
// again. It marks the objects that the reconcile must process as affected. It returns false if the caller must build a new
// model instead.
func (s *source) updateModel(ctx context.Context, changed changeSet) bool {
	m := s.model
	if m == nil || changed.rebuild {
		return false
	}
	m.Input = s.newInput(ctx)
	m.Affected = sets.New(allGateways)

	for id := range changed.hub {
		o, err := readObject(ctx, s.Hub, id.kind, s.HubKey(id.name))
		if err != nil {
			return false
		}
		previous := m.hubState.LoadBalancers[id.name]
		m.hubState.replace(id, o)
		if !sameForGateway(previous, m.hubState.LoadBalancers[id.name]) {
			return false
		}
		m.Affected.Insert(id.owner)
	}
	for _, g := range m.Gateways {
		if !m.UpdateGateway(g) {
			return false
		}
	}

	for ref := range changed.tenant.Union(sets.New(s.requeues.due()...)) {
		m.Affected.Insert(ref)
		if !s.updateObject(ctx, ref) {
			return false
		}
	}
	s.dropUnusedServices()
	return m.Input.Err == nil
}

// updateObject reads a changed object of the tenant cluster, and updates the model with it. It returns false if the
// read fails or the change can affect any route, so that the model must be rebuilt.
func (s *source) updateObject(ctx context.Context, ref graph.ObjectRef) bool {
	m := s.model
	switch ref.Kind {
	case allGateways.Kind:
		return true
	case graph.KindService:
		m.UpdateService(ref.Key)
		return true
	case graph.KindSecret:
		return m.UpdateSecret(ref.Key)
	}

	kind := m.kinds[ref.Kind]
	if kind == nil {
		return false // a ConfigMap, a Namespace, or a kind that has just been installed
	}
	o, err := readObject(ctx, s.Tenant, kind, ref.Key)
	if err != nil {
		return false
	}
	m.unsettledRoutes.Delete(ref)
	return m.UpdateObject(ref, o)
}

// sameForGateway reports whether two versions of a LoadBalancer differ at most in their status and in the
// contents of their ports. Both may be nil. The agent can then keep its translation of all Gateway API objects
// (the model), instead of building it again.
func sameForGateway(a, b *clusterv1.LoadBalancer) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil {
		return false
	}
	return graph.SameMetadata(a, b) &&
		len(a.Spec.Ports) == len(b.Spec.Ports) &&
		reflect.DeepEqual(lbclass.CurrentOf(a), lbclass.CurrentOf(b)) &&
		reflect.DeepEqual(withoutPorts(a).Spec, withoutPorts(b).Spec)
}

func (s *source) dropUnusedServices() {
	for key, used := range s.model.AffectedServices() {
		if len(used.Routes) == 0 {
			delete(s.model.Services, key)
			s.references.Delete(serviceRef(key))
		}
	}
}
