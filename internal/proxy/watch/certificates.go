package watch

import (
	"context"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	certificateResource = "routecertificates"
	// certificateWait limits how long a starting proxy waits for the certificates of its Routes. A new
	// proxy can read them only after the manager has seen its Proxy.
	certificateWait         = 15 * time.Second
	certificatePollInterval = 10 * time.Millisecond
)

// CertificateMirror holds the RouteCertificates of the proxy's pool. It watches each namespace separately,
// because the proxy's credential cannot read the others.
type CertificateMirror struct {
	changed chan struct{}

	mu         sync.Mutex
	namespaces map[string]*namespaceMirror
	// complete is true once the proxy knows all of its namespaces in the current hub.
	complete bool
}

type namespaceMirror struct {
	*Mirror
	stop context.CancelFunc
}

// MirrorCertificates makes Watch keep a copy of the pool's RouteCertificates, and signal changed after each
// event. It must be called before Watch.
func (c *Client) MirrorCertificates(changed chan struct{}) *CertificateMirror {
	c.certificates = &CertificateMirror{changed: changed, namespaces: map[string]*namespaceMirror{}}
	return c.certificates
}

// List returns the RouteCertificates, which must not be modified. unlisted holds the namespaces of the pool
// that have not been listed from the current hub. known is false until all of those namespaces are known.
func (m *CertificateMirror) List() (objects []any, unlisted sets.Set[string], known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	unlisted = sets.New[string]()
	for name, namespace := range m.namespaces {
		inNamespace, listed := namespace.List()
		objects = append(objects, inNamespace...)
		if !listed {
			unlisted.Insert(name)
		}
	}
	return objects, unlisted, m.complete
}

// follow runs watch for each namespace in the scope, until ctx is done.
func (m *CertificateMirror) follow(ctx context.Context, in *Inbox, watch func(context.Context, *Mirror)) {
	var watches sync.WaitGroup
	defer watches.Wait()
	defer m.setScope(&scope{}, nil)

	start := func(namespace string) *namespaceMirror {
		mirror := &Mirror{
			groupVersion: v1alpha1.GroupVersion,
			resource:     certificateResource,
			namespace:    namespace,
			object:       &v1alpha1.RouteCertificate{},
			list:         &v1alpha1.RouteCertificateList{},
			changed:      m.changed,
		}
		ctx, stop := context.WithCancel(ctx)
		watches.Go(func() { watch(ctx, mirror) })
		return &namespaceMirror{Mirror: mirror, stop: stop}
	}

	for {
		s := in.currentScope()
		m.setScope(s, start)
		select {
		case <-ctx.Done():
			return
		case <-s.replaced:
		}
	}
}

// setScope starts and stops watches to match a scope.
func (m *CertificateMirror) setScope(s *scope, start func(namespace string) *namespaceMirror) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for name, namespace := range m.namespaces {
		if !s.keyNamespaces.Has(name) {
			namespace.stop()
			delete(m.namespaces, name)
			wake.Signal(m.changed)
		}
	}

	if complete := s.routeNamespaces != nil; complete != m.complete {
		m.complete = complete
		wake.Signal(m.changed)
	}

	for name := range s.keyNamespaces {
		if m.namespaces[name] == nil {
			m.namespaces[name] = start(name)
		}
	}
}

// waitForRoutes waits until the namespaces that have Routes are listed, for at most certificateWait.
func (m *CertificateMirror) waitForRoutes(ctx context.Context, in *Inbox) {
	s, err := in.waitForScope(ctx, func(s *scope) bool { return s.routeNamespaces != nil })
	if err != nil || len(s.routeNamespaces) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, certificateWait)
	defer cancel()
	for backoff.Sleep(ctx, certificatePollInterval) {
		_, unlisted, known := m.List()
		if known && unlisted.Intersection(s.routeNamespaces).Len() == 0 {
			return
		}
	}
}
