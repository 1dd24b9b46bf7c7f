package gateway

import (
	"cmp"
	"context"
	"slices"

	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// reference identifies an object in the tenant cluster.
type reference struct {
	kind string
	key  syncer.Key
}

// input is the state of the tenant cluster. It must not be modified.
type input struct {
	// objects holds the Gateway API objects, oldest first.
	objects []client.Object
	// get reads an object of the core API group into the given one, and reports whether it exists.
	get func(reference, client.Object) bool
}

// objectsOf returns the objects of type T, oldest first.
func objectsOf[T client.Object](in *input) (found []T) {
	for _, o := range in.objects {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	return found
}

// buildModel builds the model from the tenant cluster's cache. It records the references that it
// follows, so that changes to other Services, Secrets, ConfigMaps and Namespaces start no pass.
func (s *source) buildModel(ctx context.Context, installed []Kind, hub *hubState) (*model, error) {
	objects, err := s.listObjects(ctx, installed)
	if err != nil {
		return nil, err
	}

	s.passNumber++
	var readErr error
	get := func(ref reference, into client.Object) bool {
		s.references.Store(ref, s.passNumber) // before the read, so that no change is missed
		err := s.Tenant.Get(ctx, ref.key, into)
		if readErr == nil {
			readErr = client.IgnoreNotFound(err)
		}
		return err == nil
	}
	m := build(&input{objects: objects, get: get}, hub, s.Defaults)
	if readErr != nil {
		return nil, readErr
	}

	for ref, lastPass := range s.references.Range {
		if lastPass != s.passNumber {
			s.references.Delete(ref)
		}
	}
	return m, nil
}

// listObjects returns the objects of the installed kinds, oldest first.
func (s *source) listObjects(ctx context.Context, installed []Kind) ([]client.Object, error) {
	var objects []client.Object
	for _, kind := range installed {
		list := kind.newList()
		if err := s.Tenant.List(ctx, list); err != nil {
			return nil, err
		}
		err := meta.EachListItem(list, func(o runtime.Object) error {
			objects = append(objects, o.(client.Object))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	sortByAge(objects)
	return objects, nil
}

func sortByAge(objects []client.Object) {
	keys := make(map[client.Object]string, len(objects))
	for _, o := range objects {
		keys[o] = routing.Precedence(o)
	}
	slices.SortStableFunc(objects, func(a, b client.Object) int { return cmp.Compare(keys[a], keys[b]) })
}
