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
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// These kinds in origin annotations keep the source's objects apart from those for Ingresses.
const (
	originSecret  = string(v1alpha1.OriginGatewaySecret)
	originService = string(v1alpha1.OriginGatewayService)
)

// hubState holds the source's objects in the hub by name. They must not be modified.
type hubState struct {
	loadBalancers map[string]*clusterv1.LoadBalancer
	routes        map[string]*v1alpha1.Route
	certificates  map[string]*v1alpha1.RouteCertificate
	groups        map[string]*v1alpha1.TargetGroup
	// bySubject holds the same objects by their subject.
	bySubject map[reference]map[objectID]client.Object
}

// objectID identifies an object in the hub.
type objectID struct {
	kind    reflect.Type
	name    string
	subject reference
}

func idOf(o client.Object) objectID {
	return objectID{reflect.TypeOf(o), o.GetName(), subjectOf(o)}
}

// hubID identifies a LoadBalancer or Route. The name is not enough, because those of two origins can collide.
type hubID struct{ name, origin string }

func hubIDOf(o client.Object) hubID { return hubID{o.GetName(), hubname.OriginOf(o)} }

// findOwn returns the object that has both the name and the origin of id, or nil.
func findOwn[T client.Object](byName map[string]T, id hubID) T {
	if o, exists := byName[id.name]; exists && hubIDOf(o) == id {
		return o
	}
	var none T
	return none
}

// subjectOf returns the tenant object (subject) under which passes write and delete a hub object: the route for its
// Route, the Service for its TargetGroups, and allGateways for everything else.
func subjectOf(o client.Object) reference {
	origin := v1alpha1.OriginOf(o)
	kind := string(origin.Kind)
	switch o.(type) {
	case *v1alpha1.Route:
		if isRouteKind(kind) {
			return reference{kind, origin.Key()}
		}
	case *v1alpha1.TargetGroup:
		if kind == originService {
			return reference{kindService, origin.Key()}
		}
	}
	return allGateways
}

func originAnnotations(kind string, o client.Object) map[string]string {
	return map[string]string{
		v1alpha1.AnnotationOrigin:    hubname.OriginFor(kind, keyOf(o)),
		v1alpha1.AnnotationOriginUID: string(o.GetUID()),
	}
}

// owned reports whether the source created a hub object.
func owned(o client.Object) bool {
	switch string(v1alpha1.OriginOf(o).Kind) {
	case kindGateway, kindListenerSet, kindHTTP, kindGRPC, kindTLS, originSecret, originService:
		return true
	}
	return false
}

// readHub reads the hub objects that the agent has written for Gateway API, and ignores those of other sources.
// The result is the current state with which the reconciler compares the desired objects.
func readHub(ctx context.Context, from client.Reader, namespace string) (*hubState, error) {
	hub := &hubState{
		loadBalancers: map[string]*clusterv1.LoadBalancer{},
		routes:        map[string]*v1alpha1.Route{},
		certificates:  map[string]*v1alpha1.RouteCertificate{},
		groups:        map[string]*v1alpha1.TargetGroup{},
		bySubject:     map[reference]map[objectID]client.Object{},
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
		replaceIn(h, h.loadBalancers, id.name, next)
	case reflect.TypeFor[*v1alpha1.Route]():
		replaceIn(h, h.routes, id.name, next)
	case reflect.TypeFor[*v1alpha1.RouteCertificate]():
		replaceIn(h, h.certificates, id.name, next)
	case reflect.TypeFor[*v1alpha1.TargetGroup]():
		replaceIn(h, h.groups, id.name, next)
	}
}

// replaceIn stores one hub object in the agent's record of what it wrote for Gateway API, or removes it if next
// is nil or belongs to another source. It also updates h.bySubject, with which a reconcile finds the hub
// objects of only the tenant objects that it recomputes.
func replaceIn[T client.Object](h *hubState, byName map[string]T, name string, next client.Object) {
	if previous, exists := byName[name]; exists {
		id := idOf(previous)
		delete(byName, name)
		delete(h.bySubject[id.subject], id)
		if len(h.bySubject[id.subject]) == 0 {
			delete(h.bySubject, id.subject)
		}
	}
	if next == nil || !owned(next) {
		return
	}

	id := idOf(next)
	byName[name] = next.(T)
	if h.bySubject[id.subject] == nil {
		h.bySubject[id.subject] = map[objectID]client.Object{}
	}
	h.bySubject[id.subject][id] = next
}

// hubObjectsOf returns a subject's objects of type T, sorted by name.
func hubObjectsOf[T client.Object](h *hubState, subject reference) (found []T) {
	for _, o := range h.bySubject[subject] {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	slices.SortFunc(found, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return found
}
