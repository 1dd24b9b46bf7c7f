package watch

import (
	"context"
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/wake"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"
)

// Mirror holds the objects of a resource that is not part of the data plane's
// configuration, and that the proxy therefore does not acknowledge.
type Mirror struct {
	groupVersion     schema.GroupVersion
	resource, fields string
	// namespace is "" for all namespaces.
	namespace    string
	object, list runtime.Object
	changed      chan struct{}
	// needsKeyAccess is true if the hub refuses the watch until the manager has bound the proxy to the namespace.
	needsKeyAccess bool

	mu    sync.Mutex
	store *mirrorStore
}

// Mirror makes Watch keep a copy of the Fairlead objects that match a field selector, and signal changed
// after each event. It must be called before Watch.
func (c *Client) Mirror(resource, fields string, object, list runtime.Object, changed chan struct{}) *Mirror {
	m := &Mirror{groupVersion: v1alpha1.GroupVersion, resource: resource, fields: fields, object: object, list: list, changed: changed}
	c.mirrors = append(c.mirrors, m)
	return m
}

// MirrorSecret is like Mirror, for one Secret in the system namespace.
func (c *Client) MirrorSecret(name string, changed chan struct{}) *Mirror {
	m := newSecretMirror(name, changed)
	m.namespace = v1alpha1.SystemNamespace
	c.mirrors = append(c.mirrors, m)
	return m
}

// newSecretMirror returns a Mirror, which is a local copy kept current by a watch, of the one Secret with the
// given name. The caller sets its namespace and starts the watch.
func newSecretMirror(name string, changed chan struct{}) *Mirror {
	return &Mirror{
		groupVersion: corev1.SchemeGroupVersion,
		resource:     secretResource,
		fields:       "metadata.name=" + name,
		object:       &corev1.Secret{},
		list:         &corev1.SecretList{},
		changed:      changed,
	}
}

// List returns the objects, which must not be modified. listed is false until they have been listed
// from the current hub.
func (m *Mirror) List() (objects []any, listed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.store == nil || !m.store.listed {
		return nil, false
	}
	return m.store.List(), true
}

func (m *Mirror) newStore() cache.ReflectorStore {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.store = &mirrorStore{Store: cache.NewStore(cache.MetaNamespaceKeyFunc), mirror: m}
	return m.store
}

type mirrorStore struct {
	cache.Store
	mirror *Mirror
	listed bool
}

func (s *mirrorStore) notify(err error) error {
	wake.Signal(s.mirror.changed)
	return err
}

func (s *mirrorStore) Add(o any) error    { return s.notify(s.Store.Add(o)) }
func (s *mirrorStore) Update(o any) error { return s.notify(s.Store.Update(o)) }
func (s *mirrorStore) Delete(o any) error { return s.notify(s.Store.Delete(o)) }

func (s *mirrorStore) Replace(objects []any, version string) error {
	s.mirror.mu.Lock()
	defer s.mirror.mu.Unlock()
	s.listed = true
	return s.notify(s.Store.Replace(objects, version))
}

// SecretData returns the data of a Secret in the system namespace.
func (c *Client) SecretData(ctx context.Context, name string) (map[string][]byte, error) {
	s, err := do[corev1.Secret](ctx, c.core.Get().Resource("secrets").Namespace(v1alpha1.SystemNamespace).Name(name))
	if err != nil {
		return nil, err
	}
	return s.Data, nil
}
