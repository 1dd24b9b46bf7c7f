//go:build long

package providers_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// registerSelfAsTenant makes the hub its own tenant, with a Node, an agent, an AddressPool and a
// proxy. The proxy maps 192.0.2.0/24 to the hub's loopback subnet.
func (h *hub) registerSelfAsTenant(t *testing.T) {
	t.Helper()
	const name = "own"
	h.Install(t, rbac.InstallTenant)
	kubetest.StartNodes(t, h.ControlPlane, "node-1")
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{h.Subnet().String()}}}
	h.Create(t, tenant,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "reserved"}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{"192.0.2.100-192.0.2.101"}, Requestable: true}},
		&v1alpha1.LoadBalancerClass{
			ObjectMeta: metav1.ObjectMeta{Name: "edge", Annotations: map[string]string{v1alpha1.AnnotationDefaultClass: "true"}},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"reserved"}},
		},
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: "edge-1"}})
	kubetest.Wait(t, h.API, tenant, "ready", func(o *v1alpha1.Tenant) error {
		if !meta.IsStatusConditionTrue(o.Status.Conditions, "Ready") {
			return fmt.Errorf("got %+v", o.Status.Conditions)
		}
		return nil
	})
	fairlead := h.manager.Command().Path
	kubetest.StartProcess(t, testkit.Command{Name: "proxy", Path: fairlead, Args: []string{
		"proxy", "--dataplane=builtin", "--http-dataplane=builtin",
		"--announce=false", "--name=edge-1", "--pool=edge", "--allow-targets=127.0.0.0/8", "--kubeconfig=" + h.KubeconfigFor(t, v1alpha1.ProxyNamespace, "edge-1"),
		"--bind-as=192.0.2.0/24=" + netip.PrefixFrom(h.Address(0), 24).String(),
	}})
	kubetest.StartProcess(t, testkit.Command{Name: "agent", Path: fairlead, Args: []string{
		"agent", "--kubeconfig=" + h.KubeconfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount),
		"--hub-kubeconfig=" + h.KubeconfigFor(t, name, v1alpha1.AgentServiceAccount), "--hub-namespace=" + name,
	}})
}

// testAPIServerExample checks that Services get their requested addresses, and that Services in
// different namespaces can share one.
func testAPIServerExample(t *testing.T, h *hub) {
	for _, pod := range []metav1.ObjectMeta{
		{Namespace: metav1.NamespaceSystem, Name: "kube-apiserver", Labels: map[string]string{"component": "kube-apiserver"}},
		{Namespace: metav1.NamespaceDefault, Name: "web", Labels: map[string]string{"app": "web"}},
	} {
		h.Ensure(t, &corev1.Pod{ObjectMeta: pod, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "echo", Image: "hollow"}}}})
	}
	services := h.createExample(t, metav1.NamespaceDefault, "api-server.yaml")
	internal, external := services[0], services[1]
	web := h.createExample(t, metav1.NamespaceDefault, "shared-address.yaml")[0]
	h.waitForService(t, internal, "192.0.2.100", "kube-apiserver")
	h.waitForService(t, external, "192.0.2.101", "kube-apiserver")
	h.waitForService(t, web, "192.0.2.100", "web")
	h.remove(t, nil, internal, external, web)
}

// testControlPlaneExample checks that the allocated address becomes the Cluster's endpoint.
func testControlPlaneExample(t *testing.T, h *hub) {
	cluster := h.createAnnotatedCluster(t, metav1.NamespaceDefault)
	h.createExample(t, metav1.NamespaceDefault, "cluster-api/control-plane.yaml")
	l := exampleLoadBalancer(metav1.NamespaceDefault)
	waitForConditions(t, h, l, "Programmed=True/Programmed", "EndpointPublished=True/Published")
	h.remove(t, nil, l, cluster)
}

// waitForService waits until a Service has the given address and the named Pod responds there.
func (h *hub) waitForService(t *testing.T, u *unstructured.Unstructured, want, pod string) {
	t.Helper()
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: u.GetNamespace(), Name: u.GetName()}}
	kubetest.Wait(t, h.API, s, "to be served at "+want, func(s *corev1.Service) error {
		in := s.Status.LoadBalancer.Ingress
		if len(in) != 1 || in[0].IP != want {
			return fmt.Errorf("got ingress %+v, conditions %+v", in, s.Status.Conditions)
		}
		return nil
	})
	a := netip.MustParseAddr(s.Status.LoadBalancer.Ingress[0].IP).As4()
	poll.Eventually(t, waitTimeout, "a Pod to answer for Service "+s.Name, func(ctx context.Context) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.hostPort(a[3], int(s.Spec.Ports[0].Port)), nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		var responder testkit.Response
		if err := errors.Join(json.NewDecoder(resp.Body).Decode(&responder), resp.Body.Close()); err != nil {
			return err
		}
		if responder.Pod != pod {
			return fmt.Errorf("response from the wrong Pod: %+v", responder)
		}
		return nil
	})
}
