package agent_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestEndpointsMustBePodsOfTheNamespace(t *testing.T) {
	const own, foreign, apiServer = "10.244.9.1", "10.244.9.2", "10.96.0.1"
	w := newTestEnv(t)
	allowExternal := func(namespaces string) {
		w.patchTenant(`{"spec":{"externalEndpointNamespaces":` + namespaces + `}}`)
	}
	createPod := func(namespace, address string) {
		account := &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "default"}}
		w.must(client.IgnoreAlreadyExists(w.tenant.api.Create(t.Context(), account)))

		pod := &v1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, GenerateName: "web-"},
			Spec:       v1.PodSpec{Containers: []v1.Container{{Name: "web", Image: "web"}}},
		}
		w.must(w.tenant.api.Create(t.Context(), pod))
		pod.Status.PodIP = address
		pod.Status.PodIPs = []v1.PodIP{{IP: address}}
		w.must(w.tenant.api.Status().Update(t.Context(), pod))
	}
	waitForTargets := func(want ...string) {
		t.Helper()
		w.eventually(fmt.Sprint("the targets ", want), func(ctx context.Context) error {
			list := &v1alpha1.TargetGroupList{}
			if err := w.hub.api.List(ctx, list, client.InNamespace(w.hubNamespace), client.HasLabels{v1alpha1.LabelPods}); err != nil {
				return err
			}

			var got []string
			for _, g := range list.Items {
				for _, target := range g.Spec.Targets {
					got = append(got, target.Addresses...)
				}
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				return fmt.Errorf("got %v", got)
			}
			return nil
		})
	}

	allowExternal("null")
	createPod(metav1.NamespaceDefault, foreign)
	w.create("web")
	w.waitForReason("web", clusterv1.ReasonProgrammed)

	t.Log("A node port would forward to every endpoint, so the Service closes.")
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "web", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{own}}, {Addresses: []string{foreign}}, {Addresses: []string{apiServer}}},
	}
	w.must(w.tenant.api.Create(t.Context(), slice))
	w.waitForReason("web", "EndpointNotAllowed")
	w.waitForLoadBalancer("web", "has no ports", func(l *clusterv1.LoadBalancer) error {
		if len(l.Spec.Ports) > 0 {
			return fmt.Errorf("got ports %+v", l.Spec.Ports)
		}
		return nil
	})

	t.Log("With Pod targets, an endpoint is used once it belongs to a Pod of the namespace.")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/target-type":"Pod"}}}`)
	createPod(w.namespace, own)
	waitForTargets(own)

	allowExternal(`["` + w.namespace + `"]`)
	waitForTargets(own, foreign, apiServer)
}

func TestCompanionDoesNotForwardToForeignEndpoints(t *testing.T) {
	w := newIngressEnv(t)
	w.updateTenant(func(tenant *v1alpha1.Tenant) { tenant.Spec.ExternalEndpointNamespaces = nil })
	w.create("web", func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeClusterIP })
	ing, route := w.createIngress("shop", "web")
	w.waitFor(w.hub, route, "a backend", func() bool { return len(route.Spec.Backends) == 1 })

	companions := &v1.ServiceList{}
	w.must(w.tenant.api.List(t.Context(), companions, client.InNamespace(w.namespace), client.HasLabels{v1alpha1.LabelCompanionOf}))
	if len(companions.Items) != 1 {
		t.Fatalf("got %d companions, want 1", len(companions.Items))
	}

	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: w.namespace,
			Name:      "injected",
			Labels:    map[string]string{discoveryv1.LabelServiceName: companions.Items[0].Name},
		},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"10.244.9.2"}}},
	}
	w.must(w.tenant.api.Create(t.Context(), slice))
	w.waitFor(w.hub, route, "no backend", func() bool { return len(route.Spec.Backends) == 0 })
	w.waitForIngressEvent(ing.Name, "EndpointNotAllowed", companions.Items[0].Name)

	w.must(w.tenant.api.Delete(t.Context(), slice))
	w.waitFor(w.hub, route, "a backend", func() bool { return len(route.Spec.Backends) == 1 })

	w.must(w.tenant.api.Delete(t.Context(), ing))
	w.waitForGone(w.tenant, ing)
}
