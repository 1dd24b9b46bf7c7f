package schema_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/status"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"
)

// testCLI checks that `fairlead status` and `fairlead explain` can list every kind, read all pages
// of a long list, and report missing permissions.
func testCLI(t *testing.T, h *hub) {
	namespace := h.namespace(t)
	for _, u := range fullObjects(t) {
		h.createWithStatus(t, namespace, u)
	}
	const more = 1100 // The page size is 1000.
	all, ctx := errgroup.WithContext(t.Context())
	all.SetLimit(16)
	for i := range more {
		all.Go(func() error {
			u := &unstructured.Unstructured{Object: map[string]any{
				"apiVersion": "fairlead.dev/v1alpha1", "kind": "TargetGroup", "metadata": map[string]any{"name": fmt.Sprintf("group-%04d", i)},
			}}
			_, err := h.resource(t, u, namespace).Create(ctx, u, metav1.CreateOptions{})
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	hub, err := inspect.NewHub(h.config, scheme)
	if err != nil {
		t.Fatal(err)
	}
	o, err := hub.ReadAll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, g := range o.TargetGroups {
		if g.Namespace == namespace {
			names[g.Name] = true
		}
	}
	if len(names) != more+1 {
		t.Errorf("%d TargetGroups were read, want %d", len(names), more+1)
	}
	if len(o.LoadBalancers) < 2 || len(o.Classes) < 4 || len(o.Pools) < 2 || len(o.Addresses) < 1 || len(o.Tenants) < 1 || len(o.Proxies) < 1 || len(o.Reports) < 1 || len(o.Forbidden) > 0 {
		t.Errorf("read %d LoadBalancers, %d classes, %d pools, %d addresses, %d tenants, %d proxies, %d reports; hidden %v",
			len(o.LoadBalancers), len(o.Classes), len(o.Pools), len(o.Addresses), len(o.Tenants), len(o.Proxies), len(o.Reports), o.Forbidden)
	}
	if v := status.Summarize(o); v.Healthy || v.Totals.Total < 2 {
		t.Errorf("hub without a manager: got totals %+v, want unhealthy and at least 2 LoadBalancers", v.Totals)
	}
	if o, err = hub.ReadNamespace(t.Context(), namespace); err != nil {
		t.Fatal(err)
	}
	e := explain.LoadBalancer(o, types.NamespacedName{Namespace: namespace, Name: "full-class"}, nil)
	var failures []string
	for _, stage := range e.Stages {
		if stage.State.IsFailing() {
			failures = append(failures, stage.Reason)
		}
	}
	if !slices.Equal(failures, []string{"Pending", "ClassNotFound"}) {
		t.Errorf("got %+v, want the missing manager and the missing class", e)
	}

	kubeconfig, err := h.UserKubeconfig("unprivileged")
	if err != nil {
		t.Fatal(err)
	}
	unprivileged, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	if hub, err = inspect.NewHub(unprivileged, scheme); err != nil {
		t.Fatal(err)
	}
	if _, err := hub.ReadAll(t.Context()); err == nil || !strings.Contains(err.Error(), "no permission to list LoadBalancers") {
		t.Errorf("user without permissions: got %v, want a permission error", err)
	}
}
