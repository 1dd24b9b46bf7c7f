package manager_test

import (
	"errors"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testExternalService follows a shared external load balancer from its creation to its deletion.
func testExternalService(h *hub) {
	h.Install(h.t, rbac.InstallExternalLoadBalancer)
	h.startManager(app.LeaderElection{})
	pool := h.newPool("198.19.7.1/32")
	pool.Spec.Granularity = v1alpha1.GranularityPort
	pool.Spec.ExternalLoadBalancer = &v1alpha1.ExternalLoadBalancer{}
	h.Create(h.t, pool, h.newClass())
	h.createTenant()
	h.Create(h.t, h.newTargetGroup("10.0.0.1"))
	proxy := h.startFakeProxy("1")
	proxy.run()

	web := h.createLoadBalancer("web", 8080)
	h.waitForExternalPort("198.19.7.1.tcp.8080", clusterv1.ReasonWaitingForService)
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-198-19-7-1"}}
	kubetest.Update(h.t, h.API, service, func(s *corev1.Service) { s.Finalizers = []string{"example.com/cloud"} })
	status := `{"status": {"loadBalancer": {"ingress": [{"hostname": "lb.example.com",
		"ports": [{"protocol": "TCP", "port": 9090, "error": "example.com/TooManyPorts"}]}]}}}`
	kubetest.Must(h.t, h.API.Status().Patch(h.t.Context(), service, client.RawPatch(types.MergePatchType, []byte(status))))
	h.waitForExternalPort("198.19.7.1.tcp.8080", clusterv1.ReasonNoProxies)
	kubetest.Update(h.t, h.API, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: proxy.name}}, func(p *v1alpha1.Proxy) {
		metav1.SetMetaDataAnnotation(&p.ObjectMeta, v1alpha1.AnnotationNode, p.Name)
		p.Spec.Addresses = []string{"192.0.2.1"}
	})
	h.waitForExternalPort("198.19.7.1.tcp.8080", "")
	slice := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: service.Namespace, Name: service.Name + "-ipv4"}}
	kubetest.Wait(h.t, h.API, slice, "a ready endpoint", func(s *discoveryv1.EndpointSlice) error {
		if len(s.Endpoints) != 1 || !*s.Endpoints[0].Conditions.Ready {
			return fmt.Errorf("endpoints = %v", s.Endpoints)
		}
		return nil
	})

	extra := h.createLoadBalancer("extra", 9090)
	h.waitForExternalPort("198.19.7.1.tcp.9090", v1alpha1.ReasonExternalPortRefused)
	kubetest.Wait(h.t, h.API, pool, "Degraded", func(p *v1alpha1.AddressPool) error {
		return checkCondition(p.Status.Conditions, "Degraded=True/ExternalPortRefused")
	})
	address := h.waitForExternalPort("198.19.7.1.tcp.8080", "")
	if len(address.Spec.Public) != 1 || address.Spec.External.Ports[0].NodePort != service.Spec.Ports[0].NodePort {
		h.t.Errorf("public = %v, external = %+v, want the hostname and the first node port", address.Spec.Public, address.Spec.External)
	}

	h.Delete(h.t, extra)
	h.WaitDeleted(h.t, extra)
	h.Delete(h.t, web)
	kubetest.Wait(h.t, h.API, service, "being deleted", func(s *corev1.Service) error {
		if s.DeletionTimestamp == nil {
			return errors.New("no deletion timestamp")
		}
		return nil
	})
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	kubetest.Update(h.t, h.API, service, func(s *corev1.Service) { s.Finalizers = nil })
	h.WaitDeleted(h.t, address)
}

func (h *hub) waitForExternalPort(name, reason string) *v1alpha1.Address {
	h.t.Helper()
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: name}}
	kubetest.Wait(h.t, h.API, address, fmt.Sprintf("a port with reason %q", reason), func(a *v1alpha1.Address) error {
		if e := a.Spec.External; e == nil || len(e.Ports) != 1 || e.Ports[0].Reason != reason {
			return fmt.Errorf("external = %+v", e)
		}
		return nil
	})
	return address
}
