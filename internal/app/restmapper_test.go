package app

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/cache"
)

// fakeDiscovery serves one kind. Like controller-runtime's mapper, it maps a kind without a version to
// the first version that it ever saw.
type fakeDiscovery struct {
	meta.RESTMapper
	kind schema.GroupKind
	// served holds the kind's versions, oldest first.
	served   []string
	requests int
	err      error
}

func (d *fakeDiscovery) RESTMapping(kind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	if len(versions) == 0 {
		versions = d.served[:1]
	}
	if kind != d.kind || !slices.Contains(d.served, versions[0]) {
		return nil, &meta.NoKindMatchError{GroupKind: kind, SearchedVersions: versions}
	}
	return &meta.RESTMapping{GroupVersionKind: kind.WithVersion(versions[0])}, nil
}

// versions prefers a version that has only other kinds, and then the newest.
func (d *fakeDiscovery) versions(string) ([]string, error) {
	d.requests++
	group := &metav1.APIGroup{PreferredVersion: metav1.GroupVersionForDiscovery{Version: "v1"}}
	for _, version := range slices.Backward(d.served) {
		group.Versions = append(group.Versions, metav1.GroupVersionForDiscovery{Version: version})
	}
	return versionsOf(group), d.err
}

func (d *fakeDiscovery) resources(groupVersion string) (*metav1.APIResourceList, error) {
	if groupVersion == d.kind.Group+"/v1" {
		return &metav1.APIResourceList{}, nil
	}
	return &metav1.APIResourceList{APIResources: []metav1.APIResource{{Kind: d.kind.Kind}}}, nil
}

func TestRESTMapperFollowsThePreferredVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := schema.GroupKind{Group: "controlplane.cluster.x-k8s.io", Kind: "KubeadmControlPlane"}
		hub := &fakeDiscovery{kind: kind, served: []string{"v1beta1"}}
		mapper := refreshingMapper{RESTMapper: hub, versions: hub.versions, resources: hub.resources, preferred: cache.NewExpiring()}
		expectVersion := func(want string) {
			t.Helper()
			if m, err := mapper.RESTMapping(kind); err != nil || m.GroupVersionKind.Version != want {
				t.Fatalf("got %v and error %v, want version %s", m, err, want)
			}
		}

		expectVersion("v1beta1")
		expectVersion("v1beta1")
		if hub.requests != 1 {
			t.Errorf("got %d discovery requests, want 1", hub.requests)
		}

		hub.served = append(hub.served, "v1beta2")
		time.Sleep(preferredVersionTTL)
		expectVersion("v1beta2")

		other := schema.GroupKind{Group: kind.Group, Kind: "FooControlPlane"}
		if _, err := mapper.RESTMapping(other); !meta.IsNoMatchError(err) {
			t.Errorf("unknown kind: got %v, want a no-match error", err)
		}
		hub.err = errors.New("hub unreachable")
		if _, err := mapper.RESTMapping(other); !errors.Is(err, hub.err) {
			t.Errorf("unreachable hub: got %v, want the discovery error", err)
		}
	})
}
