package schema_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// generateService returns an unusual but valid Service of the given size.
func generateService(r *rand.Rand, ports, ranges int) *corev1.Service {
	s := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: oneOf(r, "0", strings.Repeat("n", 63)), Annotations: map[string]string{},
			Name: oneOf(r, "a", "a--0", strings.Repeat("a", 63), "a"+strings.Repeat("-", 61)+"z"),
		},
		Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer},
	}
	first := oneOf(r, 1, 65536-ports)
	for i := range ports {
		s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{
			Name: fmt.Sprintf(oneOf(r, "%d", "p-%d", "%063d"), i), Protocol: oneOf(r, corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP),
			Port: int32(first + i), NodePort: int32(30000 + i), TargetPort: oneOf(r, intstr.FromInt32(65535), intstr.FromString("http")),
		})
	}
	for i := range ranges {
		form := oneOf(r, "10.%d.%d.0/24", " 10.%d.%d.7/24 ", "010.%03d.%03d.1/32", "::ffff:10.%d.%d.0/120", "2001:DB8:%d:%d:0::1/64")
		s.Spec.LoadBalancerSourceRanges = append(s.Spec.LoadBalancerSourceRanges, fmt.Sprintf(form, i/256, i%256))
	}
	if r.IntN(2) == 0 {
		s.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
		s.Spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: ptr.To(oneOf[int32](r, 1, 86400))}}
	}
	if r.IntN(2) == 0 {
		s.Spec.ExternalTrafficPolicy, s.Spec.HealthCheckNodePort = corev1.ServiceExternalTrafficPolicyLocal, 32767
	}
	return s
}

// testGeneratedServices checks that the hub accepts whatever the agent builds from a Service.
func testGeneratedServices(t *testing.T, h *hub) {
	namespace, r := h.namespace(t), rand.New(rand.NewPCG(1, 2))
	check := func(s *corev1.Service, w servicespec.Request) {
		t.Helper()
		l := (service.Desired{Request: w}).LoadBalancer(hubname.For(service.Key(s)), nil, "edge")
		l.Namespace = namespace
		if err := h.API.Create(t.Context(), l.DeepCopy(), client.DryRunAll); err != nil {
			t.Errorf("annotations %.40q: %.300v", s.Annotations, err)
		}
		if len(l.Spec.Ports) > 0 && len(l.Spec.SourceRanges) != len(s.Spec.LoadBalancerSourceRanges) {
			t.Errorf("served with %d of %d source ranges", len(l.Spec.SourceRanges), len(s.Spec.LoadBalancerSourceRanges))
		}
	}
	for _, c := range []struct{ ports, ranges, served int }{{1000, 2000, 1000}, {1001, 1, 1000}, {1, 2001, 0}} {
		s := generateService(r, c.ports, c.ranges)
		w := servicespec.Build("", s, "", nil)
		check(s, w)
		failed := slices.ContainsFunc(w.Problems, func(p servicespec.Problem) bool { return p.Fatal || p.Port != 0 })
		if len(w.Spec.Ports) != c.served || failed != (c.served < c.ports) {
			t.Errorf("%+v: got %d ports and problems %+v", c, len(w.Spec.Ports), w.Problems)
		}
	}
	var many []string
	for i := range 20 {
		many = append(many, fmt.Sprint("192.0.2.", i+1))
	}
	for _, key := range []string{
		"fairlead.dev/class", "fairlead.dev/addresses", "fairlead.dev/address-pool", "fairlead.dev/sharing-key",
		"fairlead.dev/drain-timeout", "fairlead.dev/idle-timeout", "fairlead.dev/proxy-protocol", "fairlead.dev/proxy-protocol-ports",
		"metallb.io/loadBalancerIPs", "metallb.io/address-pool", "metallb.io/allow-shared-ip",
	} {
		for _, value := range []string{
			" , ", "Ü /\n", "v2", "1,1,0,65535,65536", "1ns", "-1s", "721h", "::ffff:192.0.2.1,fe80::1%eth0", strings.Repeat("x", 300), strings.Join(many, ","),
		} {
			s := generateService(r, 1+r.IntN(4), r.IntN(4))
			s.Annotations[key] = value
			class := s.Annotations["fairlead.dev/class"]
			check(s, oneOf(r, servicespec.Build("", s, class, nil), servicespec.BuildFronting(s, class, nil), service.BuildForPods("", s, class, nil, nil).Request))
		}
	}
}
