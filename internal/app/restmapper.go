package app

import (
	"context"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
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
	return refreshingMapper{m, func(group string) ([]string, error) {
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
	}}, nil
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
