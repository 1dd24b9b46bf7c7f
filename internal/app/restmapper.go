package app

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
	"k8s.io/utils/lru"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// preferredVersionTTL is how long the preferred version of a kind is cached.
const preferredVersionTTL = time.Minute

// refreshingMapper discovers the preferred version of a kind again from time to time. The embedded
// mapper caches the versions of each group forever, so it misses CRDs that are installed later with a
// new version. This is common for Cluster API providers, which share their API groups with Fairlead.
type refreshingMapper struct {
	meta.RESTMapper
	// versions returns the versions of an API group, with the preferred one first.
	versions  func(group string) ([]string, error)
	resources func(groupVersion string) (*metav1.APIResourceList, error)
	// preferred maps a schema.GroupKind to its version.
	preferred *cache.Expiring
}

// newRESTMapper returns the manager's mapper from kinds to API resources, which is safe for concurrent use.
// Unlike controller-runtime's default, it notices CRDs that are installed later with a new version, as those of
// Cluster API providers often are. It also makes repeated lookups of a missing kind cheap.
func newRESTMapper(cfg *rest.Config, h *http.Client) (meta.RESTMapper, error) {
	m, err := apiutil.NewDynamicRESTMapper(cfg, h)
	if err != nil {
		return nil, err
	}
	hub, err := discovery.NewDiscoveryClientForConfigAndClient(cfg, h)
	if err != nil {
		return nil, err
	}
	versions := func(group string) ([]string, error) {
		if group == "" { // The core group has only one version.
			return []string{"v1"}, nil
		}
		g := &metav1.APIGroup{}
		// The RESTMapper interface does not pass a context.
		err := hub.RESTClient().Get().AbsPath("apis", group).Do(context.Background()).Into(g)
		switch {
		case apierrors.IsNotFound(err):
			return nil, nil
		case err != nil:
			return nil, fmt.Errorf("discovering API group %s in the hub: %w", group, err)
		}
		return versionsOf(g), nil
	}
	refreshing := refreshingMapper{
		RESTMapper: m,
		versions:   versions,
		resources:  hub.ServerResourcesForGroupVersion,
		preferred:  cache.NewExpiring(),
	}
	return &pollingMapper{refreshingMapper: refreshing, missing: lru.New(maxMissingKinds)}, nil
}

// versionsOf returns the versions of an API group, with the preferred one first.
func versionsOf(g *metav1.APIGroup) []string {
	out := []string{g.PreferredVersion.Version}
	for _, v := range g.Versions {
		if v.Version != out[0] {
			out = append(out, v.Version)
		}
	}
	return out
}

// RESTMapping implements meta.RESTMapper. If no version is given, it uses the most preferred one that
// has the kind.
func (k refreshingMapper) RESTMapping(kind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	if len(versions) > 0 {
		return k.RESTMapper.RESTMapping(kind, versions...)
	}
	if version, cached := k.preferred.Get(kind); cached {
		return k.RESTMapper.RESTMapping(kind, version.(string))
	}

	version, err := k.firstServed(kind, nil)
	if err != nil {
		return nil, err
	}
	if version == "" {
		return nil, &meta.NoKindMatchError{GroupKind: kind}
	}
	k.preferred.Set(kind, version, preferredVersionTTL)
	return k.RESTMapper.RESTMapping(kind, version)
}

// firstServed returns the first of the versions in which the hub serves a kind, or "". If none is
// given, it checks all, in order of preference.
func (k refreshingMapper) firstServed(kind schema.GroupKind, versions []string) (string, error) {
	if len(versions) == 0 || slices.Contains(versions, "") {
		var err error
		versions, err = k.versions(kind.Group)
		if err != nil {
			return "", err
		}
	}

	hasKind := func(r metav1.APIResource) bool { return r.Kind == kind.Kind }
	for _, version := range versions {
		groupVersion := kind.WithVersion(version).GroupVersion().String()
		list, err := k.resources(groupVersion)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("discovering the resources of %s in the hub: %w", groupVersion, err)
		}
		if slices.ContainsFunc(list.APIResources, hasKind) {
			return version, nil
		}
	}
	return "", nil
}

const maxMissingKinds = 64

// pollingMapper makes it cheap to ask repeatedly for a kind that is not installed. The embedded mapper
// rebuilds the mappings of all API groups after each miss.
type pollingMapper struct {
	refreshingMapper
	// missing holds the errors of the lookups that found no match.
	missing *lru.Cache
	// polling serializes the lookups of missing kinds. Several controllers poll the same path, and each
	// would ignore the Retry-After header that another has received.
	polling sync.Mutex
}

// RESTMapping implements meta.RESTMapper. Controllers poll for optional kinds, such as those of Cluster API. If a
// kind was missing before, it checks only that kind's API group, and returns the earlier error if it is still
// missing.
func (p *pollingMapper) RESTMapping(kind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	key := kind.WithVersion(strings.Join(versions, ","))
	if noMatch, ok := p.missing.Get(key); ok {
		p.polling.Lock()
		defer p.polling.Unlock()
		if served, err := p.firstServed(kind, versions); err == nil && served == "" {
			return nil, noMatch.(error)
		}
	}

	mapping, err := p.refreshingMapper.RESTMapping(kind, versions...)
	// After any other error, a missing kind stays missing, so that its lookups stay serialized.
	switch {
	case err == nil:
		p.missing.Remove(key)
	case meta.IsNoMatchError(err):
		p.missing.Add(key, err)
	}
	return mapping, err
}
