package backend

import (
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The status must pass schema validation even with a huge selector and many TargetGroups.
func TestDescribeTruncatesSelectorAndTargets(t *testing.T) {
	req := &Request{LoadBalancer: &clusterv1.LoadBalancer{}, Selection: Selection{Selector: strings.Repeat("example.com/a=b,", 20000)}}
	for i := range 1500 {
		req.Groups = append(req.Groups, v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("group-%04d", i)}})
	}
	s := Describe(req, Status{})
	if len(s.TargetSelector) > 4096 || !strings.HasPrefix(s.TargetSelector, "example.com/a=b,") || !strings.HasSuffix(s.TargetSelector, "…") {
		t.Errorf("got a selector of %d characters, want it truncated to at most 4096", len(s.TargetSelector))
	}
	if len(s.Targets) != 1000 || s.Targets[0].Name != "group-0000" {
		t.Errorf("got %d targets, want the first 1000", len(s.Targets))
	}
}

func TestPortErrorsNamesPortOnce(t *testing.T) {
	for message, want := range map[string]string{
		"Port TCP/9100 of 192.0.2.7 is held by LoadBalancer api.": "PortInUse (Port TCP/9100 of 192.0.2.7 is held by LoadBalancer api)",
		"Address already in use.":                                 "TCP/9100 PortInUse (Address already in use)",
		"Port TCP/91000 is in use.":                               "TCP/9100 PortInUse (Port TCP/91000 is in use)",
	} {
		if got := PortErrors([]clusterv1.PortStatus{{Port: 9100, Protocol: clusterv1.ProtocolTCP, Error: "PortInUse", Message: message}}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDescribeReportsServiceWithoutNodes(t *testing.T) {
	for name, c := range map[string]struct {
		targets []v1alpha1.Target
		want    string
	}{
		"excluded":   {nil, "exclude-from-external-load-balancers"},
		"family":     {[]v1alpha1.Target{{Addresses: []string{"10.0.0.1"}}}, "IPv6"},
		"dual-stack": {[]v1alpha1.Target{{Addresses: []string{"10.0.0.1", "fd00::1"}}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := &clusterv1.LoadBalancer{}
			l.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Service/default/web"}
			l.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}}
			req := &Request{LoadBalancer: l, Class: &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{}}}}
			req.Groups, req.Empty = []v1alpha1.TargetGroup{{Spec: v1alpha1.TargetGroupSpec{Targets: c.targets}}}, c.targets == nil
			reason, message := degraded(req, Status{Addresses: []clusterv1.LoadBalancerAddress{{Value: "192.0.2.1", Family: clusterv1.IPv4}, {Value: "2001:db8::1", Family: clusterv1.IPv6}}})
			if clusterv1.IsTrafficFailure(reason) != (c.want != "") || !strings.Contains(message, c.want) {
				t.Errorf("got %s: %q, want %q", reason, message, c.want)
			}
		})
	}
}

func TestDescribeReportsWeightedBackendWithoutTargets(t *testing.T) {
	present, missing := map[string]string{"app": "present"}, map[string]string{"app": "missing"}
	for name, c := range map[string]struct {
		backend clusterv1.PortBackend
		want    string
	}{
		"with targets":    {clusterv1.PortBackend{Selector: present, Weight: 1}, ""},
		"without targets": {clusterv1.PortBackend{Selector: missing, Weight: 1}, clusterv1.ReasonNoTargets},
		"without traffic": {clusterv1.PortBackend{Selector: missing}, ""},
		"with failover":   {clusterv1.PortBackend{Selector: missing, Weight: 1, Priority: 1}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			req := &Request{LoadBalancer: &clusterv1.LoadBalancer{}}
			req.LoadBalancer.Spec.Ports = []clusterv1.Port{{Port: 80, Backends: []clusterv1.PortBackend{c.backend}}}
			req.Groups = []v1alpha1.TargetGroup{{
				ObjectMeta: metav1.ObjectMeta{Labels: present},
				Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Addresses: []string{"10.0.0.1"}}}},
			}}
			if reason, message := degraded(req, Status{Addresses: []clusterv1.LoadBalancerAddress{{Value: "192.0.2.1", Family: clusterv1.IPv4}}}); reason != c.want {
				t.Errorf("got %q (%s), want %q", reason, message, c.want)
			}
		})
	}
}

func TestControlPlaneDoesNotBecomeReadyOnDuplicateAddress(t *testing.T) {
	l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane}}
	isReadyWith := func(problems ...proxystate.Problem) bool {
		met := Met(clusterv1.ReasonProgrammed, "")
		l.Status = Describe(&Request{LoadBalancer: l}, Status{Allocated: met, Programmed: met, Ignored: problems})
		return meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionReady)
	}
	duplicate := proxystate.Problem{Reason: clusterv1.ReasonDuplicateAddress, Message: "another host answers"}

	if isReadyWith(duplicate) {
		t.Error("a new control plane is Ready although another host has its address")
	}
	if !isReadyWith() {
		t.Error("the control plane is not Ready after the other host has gone")
	}
	if !isReadyWith(duplicate) {
		t.Error("a later conflict, which any host can forge, makes the control plane unready")
	}
}
