package gateway

import (
	"cmp"
	"context"
	"reflect"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// model is the graph of a cluster's Gateway API objects, with what the agent knows about the hub and has found
// while it computed their status.
type model struct {
	*graph.Graph
	hubState *hubState
	crds     gatewayapi.Installation
	// kinds holds the pointer type of each installed kind.
	kinds map[string]reflect.Type
	// listenerProblems says why listeners did not serve traffic when their status was computed.
	listenerProblems map[*graph.Listener]*diagnostic.Problem
	// unsettledRoutes holds the routes that had a problem, or a listener with one, when their status was computed.
	unsettledRoutes sets.Set[graph.ObjectRef]
}

// newInput returns an input that records the references that it follows, so that changes to other
// Services, Secrets, ConfigMaps and Namespaces start no reconcile.
func (s *source) newInput(ctx context.Context) *graph.Input {
	in := &graph.Input{Cluster: s.ClusterID, SecretNamespaces: s.SecretNamespaces}
	in.Get = func(ref graph.ObjectRef, into graph.Object) bool {
		s.references.Store(ref, s.modelNumber) // before the read, so that no change is missed
		err := s.Tenant.Get(ctx, ref.Key, into)
		in.Err = cmp.Or(in.Err, client.IgnoreNotFound(err))
		return err == nil
	}
	return in
}

// buildModel reads all Gateway API objects and the source's hub objects into a new model. newReconciliation calls it when there
// is no model, or when updateModel cannot apply a change in place. Every object is marked as affected, so the reconcile
// processes all of them.
func (s *source) buildModel(ctx context.Context, installed installation, hubReader client.Reader) (*model, error) {
	hub, err := readHub(ctx, hubReader, s.Namespace)
	if err != nil {
		return nil, err
	}
	objects, err := s.listObjects(ctx, installed.kinds)
	if err != nil {
		return nil, err
	}
	companions, err := s.listCompanions(ctx, anyService)
	if err != nil {
		return nil, err
	}

	s.modelNumber++
	m := &model{
		Graph:            graph.New(s.newInput(ctx), hub.HubObjects, s.Defaults),
		hubState:         hub,
		crds:             installed.crds,
		kinds:            map[string]reflect.Type{},
		listenerProblems: map[*graph.Listener]*diagnostic.Problem{},
		unsettledRoutes:  sets.New[graph.ObjectRef](),
	}
	for _, kind := range installed.kinds {
		m.kinds[kind.Name] = reflect.TypeOf(kind.Object)
	}
	m.CRDProblems = installed.crds.Problems
	m.ForeignPolicies = ptr.Deref(s.foreignPolicies.Load(), nil)
	m.Build(objects)
	m.Affected.Insert(allGateways)
	s.hasGateways.Store(len(m.Gateways) > 0)
	if m.Input.Err != nil {
		return nil, m.Input.Err
	}
	for ref, lastModel := range s.references.Range {
		if lastModel != s.modelNumber {
			s.references.Delete(ref)
		}
	}

	// An object that no longer exists may have left something behind.
	for _, companion := range companions {
		m.Affected.Insert(originalOf(companion))
	}
	for ref := range hub.byOwner {
		m.Affected.Insert(ref)
	}
	for ref := range s.requeues.pending {
		m.Affected.Insert(ref)
	}
	for key := range s.ports {
		m.Affected.Insert(serviceRef(key))
	}
	for ref := range s.unusedSince {
		m.Affected.Insert(ref)
	}
	return m, nil
}

// listObjects returns shallow copies of the objects of the installed kinds.
func (s *source) listObjects(ctx context.Context, installed []graph.Kind) (map[graph.ObjectRef]graph.Object, error) {
	objects := map[graph.ObjectRef]graph.Object{}
	for _, kind := range installed {
		list := kind.NewList()
		if err := s.Tenant.List(ctx, list); err != nil {
			return nil, err
		}
		err := meta.EachListItemWithAlloc(list, func(item runtime.Object) error {
			o := item.(client.Object)
			objects[graph.ObjectRef{Kind: kind.Name, Key: keyOf(o)}] = o
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return objects, nil
}

// readObject returns a shallow copy of an object whose pointer type is kind, or nil if it does not exist.
func readObject(ctx context.Context, from client.Reader, kind reflect.Type, key syncer.Key) (client.Object, error) {
	o := reflect.New(kind.Elem()).Interface().(client.Object)
	if err := from.Get(ctx, key, o); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return o, nil
}

// affectedAmong returns the entries of all that the current reconcile must process.
func affectedAmong[T any](m *model, all map[graph.ObjectRef]T) map[graph.ObjectRef]T {
	found := map[graph.ObjectRef]T{}
	for ref := range m.Affected {
		if entry, exists := all[ref]; exists {
			found[ref] = entry
		}
	}
	return found
}

func keyOf(o client.Object) syncer.Key { return client.ObjectKeyFromObject(o) }

func serviceRef(key syncer.Key) graph.ObjectRef {
	return graph.ObjectRef{Kind: graph.KindService, Key: key}
}
