package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hubState holds the source's objects in the hub by name. They must not be modified.
type hubState struct {
	graph.HubObjects
	routes map[string]*v1alpha1.Route
	groups map[string]*v1alpha1.TargetGroup
	// byOwner holds the same objects by the result of ownerOf.
	byOwner map[graph.ObjectRef]map[objectID]client.Object
}

// objectID identifies an object in the hub.
type objectID struct {
	kind reflect.Type
	name string
	// owner is the result of ownerOf.
	owner graph.ObjectRef
}

func idOf(o client.Object) objectID {
	return objectID{reflect.TypeOf(o), o.GetName(), ownerOf(o)}
}

// ownerOf returns the tenant object whose changes make the agent write or delete a hub object: the route for its
// Route, the Service for its TargetGroups, and allGateways for everything else.
func ownerOf(o client.Object) graph.ObjectRef {
	origin := v1alpha1.OriginOf(o)
	kind := string(origin.Kind)
	switch o.(type) {
	case *v1alpha1.Route:
		if graph.IsRouteKind(kind) {
			return graph.ObjectRef{Kind: kind, Key: origin.Key()}
		}
	case *v1alpha1.TargetGroup:
		if kind == graph.OriginService {
			return serviceRef(origin.Key())
		}
	}
	return allGateways
}

// originOf returns the tenant object for which a LoadBalancer or Route was written.
func originOf(o client.Object) graph.ObjectRef {
	origin := v1alpha1.OriginOf(o)
	return graph.ObjectRef{Kind: string(origin.Kind), Key: origin.Key()}
}

func originAnnotations(kind string, o client.Object) map[string]string {
	return map[string]string{
		v1alpha1.AnnotationOrigin:    hubname.OriginFor(kind, keyOf(o)),
		v1alpha1.AnnotationOriginUID: string(o.GetUID()),
	}
}

// readHub reads the hub objects that the agent has written for Gateway API, and ignores those of other sources.
// The result is the current state with which the reconciler compares the desired objects.
func readHub(ctx context.Context, from client.Reader, namespace string) (*hubState, error) {
	hub := &hubState{
		HubObjects: graph.HubObjects{
			LoadBalancers: map[string]*clusterv1.LoadBalancer{},
			Certificates:  map[string]*v1alpha1.RouteCertificate{},
		},
		routes:  map[string]*v1alpha1.Route{},
		groups:  map[string]*v1alpha1.TargetGroup{},
		byOwner: map[graph.ObjectRef]map[objectID]client.Object{},
	}
	return hub, errors.Join(
		listOwned(ctx, from, namespace, &clusterv1.LoadBalancerList{}, hub),
		listOwned(ctx, from, namespace, &v1alpha1.RouteList{}, hub),
		listOwned(ctx, from, namespace, &v1alpha1.RouteCertificateList{}, hub),
		listOwned(ctx, from, namespace, &v1alpha1.TargetGroupList{}, hub),
	)
}

// listOwned lists one kind in the tenant's hub namespace, and stores in into the objects that the agent wrote
// for Gateway API. hubState.replace drops those of other sources.
func listOwned(ctx context.Context, from client.Reader, namespace string, list client.ObjectList, into *hubState) error {
	if err := from.List(ctx, list, client.InNamespace(namespace)); err != nil {
		return fmt.Errorf("reading the hub's %s: %w", reflect.TypeOf(list).Elem().Name(), err)
	}
	return meta.EachListItemWithAlloc(list, func(item runtime.Object) error {
		o := item.(client.Object)
		into.replace(idOf(o), o)
		return nil
	})
}

// replace stores the next version of an object. It removes the object if next is nil or not the source's.
func (h *hubState) replace(id objectID, next client.Object) {
	switch id.kind {
	case reflect.TypeFor[*clusterv1.LoadBalancer]():
		replaceIn(h, h.LoadBalancers, id.name, next)
	case reflect.TypeFor[*v1alpha1.Route]():
		replaceIn(h, h.routes, id.name, next)
	case reflect.TypeFor[*v1alpha1.RouteCertificate]():
		replaceIn(h, h.Certificates, id.name, next)
	case reflect.TypeFor[*v1alpha1.TargetGroup]():
		replaceIn(h, h.groups, id.name, next)
	}
}

// replaceIn stores one hub object in the agent's record of what it wrote for Gateway API, or removes it if next
// is nil or belongs to another source. It also updates h.byOwner, with which a reconcile finds the hub
// objects of only the tenant objects that it recomputes.
func replaceIn[T client.Object](h *hubState, byName map[string]T, name string, next client.Object) {
	if previous, exists := byName[name]; exists {
		id := idOf(previous)
		delete(byName, name)
		delete(h.byOwner[id.owner], id)
		if len(h.byOwner[id.owner]) == 0 {
			delete(h.byOwner, id.owner)
		}
	}
	if next == nil || !hubname.IsForGateways(next) {
		return
	}

	id := idOf(next)
	byName[name] = next.(T)
	if h.byOwner[id.owner] == nil {
		h.byOwner[id.owner] = map[objectID]client.Object{}
	}
	h.byOwner[id.owner][id] = next
}

// hubObjectsOf returns the hub objects of type T that belong to ref, sorted by name.
func hubObjectsOf[T client.Object](h *hubState, ref graph.ObjectRef) (found []T) {
	for _, o := range h.byOwner[ref] {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	slices.SortFunc(found, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return found
}
