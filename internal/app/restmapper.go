package app

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
	"k8s.io/utils/lru"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// refreshingMapper repeats API discovery before it reports that a kind does not exist. The embedded
// mapper caches the versions of each group, so it misses CRDs that are installed later with a new
// version. This is common for Cluster API providers, which share an API group with Fairlead.
type refreshingMapper struct {
	meta.RESTMapper
	versions func(group string) ([]string, error)
}

// newRESTMapper is a controller-runtime MapperProvider. The mapper is safe for concurrent use.
func newRESTMapper(cfg *rest.Config, h *http.Client) (meta.RESTMapper, error) {
	m, err := apiutil.NewDynamicRESTMapper(cfg, h)
	if err != nil {
		return nil, err
	}
	hub, err := discovery.NewDiscoveryClientForConfigAndClient(cfg, h)
	if err != nil {
		return nil, err
	}
	refreshing := refreshingMapper{m, func(group string) ([]string, error) {
		if group == "" { // The core group has only one version.
			return nil, nil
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
	}}
	return &pollingMapper{refreshingMapper: refreshing, resources: hub.ServerResourcesForGroupVersion, missing: lru.New(maxMissingKinds)}, nil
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

// RESTMapping implements meta.RESTMapper. If no version is given, it tries all served versions in
// order of preference.
func (k refreshingMapper) RESTMapping(kind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	found, missing := k.RESTMapper.RESTMapping(kind, versions...)
	if len(versions) > 0 || !meta.IsNoMatchError(missing) {
		return found, missing
	}
	served, err := k.versions(kind.Group)
	if err != nil {
		return nil, err
	}
	for _, v := range served {
		if found, err := k.RESTMapper.RESTMapping(kind, v); !meta.IsNoMatchError(err) {
			return found, err
		}
	}
	return nil, missing
}

const maxMissingKinds = 64

// pollingMapper makes it cheap to ask repeatedly for a kind that is not installed. The embedded mapper
// rebuilds the mappings of all API groups after each miss.
type pollingMapper struct {
	refreshingMapper
	resources func(groupVersion string) (*metav1.APIResourceList, error)
	// missing holds the errors of the lookups that found no match.
	missing *lru.Cache
	// polling serializes the lookups of missing kinds. Several controllers poll the same path, and each
	// would ignore the Retry-After header that another has received.
	polling sync.Mutex
}

// RESTMapping implements meta.RESTMapper.
func (p *pollingMapper) RESTMapping(kind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	key := kind.WithVersion(strings.Join(versions, ","))
	if noMatch, ok := p.missing.Get(key); ok {
		p.polling.Lock()
		defer p.polling.Unlock()
		if p.isAbsent(kind, versions) {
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

// isAbsent reports whether the hub confirms that it serves a kind in none of the versions. If none is
// given, it checks all.
func (p *pollingMapper) isAbsent(kind schema.GroupKind, versions []string) bool {
	if len(versions) == 0 || slices.Contains(versions, "") {
		var err error
		versions, err = p.versions(kind.Group)
		if err != nil {
			return false
		}
	}

	hasKind := func(r metav1.APIResource) bool { return r.Kind == kind.Kind }
	for _, version := range versions {
		list, err := p.resources(kind.WithVersion(version).GroupVersion().String())
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil || slices.ContainsFunc(list.APIResources, hasKind) {
			return false
		}
	}
	return true
}
