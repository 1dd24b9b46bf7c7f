package manager_test

import (
	"fmt"
	"os"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func newUnstructured(version, kind, namespace, name string, fields map[string]any) *unstructured.Unstructured {
	u := &unstructured.Unstructured{Object: fields}
	u.SetAPIVersion(version)
	u.SetKind(kind)
	u.SetNamespace(namespace)
	u.SetName(name)
	return u
}

// testProxyFencing checks that the manager marks a proxy as out of service (spec.fenced) only if
// its Lease has expired and the Machine that hosted it is gone.
func testProxyFencing(h *hub) {
	h.proxyLease = 10 * renewInterval
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.200/30")
	there, gone, alive := h.startFakeProxy("there"), h.startFakeProxy("gone"), h.startFakeProxy("alive")
	touch := func(s *fakeProxy) {
		h.t.Helper()
		h.update(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: s.name}}, func(o client.Object) {
			o.(*v1alpha1.Proxy).Spec.MachineRef = &v1alpha1.MachineReference{Namespace: h.name, Name: s.name}
			o.SetLabels(map[string]string{"look": o.GetResourceVersion()})
		})
	}
	for _, s := range []*fakeProxy{there, gone, alive} {
		s.catchUp()
		touch(s)
	}
	there.stopRenewing() // let both Leases expire
	gone.stopRenewing()
	h.Create(h.t, newUnstructured("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", "machines.cluster.x-k8s.io", map[string]any{
		"metadata": map[string]any{"annotations": map[string]any{"api-approved.kubernetes.io": "https://github.com/kubernetes-sigs/cluster-api"}},
		"spec": map[string]any{
			"group": "cluster.x-k8s.io", "scope": "Namespaced", "names": map[string]any{"kind": "Machine", "plural": "machines"},
			"versions": []any{map[string]any{"name": "v1beta2", "served": true, "storage": true, "schema": map[string]any{"openAPIV3Schema": map[string]any{"type": "object"}}}},
		},
	}))
	poll.Eventually(h.t, waitTimeout, "a Machine to be created", func(ctx ctx) error {
		return h.API.Create(ctx, newUnstructured("cluster.x-k8s.io/v1beta2", "Machine", h.name, there.name, map[string]any{}))
	})
	fenced := func(p *v1alpha1.Proxy) error {
		if p.Spec.Fenced == nil || p.Spec.Fenced.By != "fairlead-manager" || !strings.Contains(p.Spec.Fenced.Reason, h.name+"/"+p.Name) {
			return fmt.Errorf("fenced: %+v", p.Spec.Fenced)
		}
		return nil
	}
	// The manager reconciles the three Proxies in order. Once it has marked the last one as out of
	// service (spec.fenced), it has also reconciled the first two.
	px := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: gone.name}}
	poll.Eventually(h.t, waitTimeout, "a proxy without its Machine to be fenced", func(ctx ctx) error {
		touch(there)
		touch(alive)
		touch(gone)
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(px), px); err != nil {
			return err
		}
		return fenced(px)
	})
	for _, s := range []*fakeProxy{there, alive} {
		if err := h.API.Get(h.t.Context(), client.ObjectKey{Name: s.name}, px); err != nil || px.Spec.Fenced != nil {
			h.t.Errorf("%s: %v, fenced: %v", s.name, err, px.Spec.Fenced)
		}
	}
	poll.Eventually(h.t, waitTimeout, "the Machine to be deleted", func(ctx ctx) error {
		return h.API.Delete(ctx, newUnstructured("cluster.x-k8s.io/v1beta2", "Machine", h.name, there.name, map[string]any{}))
	})
	touch(there)
	kubetest.Wait(h.t, h.API, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: there.name}}, "fenced", fenced)

	// A proxy Pod is fenced when its Node does not exist.
	manifests, err := os.ReadFile("../../../config/proxy/rbac.yaml")
	kubetest.Must(h.t, err)
	h.Ensure(h.t, kubetest.Namespace(v1alpha1.ProxyPodNamespace))
	for _, text := range strings.Split(string(manifests), "\n---\n") {
		h.Ensure(h.t, kubetest.Parse(h.t, text))
	}
	pod := h.startFakeProxy("pod")
	pod.catchUp()
	px = &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: pod.name}}
	h.update(px, func(o client.Object) { o.SetAnnotations(map[string]string{v1alpha1.AnnotationNode: pod.name}) })
	pod.stopRenewing()
	kubetest.Wait(h.t, h.API, px, "fenced", func(p *v1alpha1.Proxy) error {
		if p.Spec.Fenced == nil || !strings.Contains(p.Spec.Fenced.Reason, "Node "+pod.name) {
			return fmt.Errorf("fenced: %+v", p.Spec.Fenced)
		}
		return nil
	})
}
