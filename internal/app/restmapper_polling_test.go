package app

import (
	"errors"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/lru"
)

func TestMissingKindIsMappedOnceDiscoveryListsIt(t *testing.T) {
	kind := schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Machine"}
	mappings := meta.NewDefaultRESTMapper(nil)
	served := &metav1.APIResourceList{}
	mapper := pollingMapper{
		refreshingMapper: refreshingMapper{
			RESTMapper: mappings,
			resources:  func(string) (*metav1.APIResourceList, error) { return served, nil },
		},
		missing: lru.New(1),
	}
	isMissing := func() bool {
		_, err := mapper.RESTMapping(kind.GroupKind(), kind.Version)
		return meta.IsNoMatchError(err)
	}

	if !isMissing() {
		t.Fatal("found a kind that is not installed")
	}
	mappings.Add(kind, meta.RESTScopeNamespace)
	if !isMissing() {
		t.Error("asked the embedded mapper again, although discovery does not list the kind")
	}
	served.APIResources = []metav1.APIResource{{Kind: kind.Kind}}
	if isMissing() {
		t.Error("did not find the installed kind")
	}
}

// failingMapper fails all lookups with err.
type failingMapper struct {
	meta.RESTMapper
	err error
}

func (f *failingMapper) RESTMapping(schema.GroupKind, ...string) (*meta.RESTMapping, error) {
	return nil, f.err
}

func TestLookupsOfMissingKindStaySerializedDuringOutage(t *testing.T) {
	kind := schema.GroupKind{Group: "example.com", Kind: "Machine"}
	unavailable := errors.New("the hub is unavailable")
	embedded := &failingMapper{err: &meta.NoKindMatchError{GroupKind: kind}}
	polls := 0
	mapper := pollingMapper{
		refreshingMapper: refreshingMapper{
			RESTMapper: embedded,
			resources: func(string) (*metav1.APIResourceList, error) {
				polls++
				return nil, unavailable
			},
		},
		missing: lru.New(1),
	}
	if _, err := mapper.RESTMapping(kind, "v1"); !meta.IsNoMatchError(err) {
		t.Fatalf("got %v, want a no-match error", err)
	}

	embedded.err = unavailable
	for range 2 {
		if _, err := mapper.RESTMapping(kind, "v1"); !errors.Is(err, unavailable) {
			t.Fatalf("got %v, want the hub's error", err)
		}
	}

	if polls != 2 {
		t.Errorf("got %d serialized lookups, want 2", polls)
	}
}
