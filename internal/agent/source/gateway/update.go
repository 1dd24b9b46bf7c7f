package gateway

// This file updates a model in place. Each function that returns a bool reports whether the result equals
// a new model. If it may not, or if a read fails, the pass discards the model and builds a new one.

import (
	"context"
	"maps"
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// updateModel applies the watch events since the last pass to the existing model, which avoids translating all routes
// again. It marks the objects that the pass must process as affected. It returns false if the caller must build a new
// model instead.
func (s *source) updateModel(ctx context.Context, changed changeSet) bool {
	m := s.model
	if m == nil || changed.rebuild {
		return false
	}
	m.in = s.newInput(ctx)
	m.affected = sets.New(allGateways)

	for id := range changed.hub {
		o, err := readObject(ctx, s.Hub, id.kind, s.HubKey(id.name))
		if err != nil {
			return false
		}
		previous := m.hub.loadBalancers[id.name]
		m.hub.replace(id, o)
		if !sameForGateway(previous, m.hub.loadBalancers[id.name]) {
			return false
		}
		m.affected.Insert(id.subject)
	}
	for _, g := range m.gateways {
		if !m.updateGateway(g) {
			return false
		}
	}

	for ref := range changed.tenant.Union(sets.New(s.agenda.due()...)) {
		m.affected.Insert(ref)
		if !s.updateObject(ctx, ref) {
			return false
		}
	}
	s.dropUnusedServices()
	return m.in.err == nil
}

// updateObject reads a changed object of the tenant cluster, and updates the model with it. It returns false if the
// read fails or the change can affect any route, so that the model must be rebuilt.
func (s *source) updateObject(ctx context.Context, ref reference) bool {
	m := s.model
	switch ref.kind {
	case allGateways.kind:
		return true
	case kindService:
		m.updateService(ref.key)
		return true
	case kindSecret:
		return m.updateSecret(ref.key)
	}

	kind := m.kinds[ref.kind]
	if kind == nil {
		return false // a ConfigMap, a Namespace, or a kind that has just been installed
	}
	o, err := readObject(ctx, s.Tenant, kind, ref.key)
	if err != nil {
		return false
	}
	if isRouteKind(ref.kind) {
		m.replaceRoute(ref, o)
		return true
	}
	return updateConfiguration(m.configuration[ref], o)
}

// updateConfiguration handles a change to an object other than a route, such as a Gateway or policy. If its spec,
// UID, annotations and deletion timestamp are the same, as after the agent's own status write, it copies next into
// known. Otherwise it returns false, and the model must be rebuilt. Both arguments may be nil.
func updateConfiguration(known, next client.Object) bool {
	if known == nil || next == nil {
		return known == next
	}
	knownValue := reflect.ValueOf(known).Elem()
	nextValue := reflect.ValueOf(next).Elem()
	sameSpec := reflect.DeepEqual(knownValue.FieldByName("Spec").Interface(), nextValue.FieldByName("Spec").Interface())
	if !sameSpec || !sameMetadata(known, next) {
		return false
	}

	knownValue.Set(nextValue) // The model owns this copy, and points into it.
	return true
}

func sameMetadata(a, b client.Object) bool {
	return a.GetUID() == b.GetUID() &&
		a.GetDeletionTimestamp().Equal(b.GetDeletionTimestamp()) &&
		maps.Equal(a.GetAnnotations(), b.GetAnnotations())
}

// updateGateway gives g the current version of its LoadBalancer.
func (m *model) updateGateway(g *gateway) bool {
	g.current = findOwn(m.hub.loadBalancers, g.hubID())

	// Not every change of a LoadBalancerClass causes an event.
	return g.classRequest == nil || reflect.DeepEqual(g.class, m.chooseClass(g, *g.classRequest))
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
	return sameMetadata(a, b) &&
		len(a.Spec.Ports) == len(b.Spec.Ports) &&
		reflect.DeepEqual(lbclass.CurrentOf(a), lbclass.CurrentOf(b)) &&
		reflect.DeepEqual(withoutPorts(a).Spec, withoutPorts(b).Spec)
}

// updateSecret updates the model's copies of a changed Secret, typically after a certificate renewal. It returns
// false if the model must be rebuilt because listeners or Routes may change too, for example if the Secret is or was
// invalid, or holds passwords.
func (m *model) updateSecret(key syncer.Key) bool {
	secret := m.readSecret(key)
	for _, use := range m.secrets[key] {
		copied, err := use.convert(secret)
		if err != nil || use.name == "" {
			return false
		}
		if copied.Spec.Passwords != "" { // The Routes have the Secret's version.
			return false
		}
		if m.keptCopies && !secretcopy.Same(copied, m.certificates[use.name]) {
			return false
		}
		m.certificates[copied.Name] = copied
	}
	return true
}

// updateService updates the model after a backend Service has changed. It translates the routes that use the
// Service again only if a field that they depend on differs. resolvePorts handles its endpoints.
func (m *model) updateService(key syncer.Key) {
	used := m.services[key]
	if used == nil {
		return
	}
	previous := used.object
	used.object = m.readService(key)
	if m.sameForRoutes(previous, used.object) {
		for _, port := range used.ports {
			port.service = used.object
		}
		return
	}

	clear(used.ports)
	for _, r := range used.routes.UnsortedList() {
		m.replaceRoute(r.subject(), r.Object)
	}
}

// sameForRoutes reports whether two versions of a Service give the same translation of its routes, so that
// updateService need not repeat it. Both may be nil.
func (m *model) sameForRoutes(a, b *v1.Service) bool {
	if a == nil || b == nil {
		return a == b
	}
	targetTypeA, _ := targettype.Of(a, m.defaults.TargetType(), nil)
	targetTypeB, _ := targettype.Of(b, m.defaults.TargetType(), nil)
	return a.UID == b.UID &&
		targetTypeA == targetTypeB &&
		a.Annotations[kongPlugins] == b.Annotations[kongPlugins] &&
		a.Spec.Type == b.Spec.Type &&
		a.Spec.ExternalName == b.Spec.ExternalName &&
		reflect.DeepEqual(a.Spec.Ports, b.Spec.Ports)
}

// replaceRoute removes all traces of a route, and adds next unless it is nil.
func (m *model) replaceRoute(ref reference, next client.Object) {
	m.affected.Insert(ref)
	if previous := m.routes[ref]; previous != nil {
		for _, undo := range previous.undo {
			undo()
		}
		delete(m.routes, ref)
	}
	if next != nil {
		m.addRoute(newRoute(next))
	}
}

func (s *source) dropUnusedServices() {
	for key, used := range s.model.affectedServices() {
		if len(used.routes) == 0 {
			delete(s.model.services, key)
			s.references.Delete(reference{kindService, key})
		}
	}
}
