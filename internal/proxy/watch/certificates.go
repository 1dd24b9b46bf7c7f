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
	secretResource      = "secrets"
	// certificateWait limits how long a starting proxy waits for the certificates of its Routes. A new
	// proxy can read them only after the manager has seen its Proxy.
	certificateWait         = 15 * time.Second
	certificatePollInterval = 10 * time.Millisecond
)

// CertificateMirror holds the RouteCertificates of the proxy's pool, and the Secrets with its tenants' default
// certificates. It watches each namespace separately, because the proxy's credential cannot read the others.
type CertificateMirror struct {
	changed chan struct{}

	mu      sync.Mutex
	sources map[keySource]*runningMirror
	// complete is true once the proxy knows all of its namespaces in the current hub.
	complete bool
}

// keySource is certificateResource or secretResource in one namespace.
type keySource struct{ namespace, resource string }

// keySources returns the watches that the proxy needs for its certificates. It omits the Secrets of
// namespaces without Routes, because each watch adds load to the hub.
func (s *scope) keySources() sets.Set[keySource] {
	sources := sets.New[keySource]()
	for namespace := range s.keyNamespaces {
		sources.Insert(keySource{namespace, certificateResource})
		// The system namespace has the hub's own default certificate, which has a separate Mirror.
		if s.routeNamespaces.Has(namespace) && namespace != v1alpha1.SystemNamespace {
			sources.Insert(keySource{namespace, secretResource})
		}
	}
	return sources
}

// newMirror returns a Mirror of the source's RouteCertificates, or of its Secret with the default
// certificate.
func (s keySource) newMirror(changed chan struct{}) *Mirror {
	mirror := &Mirror{
		groupVersion: v1alpha1.GroupVersion,
		resource:     certificateResource,
		object:       &v1alpha1.RouteCertificate{},
		list:         &v1alpha1.RouteCertificateList{},
		changed:      changed,
	}
	if s.resource == secretResource {
		mirror = newSecretMirror(v1alpha1.DefaultCertificateSecret, changed)
	}
	mirror.namespace = s.namespace
	mirror.needsKeyAccess = true
	return mirror
}

type runningMirror struct {
	*Mirror
	stop context.CancelFunc
}

// MirrorCertificates makes Watch keep a copy of the pool's certificates, and signal changed after each
// event. It must be called before Watch.
func (c *Client) MirrorCertificates(changed chan struct{}) *CertificateMirror {
	c.certificates = &CertificateMirror{changed: changed, sources: map[keySource]*runningMirror{}}
	return c.certificates
}

// List returns the RouteCertificates and Secrets, which must not be modified. unlisted holds the namespaces of the
// pool that have not been listed from the current hub. known is false until all of those namespaces are known.
func (m *CertificateMirror) List() (objects []any, unlisted sets.Set[string], known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	unlisted = sets.New[string]()
	for source, mirror := range m.sources {
		inSource, listed := mirror.List()
		objects = append(objects, inSource...)
		if !listed {
			unlisted.Insert(source.namespace)
		}
	}
	return objects, unlisted, m.complete
}

// follow keeps one call of watch running for each source of certificates, and starts and stops them as the
// Inbox's scope changes. It returns when ctx is done and all have stopped.
func (m *CertificateMirror) follow(ctx context.Context, in *Inbox, watch func(context.Context, *Mirror)) {
	var watches sync.WaitGroup
	defer watches.Wait()
	defer m.setScope(&scope{}, nil)

	start := func(source keySource) *runningMirror {
		mirror := source.newMirror(m.changed)
		ctx, stop := context.WithCancel(ctx)
		watches.Go(func() { watch(ctx, mirror) })
		return &runningMirror{Mirror: mirror, stop: stop}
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

// setScope starts and stops the watches for certificates to match s, which lists the namespaces that the
// proxy's pool needs. Each namespace has its own watches, because the proxy may not read the keys in the
// others.
func (m *CertificateMirror) setScope(s *scope, start func(keySource) *runningMirror) {
	m.mu.Lock()
	defer m.mu.Unlock()

	wanted := s.keySources()
	for source, mirror := range m.sources {
		if !wanted.Has(source) {
			mirror.stop()
			delete(m.sources, source)
			wake.Signal(m.changed)
		}
	}

	if complete := s.routeNamespaces != nil; complete != m.complete {
		m.complete = complete
		wake.Signal(m.changed)
	}

	for source := range wanted {
		if m.sources[source] == nil {
			m.sources[source] = start(source)
		}
	}
}

// waitForRoutes waits until the certificates are listed in all namespaces that have Routes for this pool.
// That keeps a starting proxy from serving the hub's Routes without their certificates. Once the namespaces
// are known, it waits for at most certificateWait.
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
