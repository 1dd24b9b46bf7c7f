package agent_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func local(s *v1.Service) { s.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal }

func (w *testEnv) answerProbes(status metav1.ConditionStatus) {
	w.manager.set(func(m *fakeManager) { m.direct = status })
}

func (w *testEnv) waitForForwarding(name string, want clusterv1.Forwarding) *clusterv1.LoadBalancer {
	w.Helper()
	return w.waitForLoadBalancer(name, fmt.Sprintf("has forwarding %q", want), func(l *clusterv1.LoadBalancer) error {
		if l.Spec.Forwarding != want || !service.Programmed(l) {
			return fmt.Errorf("got %q with conditions %v", l.Spec.Forwarding, l.Status.Conditions)
		}
		return nil
	})
}

func ipMode(s *v1.Service) v1.LoadBalancerIPMode {
	if len(s.Status.LoadBalancer.Ingress) == 0 {
		return ""
	}
	return ptr.Deref(s.Status.LoadBalancer.Ingress[0].IPMode, "")
}

func (w *testEnv) waitForIPMode(name string, want v1.LoadBalancerIPMode) {
	w.Helper()
	w.waitForService(name, "has ipMode "+string(want), func(s *v1.Service) error {
		if ipMode(s) != want {
			return errors.New("unexpected ipMode")
		}
		return nil
	})
}

func (w *testEnv) expectIPMode(name string, want v1.LoadBalancerIPMode) {
	w.Helper()
	s, err := w.get(w.Context(), name)
	w.must(err)
	if got := ipMode(s); got != want {
		w.Errorf("Service %s has ipMode %q, want %q", name, got, want)
	}
}

func TestLocalServiceIsForwardedDirectly(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("auto")
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Spec.TargetType = v1alpha1.TargetTypePod })
	node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "probed"}}
	node.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "10.1.0.1"}}
	w.must(w.tenant.api.Create(t.Context(), node))
	t.Cleanup(func() { w.must(w.tenant.api.Delete(context.Background(), node)) })

	w.answerProbes(metav1.ConditionUnknown)
	w.create("web", class("fairlead.dev/auto"), local)
	if l := w.waitForForwarding("web", clusterv1.ForwardingProbeDirect); targettype.PodSet(&l.Spec) != "" {
		t.Error("the LoadBalancer has Pod targets, want Nodes")
	}
	w.eventually("the probe Service", func(ctx context.Context) error {
		probe, slice := &v1.Service{}, &discoveryv1.EndpointSlice{}
		if err := errors.Join(
			w.tenant.api.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DirectProbeService}, probe),
			w.tenant.api.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DirectProbeService + "-ipv4-0"}, slice),
		); err != nil {
			return err
		}
		if ipMode(probe) != v1.LoadBalancerIPModeVIP || probe.Status.LoadBalancer.Ingress[0].IP != lb.DirectProbeAddress(false).String() {
			return fmt.Errorf("got status %+v", probe.Status)
		}
		return nil
	})
	w.expectIPMode("web", "")

	w.answerProbes(metav1.ConditionTrue)
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	w.expectIPMode("web", v1.LoadBalancerIPModeVIP)

	// Neither a failure nor the loss of the LoadBalancer changes the mode.
	w.answerProbes(metav1.ConditionFalse)
	w.stop()
	w.must(w.hub.api.Delete(t.Context(), w.waitForForwarding("web", clusterv1.ForwardingDirect)))
	w.waitForLBDeleted("web")
	w.start()
	w.waitForForwarding("web", clusterv1.ForwardingDirect)
	w.expectIPMode("web", v1.LoadBalancerIPModeVIP)

	w.patch("web", `{"spec":{"externalTrafficPolicy":"Cluster"}}`)
	w.waitForIPMode("web", v1.LoadBalancerIPModeProxy)
	w.waitForForwarding("web", "")

	w.answerProbes(metav1.ConditionUnknown)
	w.patch("web", `{"spec":{"externalTrafficPolicy":"Local"}}`)
	w.waitForForwarding("web", clusterv1.ForwardingProbeDirect)
}

// Without kube-proxy's rules, the packets would reach a node port or a hostPort with the same number.
func TestServiceThatKubeProxyIgnoresUsesNAT(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("auto")
	w.answerProbes(metav1.ConditionTrue)

	for name, metadata := range map[string]string{
		"other-proxy": `"labels":{"service.kubernetes.io/service-proxy-name":""}`,
		"headless":    `"labels":{"service.kubernetes.io/headless":""}`,
		"no-class":    `"labels":{"service.kubernetes.io/service-proxy-name":"x"},"annotations":{"fairlead.dev/class":"missing"}`,
	} {
		w.create(name, annotate(v1alpha1.AnnotationClass, "auto"), local)
		w.waitForIPMode(name, v1.LoadBalancerIPModeVIP)

		w.patch(name, `{"metadata":{`+metadata+`}}`)
		w.waitForForwarding(name, "")
	}
	w.waitForIPMode("other-proxy", v1.LoadBalancerIPModeProxy)
	w.expectNote("other-proxy", "SourceNAT", "service-proxy-name")
}

