package gateway

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// reference identifies an object in the tenant cluster.
type reference struct {
	kind string
	key  syncer.Key
}

// input reads the tenant cluster's cache during one pass.
type input struct {
	// get reads an object of the core API group into the given one, and reports whether it exists.
	get func(reference, client.Object) bool
	// assume is set in a preview. It selects the Secrets, ConfigMaps and Namespaces that count as suitable unread.
	assume func(reference) bool
	// secretNamespaces says which Secrets get can read.
	secretNamespaces secretcopy.Namespaces
	// err is the first error of get. It makes the model unusable.
	err error
}

func (in *input) assumes(ref reference) bool { return in.assume != nil && in.assume(ref) }

// newInput returns an input that records the references that it follows, so that changes to other
// Services, Secrets, ConfigMaps and Namespaces start no pass.
func (s *source) newInput(ctx context.Context) *input {
	in := &input{secretNamespaces: s.SecretNamespaces}
	in.get = func(ref reference, into client.Object) bool {
		s.references.Store(ref, s.modelNumber) // before the read, so that no change is missed
		err := s.Tenant.Get(ctx, ref.key, into)
		in.err = firstError(in.err, client.IgnoreNotFound(err))
		return err == nil
	}
	return in
}

// objectsOf returns the objects of type T, oldest first.
func objectsOf[T client.Object](objects map[reference]client.Object) (found []T) {
	for _, o := range objects {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	sortByAge(found)
	return found
}

// buildModel reads all Gateway API objects and the source's hub objects into a new model. newReconcilePass calls it when there
// is no model, or when updateModel cannot apply a change in place. Every object is marked as affected, so the pass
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
	m := newModel(s.newInput(ctx), hub, s.Defaults)
	m.foreignPolicies = ptr.Deref(s.foreignPolicies.Load(), nil)
	m.build(installed, objects)
	s.hasGateways.Store(len(m.gateways) > 0)
	if m.in.err != nil {
		return nil, m.in.err
	}
	for ref, lastModel := range s.references.Range {
		if lastModel != s.modelNumber {
			s.references.Delete(ref)
		}
	}

	// A subject that no longer exists may have left something behind.
	for _, companion := range companions {
		m.affected.Insert(originalOf(companion))
	}
	for subject := range hub.bySubject {
		m.affected.Insert(subject)
	}
	for subject := range s.agenda.followUps {
		m.affected.Insert(subject)
	}
	for subject := range s.unusedSince {
		m.affected.Insert(subject)
	}
	return m, nil
}

// listObjects returns shallow copies of the objects of the installed kinds.
func (s *source) listObjects(ctx context.Context, installed []Kind) (map[reference]client.Object, error) {
	objects := map[reference]client.Object{}
	for _, kind := range installed {
		list := kind.newList()
		if err := s.Tenant.List(ctx, list); err != nil {
			return nil, err
		}
		err := meta.EachListItemWithAlloc(list, func(item runtime.Object) error {
			o := item.(client.Object)
			objects[reference{kind.Name, keyOf(o)}] = o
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

func sortByAge[T client.Object](objects []T) {
	keys := make(map[client.Object]string, len(objects))
	for _, o := range objects {
		keys[o] = routespec.Precedence(o)
	}
	slices.SortStableFunc(objects, func(a, b T) int { return cmp.Compare(keys[a], keys[b]) })
}
