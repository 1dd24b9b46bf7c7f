package service

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestTunnelRefusesOnlySCTPPorts(t *testing.T) {
	s := &v1.Service{}
	for _, protocol := range []v1.Protocol{v1.ProtocolSCTP, v1.ProtocolUDP} {
		s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Protocol: protocol, Port: 53, TargetPort: intstr.FromInt32(5353)})
	}
	w := BuildForPods("", s, "", nil, nil)
	w.setTunneledPorts(s, nil, true)

	if len(w.Spec.Ports) != 1 || len(w.tunneledPorts) != 1 || w.tunneledPorts[0].Protocol != v1.ProtocolUDP {
		t.Errorf("got ports %v, and %v in the tunnel", w.Spec.Ports, w.tunneledPorts)
	}
	if !slices.ContainsFunc(w.Problems, func(p servicespec.Problem) bool { return strings.Contains(p.Message, "only TCP and UDP") }) {
		t.Errorf("got problems %v", w.Problems)
	}
}

func TestTunnelOverridesNodePortAnnotation(t *testing.T) {
	s := &v1.Service{}
	s.Annotations = map[string]string{v1alpha1.AnnotationTargetType: string(v1alpha1.TargetTypeNodePort)}
	got, problems := targettype.Of(s, targettype.Tunnel, nil)
	if got != v1alpha1.TargetTypePod || len(problems) != 1 || !strings.Contains(problems[0].Message, "remove the annotation") {
		t.Errorf("got %s and %v", got, problems)
	}
}

type tunnelDefaults struct{ syncer.Defaults }

func (tunnelDefaults) Class() string                   { return "edge" }
func (tunnelDefaults) Tenant() *v1alpha1.Tenant        { return nil }
func (tunnelDefaults) TargetType() v1alpha1.TargetType { return targettype.Tunnel }

func (tunnelDefaults) LoadBalancerClass(string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{}}}
}

func TestTunnelRulesOutDirectForwarding(t *testing.T) {
	env := &syncer.Env{Defaults: tunnelDefaults{}, Aliases: struct{ syncer.Aliases }{}}
	r := &adapter{Env: env, writer: syncer.NewWriter(env)}
	s := &v1.Service{Spec: v1.ServiceSpec{
		Type:                  v1.ServiceTypeLoadBalancer,
		ExternalTrafficPolicy: v1.ServiceExternalTrafficPolicyLocal,
		Ports:                 []v1.ServicePort{{Port: 80, NodePort: 30080}},
	}}
	f, obstacle, err := r.planForwarding(t.Context(), s, nil, "")
	if err != nil || f.state != stateNAT || obstacle != obstacleTunnel {
		t.Errorf("got %+v, %q, %v", f, obstacle, err)
	}
}
