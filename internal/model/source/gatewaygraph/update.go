package gatewaygraph

import (
	"maps"
	"reflect"

	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// This file updates a graph in place. Each function that returns a bool reports whether the result equals a new
// graph. If it may not, the caller must build a new one.

// UpdateObject replaces an object of one of Kinds with next, which is nil if it was deleted.
func (gr *Graph) UpdateObject(ref ObjectRef, next Object) bool {
	if IsRouteKind(ref.Kind) {
		gr.replaceRoute(ref, next)
		return true
	}
	return updateConfiguration(gr.Configuration[ref], next)
}

// updateConfiguration handles a change to an object other than a route, such as a Gateway or policy. If its spec,
// UID, annotations and deletion timestamp are the same, as after the agent's own status write, it copies next into
// known. Otherwise it returns false, and the graph must be rebuilt. Both arguments may be nil.
func updateConfiguration(known, next Object) bool {
	if known == nil || next == nil {
		return known == next
	}
	knownValue := reflect.ValueOf(known).Elem()
	nextValue := reflect.ValueOf(next).Elem()
	sameSpec := reflect.DeepEqual(knownValue.FieldByName("Spec").Interface(), nextValue.FieldByName("Spec").Interface())
	if !sameSpec || !SameMetadata(known, next) {
		return false
	}

	knownValue.Set(nextValue) // The graph owns this copy, and points into it.
	return true
}

// SameMetadata reports whether two versions of an object have the same UID, deletion time and annotations.
func SameMetadata(a, b Object) bool {
	return a.GetUID() == b.GetUID() &&
		a.GetDeletionTimestamp().Equal(b.GetDeletionTimestamp()) &&
		maps.Equal(a.GetAnnotations(), b.GetAnnotations())
}

// UpdateGateway gives g the current version of its LoadBalancer.
func (gr *Graph) UpdateGateway(g *Gateway) bool {
	g.Current = FindOwn(gr.hub.LoadBalancers, g.HubID())

	// Not every change of a LoadBalancerClass causes an event.
	return g.ClassRequest == nil || reflect.DeepEqual(g.Class, gr.chooseClass(g, *g.ClassRequest))
}

// UpdateSecret updates the graph's copies of a changed Secret, typically after a certificate renewal. It returns
// false if the graph must be rebuilt because listeners or Routes may change too, for example if the Secret is or was
// invalid, or holds passwords.
func (gr *Graph) UpdateSecret(key types.NamespacedName) bool {
	secret := gr.readSecret(key)
	for _, use := range gr.Secrets[key] {
		copied, err := use.convert(secret)
		if err != nil || use.Name == "" {
			return false
		}
		if copied.Spec.Passwords != "" { // The Routes have the Secret's version.
			return false
		}
		if gr.KeptCopies && !secretcopy.Same(copied, gr.Certificates[use.Name]) {
			return false
		}
		gr.Certificates[copied.Name] = copied
	}
	return true
}

// UpdateService updates the graph after a backend Service has changed. It translates the routes that use the
// Service again only if a field that they depend on differs. The agent handles its endpoints.
func (gr *Graph) UpdateService(key types.NamespacedName) {
	used := gr.Services[key]
	if used == nil {
		return
	}
	previous := used.object
	used.object = gr.readService(key)
	if gr.sameForRoutes(previous, used.object) {
		for _, port := range used.Ports {
			port.Service = used.object
		}
		return
	}

	clear(used.Ports)
	for _, r := range used.Routes.UnsortedList() {
		gr.replaceRoute(r.Ref(), r.Object)
	}
}

// sameForRoutes reports whether two versions of a Service give the same translation of its routes, so that
// UpdateService need not repeat it. Both may be nil.
func (gr *Graph) sameForRoutes(a, b *v1.Service) bool {
	if a == nil || b == nil {
		return a == b
	}
	targetTypeA, _ := targettype.Of(a, gr.defaults.TargetType(), nil)
	targetTypeB, _ := targettype.Of(b, gr.defaults.TargetType(), nil)
	return a.UID == b.UID &&
		targetTypeA == targetTypeB &&
		a.Annotations[kongPlugins] == b.Annotations[kongPlugins] &&
		a.Spec.Type == b.Spec.Type &&
		a.Spec.ExternalName == b.Spec.ExternalName &&
		reflect.DeepEqual(a.Spec.Ports, b.Spec.Ports)
}

// replaceRoute removes all traces of a route, and adds next unless it is nil.
func (gr *Graph) replaceRoute(ref ObjectRef, next Object) {
	gr.Affected.Insert(ref)
	if previous := gr.Routes[ref]; previous != nil {
		for _, undo := range previous.undo {
			undo()
		}
		delete(gr.Routes, ref)
	}
	if next != nil {
		gr.addRoute(newRoute(next))
	}
}