func TestOwnerSelectsNATAndKeepsLocal(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("auto")
	w.answerProbes(metav1.ConditionTrue)
	w.create("web", class("fairlead.dev/auto"), local)
	w.waitForIPMode("web", v1.LoadBalancerIPModeVIP)

	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/forwarding":"NAT"}}}`)
	w.waitForIPMode("web", v1.LoadBalancerIPModeProxy)
	if l := w.waitForForwarding("web", ""); targettype.PodSet(&l.Spec) != "" || l.Spec.HealthCheck == nil {
		t.Errorf("got spec %+v, want Node targets with the Service's health check", l.Spec)
	}

	w.answerProbes(metav1.ConditionUnknown)
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/forwarding":null}}}`)
	w.waitForForwarding("web", clusterv1.ForwardingProbeDirect)
}

func TestFallbackLastsUntilUserRetries(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("auto")
	w.create("web", class("fairlead.dev/auto"), local)
	w.expectNote("web", "SourceNAT", "another subnet", "ipBlock", v1alpha1.AnnotationProbeDirect, v1alpha1.AnnotationProxyProtocol)
	w.expectIPMode("web", v1.LoadBalancerIPModeProxy)

	w.stop()
	w.answerProbes(metav1.ConditionTrue)
	w.start()
	w.patch("web", port81)
	if l := w.waitForLoadBalancer("web", "has port 81", hasPort81); l.Spec.Forwarding != "" {
		t.Errorf("got forwarding %q after a restart, want NAT", l.Spec.Forwarding)
	}

	// The Nodes must accept the address before the proxies send clients to it.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/probe-direct-forwarding":"1"}}}`)
	w.waitForForwarding("web", clusterv1.ForwardingDirect)
	w.expectIPMode("web", v1.LoadBalancerIPModeVIP)
	w.waitForCondition("web", clusterv1.ReasonProgrammed)

	w.patch("web", `{"spec":{"type":"ClusterIP","externalTrafficPolicy":null}}`)
	w.waitForReleased("web")
	s, err := w.get(t.Context(), "web")
	w.must(err)
	if direct, ok := s.Annotations[v1alpha1.AnnotationDirectAddresses]; ok {
		t.Errorf("the released Service still lists the direct addresses %q", direct)
	}
}

func TestAdoptedLocalServiceKeepsVIP(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("auto")
	w.stop()
	s := w.create("web", annotate(v1alpha1.AnnotationClass, "auto"), local)
	w.must(w.tenant.api.Status().Patch(t.Context(), s, jsonMerge(`{"status":{"loadBalancer":{"ingress":[{"ip":"203.0.113.9"}]}}}`)))

	w.answerProbes(metav1.ConditionUnknown)
	w.start()
	w.waitForForwarding("web", clusterv1.ForwardingProbeDirect)
	w.expectIPMode("web", v1.LoadBalancerIPModeVIP)

	w.answerProbes(metav1.ConditionTrue)
	w.waitForForwarding("web", clusterv1.ForwardingDirect)
	w.waitForCondition("web", clusterv1.ReasonProgrammed)
	w.expectIPMode("web", v1.LoadBalancerIPModeVIP)
}

func TestHubServiceIsDirectWithoutNodePorts(t *testing.T) {
	w := newTestEnv(t)
	w.stop()
	w.createProxyClass("auto")
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Spec.AllowHubNodes = true })
	w.start()
	withoutNodePorts := func(s *v1.Service) { s.Spec.AllocateLoadBalancerNodePorts = ptr.To(false) }

	w.create("fallback", class("fairlead.dev/auto"), local, withoutNodePorts)
	w.waitForIPMode("fallback", v1.LoadBalancerIPModeProxy)
	if l := w.waitForForwarding("fallback", ""); targettype.PodSet(&l.Spec) == "" {
		t.Errorf("got %+v after a failed probe, want Pod targets", l.Spec)
	}

	w.answerProbes(metav1.ConditionTrue)
	w.create("web", class("fairlead.dev/auto"), local, withoutNodePorts)
	w.waitForIPMode("web", v1.LoadBalancerIPModeVIP)
	if l := w.waitForForwarding("web", clusterv1.ForwardingDirect); len(l.Spec.Ports) != 1 || targettype.PodSet(&l.Spec) != "" {
		t.Errorf("got %+v, want one port with Node targets", l.Spec)
	}

	w.patch("web", `{"metadata":{"labels":{"service.kubernetes.io/service-proxy-name":"other"}}}`)
	w.waitForForwarding("web", "")
}
