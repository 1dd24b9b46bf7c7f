package externallb

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func settingsTrusting(cidr string) *v1alpha1.ExternalLoadBalancer {
	return &v1alpha1.ExternalLoadBalancer{ProxyProtocol: &v1alpha1.ExternalProxyProtocol{
		Annotations:    map[string]string{"example.com/proxy-protocol": "true"},
		TrustedProxies: []string{cidr},
	}}
}

func TestSourceAddressIsKnownOnlyIfPreserved(t *testing.T) {
	type ingress = []corev1.LoadBalancerIngress
	for name, c := range map[string]struct {
		mode    v1alpha1.ClientAddressMode
		policy  corev1.ServiceExternalTrafficPolicy
		ingress ingress
		want    string
	}{
		"undeclared":         {"", "Local", ingress{{IP: "192.0.2.1", IPMode: new(corev1.LoadBalancerIPModeVIP)}}, clientUndeclared},
		"declared preserved": {"Preserved", "Local", ingress{{Hostname: "lb.test"}}, ""},
		"declared hidden":    {"Hidden", "Local", ingress{{IP: "192.0.2.1"}}, clientHidden},
		"changed policy":     {"Preserved", "Cluster", ingress{{IP: "192.0.2.1"}}, clientMasqueraded},
	} {
		service := &corev1.Service{Spec: corev1.ServiceSpec{ExternalTrafficPolicy: c.policy}}
		service.Status.LoadBalancer.Ingress = c.ingress
		if got := whySourceIsHidden(&v1alpha1.ExternalLoadBalancer{ClientAddress: c.mode}, service); got != c.want || len(got) > 200 {
			t.Errorf("%s: got %q, want %q within the API's limit", name, got, c.want)
		}
	}
}

func TestClientIsUnknownIfOtherHostsAreTrusted(t *testing.T) {
	scheme := runtime.NewScheme()
	kinds := runtime.NewSchemeBuilder(corev1.AddToScheme, v1alpha1.AddToScheme)
	if err := kinds.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(
		&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: "node"},
			Spec:       corev1.NodeSpec{PodCIDRs: []string{"10.2.0.0/24"}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: "10.1.0.1"}}},
		},
		&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.3.0.0/16"}}},
	).Build()
	checker := &clientChecker{cache: hub, api: hub}
	service := &corev1.Service{}
	setProxyProtocol(service, settingsTrusting("10.0.0.0/24").ProxyProtocol)

	for cidr, want := range map[string]string{"10.0.0.0/24": "", "10.1.0.0/24": "Nodes", "10.2.0.0/16": "Pods", "10.3.1.0/24": "Tenant"} {
		var got v1alpha1.AddressExternal
		if err := checker.describe(t.Context(), settingsTrusting(cidr), service, &got); err != nil {
			t.Fatal(err)
		}
		if got.ProxyProtocolFrom[0] != cidr || !strings.Contains(got.ClientUnknown, want) || want == "" && got.ClientUnknown != "" {
			t.Errorf("%s: got %+v, want the cause %q", cidr, got, want)
		}
	}
}

func TestPoolEditDoesNotToggleProxyProtocol(t *testing.T) {
	settings := settingsTrusting("10.0.0.0/24")
	service := &corev1.Service{}
	if keptProxyProtocol(settings, service) != nil {
		t.Error("an existing Service starts to use the PROXY protocol")
	}

	setProxyProtocol(service, settings.ProxyProtocol)
	if keptProxyProtocol(&v1alpha1.ExternalLoadBalancer{}, service) == nil {
		t.Error("an existing Service stops using the PROXY protocol")
	}
}
