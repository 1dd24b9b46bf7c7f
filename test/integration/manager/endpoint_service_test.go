package manager_test

import (
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hostedCluster is a Cluster whose ClusterEndpoint refers to the Service of a hosted control plane.
type hostedCluster struct {
	*hub
	cluster  *unstructured.Unstructured
	endpoint *clusterv1.ClusterEndpoint
	service  *corev1.Service
}

func (h *hub) createHostedCluster(name string, kind corev1.ServiceType) *hostedCluster {
	h.t.Helper()
	port := intstr.FromString("api")
	out := &hostedCluster{hub: h, cluster: h.newCluster(name, nil), endpoint: h.newEndpoint(name, name, "", 0)}
	out.endpoint.Spec.ServiceRef = &clusterv1.ServiceReference{Name: name + "-api", Port: &port}
	out.service = &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: name + "-api"}, Spec: corev1.ServiceSpec{
		Type: kind, Ports: []corev1.ServicePort{{Name: "konnectivity", Port: 8132}, {Name: "api", Port: 6443}},
	}}
	h.Create(h.t, out.cluster, out.endpoint, out.service)
	return out
}

func (o *hostedCluster) setIngressIP(address string) {
	o.t.Helper()
	poll.Eventually(o.t, waitTimeout, "Service "+o.service.Name+" to be at "+address, func(ctx ctx) error {
		if err := o.API.Get(ctx, client.ObjectKeyFromObject(o.service), o.service); err != nil {
			return err
		}
		o.service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: address}}
		return o.API.Status().Update(ctx, o.service)
	})
}

// createKubeconfig creates the Cluster's kubeconfig Secret. Once it exists, Fairlead assumes that
// clients depend on the Cluster's current endpoint.
func (o *hostedCluster) createKubeconfig() {
	o.t.Helper()
	o.Create(o.t, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: o.name, Name: o.cluster.GetName() + "-kubeconfig"}})
}

func (o *hostedCluster) expectSurfaced(want string, texts ...string) {
	o.t.Helper()
	message := o.waitForSurfaced(o.endpoint, want)
	for _, text := range texts {
		if !strings.Contains(message, text) {
			o.t.Errorf("%s: message %q does not contain %q", want, message, text)
		}
	}
}

// createForbiddenHostedCluster creates a ClusterEndpoint that refers to a Service that the manager
// may not read, and waits until it reports Forbidden.
func (h *hub) createForbiddenHostedCluster() *hostedCluster {
	h.t.Helper()
	h.update(&rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "fairlead-manager"}}, func(o client.Object) {
		for i, rule := range o.(*rbacv1.ClusterRole).Rules {
			if slices.Contains(rule.Resources, "services") {
				o.(*rbacv1.ClusterRole).Rules[i].Verbs = slices.DeleteFunc(slices.Clone(rule.Verbs), func(v string) bool { return v == "get" })
			}
		}
	})
	out := h.createHostedCluster("hosted", corev1.ServiceTypeLoadBalancer)
	out.expectSurfaced("False/"+clusterv1.ReasonForbidden, "Service hosted-api", "config/rbac/cluster-api")
	return out
}

// testServiceEndpoint checks that the Service's address becomes the Cluster's endpoint once the
// manager can read the Service. It returns the expected number of writes to each Cluster.
func (o *hostedCluster) testServiceEndpoint() map[string]int {
	o.t.Helper()
	o.expectSurfaced("False/"+clusterv1.ReasonServicePending, "Service hosted-api")
	o.waitForEndpoint(o.cluster, ":0")
	o.setIngressIP("192.0.2.200")
	o.expectSurfaced("True/"+clusterv1.ReasonSurfaced, "192.0.2.200:6443", "Service hosted-api")
	o.waitForEndpoint(o.cluster, "192.0.2.200:6443")
	if s := o.endpoint.Status; s.Host != "192.0.2.200" || s.Port != 6443 {
		o.t.Errorf("unexpected status: %+v", s)
	}
	return map[string]int{"hosted": 1}
}

// testHostedControlPlane checks that the management cluster's agent takes a Cluster's endpoint from
// the Service named in the ClusterEndpoint's spec.serviceRef.
func (m *managementFixture) testHostedControlPlane() {
	m.t.Helper()
	o := m.createHostedCluster("hosted", corev1.ServiceTypeLoadBalancer)
	o.expectSurfaced("False/"+clusterv1.ReasonServicePending, "Service hosted-api")
	o.setIngressIP("192.0.2.200")
	o.waitForEndpoint(o.cluster, "192.0.2.200:6443")
	o.expectSurfaced("True/" + clusterv1.ReasonSurfaced)
	o.createKubeconfig()
	o.setIngressIP("192.0.2.201")
	o.expectSurfaced("False/"+clusterv1.ReasonEndpointConflict, "192.0.2.200:6443", "192.0.2.201:6443")
	o.Delete(o.t, o.service)
	o.expectSurfaced("False/"+clusterv1.ReasonServiceNotFound, "keeps 192.0.2.200:6443")
	o.waitForEndpoint(o.cluster, "192.0.2.200:6443")
	o.Delete(o.t, o.cluster)
	o.Delete(o.t, o.endpoint)
}
