package watch

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/model/skew"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
)

func TestClientMarksOnlyUnknownSpecFields(t *testing.T) {
	const (
		harmless = `{"metadata": {"future": 1}, "spec": {}, "status": {"future": 1}},`
		newer    = `{"apiVersion": "fairlead.dev/v1alpha1", "kind": "Route", "spec": {"virtualHosts": [{"future": {}}]}}`
		field    = "spec.virtualHosts[0].future"
	)
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Query().Has("watch") {
			fmt.Fprintf(w, `{"type": "ADDED", "object": %s}`, newer)
			return
		}
		fmt.Fprintf(w, `{"items": [%s]}`, strings.Repeat(harmless, 100)+newer)
	}))
	defer hub.Close()

	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	c, err := NewClient(&rest.Config{Host: hub.URL}, scheme, "edge-1", nil)
	if err != nil {
		t.Fatal(err)
	}
	routes := c.newListWatch(v1alpha1.GroupVersion, "routes", &v1alpha1.RouteList{})
	expect := func(o runtime.Object, want string) {
		t.Helper()
		if got := skew.UnknownOf(o.(Object)).Required; got != want {
			t.Errorf("got the unknown field %q, want %q", got, want)
		}
	}

	list, err := routes.ListWithContext(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	items := list.(*v1alpha1.RouteList).Items
	expect(&items[0], "")
	expect(&items[100], field)

	events, err := routes.WatchWithContext(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer events.Stop()
	expect((<-events.ResultChan()).Object, field)
}

// The API server adds a default to existing objects, which the previous version's proxies would then refuse.
func TestServedSpecsGetNoNewDefaults(t *testing.T) {
	all, err := crd.All()
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, definition := range all {
		plural, _, _ := strings.Cut(definition.GetName(), ".")
		if _, isWatched := ParseResource(plural); !isWatched || plural == Addresses.String() {
			continue
		}
		versions, _, _ := unstructured.NestedSlice(definition.Object, "spec", "versions")
		for _, version := range versions {
			spec, _, _ := unstructured.NestedMap(version.(map[string]any), "schema", "openAPIV3Schema", "properties", "spec")
			got = append(got, defaultedFields(plural, spec)...)
		}
	}
	slices.Sort(got)
	got = slices.Compact(got) // Each API version repeats them.
	want := []string{
		"loadbalancers.properties.ports.items.properties.protocol",
		"tenants",
		"tenants.properties.quota",
		"tenants.properties.quota.properties.addresses",
		"tenants.properties.quota.properties.loadBalancers",
		"tenants.properties.quota.properties.ports",
		"tenants.properties.quota.properties.routes",
		"tenants.properties.quota.properties.targets",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got defaults for %q, want %q; apply new defaults in package translate", got, want)
	}
}

func defaultedFields(path string, node any) (fields []string) {
	children, _ := node.(map[string]any)
	for key, child := range children {
		if key == "default" {
			fields = append(fields, path)
		}
		fields = append(fields, defaultedFields(path+"."+key, child)...)
	}
	return fields
}
