package servicespec_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestProxyProtocolPerPort(t *testing.T) {
	for ports, want := range map[string][]string{
		"":      {"https", "https check", "ssh", "ssh check"},
		"https": {"https", "https check"},
		"443":   {"https", "https check"},
		"http3": nil,
	} {
		s := web(annotated("fairlead.dev/proxy-protocol", "V2"), annotated("fairlead.dev/proxy-protocol-ports", ports))
		s.Spec.Ports = []v1.ServicePort{
			{Name: "https", Port: 443, NodePort: 30001}, {Name: "http3", Port: 443, Protocol: v1.ProtocolUDP, NodePort: 30001}, {Name: "ssh", Port: 22, NodePort: 30002},
		}
		l, address := proxytest.LoadBalancer("shop", "web", "192.0.2.7")
		address.Spec.Holders[0].Ports = []string{"TCP/22", "TCP/443", "UDP/443"}
		class := proxytest.Class()
		w := servicespec.Build("", s, class.Name, nil)
		l.Spec = w.Spec
		snapshot := translate.Build(translate.Objects{
			LoadBalancers: []*clusterv1.LoadBalancer{l}, Classes: []*v1alpha1.LoadBalancerClass{class}, Addresses: []*v1alpha1.Address{address},
		}, translate.Options{ProxyPool: class.Spec.Proxy.Pool}).Tenants["shop"]
		var got []string
		for _, f := range snapshot.Frontends {
			if f.ProxyProtocol == 2 {
				got = append(got, f.Name)
			}
			if snapshot.Pools[f.Pool].Check.ProxyProtocol == 2 {
				got = append(got, fmt.Sprint(f.Name, " check"))
			}
		}
		slices.Sort(got)
		if len(snapshot.Frontends) != 3 || !slices.Equal(got, want) || (len(w.Problems) > 0) != (want == nil) {
			t.Errorf("ports %q: %d frontends, problems %+v, header on %q, want %q", ports, len(snapshot.Frontends), w.Problems, got, want)
		}
	}
}

func TestProxyProtocolWithoutTCPPortIsReported(t *testing.T) {
	s := web(annotated("fairlead.dev/proxy-protocol", "V2"))
	s.Spec.Ports[0].Protocol = v1.ProtocolUDP
	if w := servicespec.Build("", s, "", nil); len(w.Spec.Ports) != 1 || len(w.Problems) != 1 || w.Problems[0].Reason != feedback.ReasonSettingIgnored {
		t.Errorf("got %+v, want a served Service with a warning", w)
	}
}

func TestIdleTimeoutAnnotation(t *testing.T) {
	w := servicespec.Build("", web(annotated("fairlead.dev/idle-timeout", "10m")), "", nil)
	if d := w.Spec.IdleTimeout; d == nil || d.Duration != 10*time.Minute {
		t.Errorf("idle timeout = %v, want 10m", d)
	}
	w = servicespec.Build("", web(annotated("fairlead.dev/idle-timeout", "10")), "", nil)
	if w.Spec.IdleTimeout != nil || len(w.Problems) != 1 || len(w.Spec.Ports) == 0 {
		t.Errorf("got %+v, want a served Service with one problem", w)
	}
}

func web(change ...func(*v1.Service)) *v1.Service {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "u-1", Annotations: map[string]string{}},
		Spec: v1.ServiceSpec{
			Type:  v1.ServiceTypeLoadBalancer,
			Ports: []v1.ServicePort{{Name: "http", Protocol: v1.ProtocolTCP, Port: 80, NodePort: 31080}},
		},
	}
	for _, c := range change {
		c(s)
	}
	return s
}

func annotated(key, value string) func(*v1.Service) {
	return func(s *v1.Service) { s.Annotations[key] = value }
}
