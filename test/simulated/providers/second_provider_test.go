//go:build long

package providers_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"fairlead.dev/fairlead/examples/foo-provider/api"
	fooconfig "fairlead.dev/fairlead/examples/foo-provider/config"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

// startSecondProvider installs a copy of the FooLoadBalancer CRD under another kind, and runs the
// Foo controller for it until the test ends.
func (h *hub) startSecondProvider(t *testing.T, kind string) {
	t.Helper()
	b, err := fooconfig.Manifests.ReadFile("infrastructure.cluster.x-k8s.io_fooloadbalancers.yaml")
	kubetest.Must(t, err)
	crd, plural := &unstructured.Unstructured{}, strings.ToLower(kind)+"s"
	kubetest.Must(t, yaml.Unmarshal(b, &crd.Object))
	crd.SetName(plural + "." + api.GroupVersion.Group)
	spec := crd.Object["spec"].(map[string]any)
	spec["names"] = map[string]any{"kind": kind, "listKind": kind + "List", "plural": plural, "singular": strings.ToLower(kind)}
	h.installCRD(t, crd)
	if err := testkit.Create(t.Context(), h.RESTConfig(), fstest.MapFS{"role.yaml": {Data: []byte(fmt.Sprintf(`
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: %[1]s, labels: {fairlead.dev/aggregate-to-manager: "true"}}
rules: [{apiGroups: [%[2]s], resources: [%[1]s], verbs: [get, list, watch, create, patch, delete]}]`, plural, api.GroupVersion.Group))}}); err != nil {
		t.Fatal(err)
	}
	scheme := runtime.NewScheme()
	scheme.AddKnownTypeWithName(api.GroupVersion.WithKind(kind), &api.FooLoadBalancer{})
	scheme.AddKnownTypeWithName(api.GroupVersion.WithKind(kind+"List"), &api.FooLoadBalancerList{})
	metav1.AddToGroupVersion(scheme, api.GroupVersion)
	cfg := h.RESTConfig()
	cfg.QPS, cfg.Burst = -1, -1
	mgr, err := ctrl.NewManager(cfg, ctrl.Options{
		Scheme: scheme, NewCache: provider.NewCache,
		Metrics: server.Options{BindAddress: "0"}, Controller: config.Controller{SkipNameValidation: new(true)}, // Allows -count > 1.
	})
	kubetest.Must(t, errors.Join(err, provider.AddToScheme(scheme)))
	o := foo.Options(nil)
	if o.Provider, err = webhook.New(webhook.Options{URL: "http://" + h.hostPort(198, 9090)}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	kubetest.Must(t, provider.Setup(ctx, mgr, o))
	ended := make(chan error, 1)
	go func() { ended <- mgr.Start(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
