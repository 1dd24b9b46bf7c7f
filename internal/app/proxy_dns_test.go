package app_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// createTargetGroup creates a TargetGroup for the LoadBalancer with the same name.
func (h *hub) createTargetGroup(t *testing.T, name string, addresses ...string) {
	t.Helper()
	h.Create(t, &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{"for": name}},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: name, UID: "uid-" + name, Addresses: addresses}}},
	})
}

// createCustomLoadBalancer creates a LoadBalancer that selects the TargetGroup with the same name.
// mutate can change the LoadBalancer's spec first.
func (h *hub) createCustomLoadBalancer(t *testing.T, name string, mutate func(*clusterv1.LoadBalancerSpec)) {
	t.Helper()
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec:       clusterv1.LoadBalancerSpec{ClassName: "edge", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"for": name}}},
	}
	mutate(&l.Spec)
	h.Create(t, l)
}

// allocate creates an Address. holders maps LoadBalancer names to space-separated ports.
func (h *hub) allocate(t *testing.T, at netip.Addr, holders map[string]string) {
	t.Helper()
	a := &v1alpha1.Address{
		ObjectMeta: metav1.ObjectMeta{Name: strings.ReplaceAll(at.StringExpanded(), ":", "-")},
		Spec:       v1alpha1.AddressSpec{Address: at.String(), Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated},
	}
	for name, ports := range holders {
		a.Spec.Holders = append(a.Spec.Holders, v1alpha1.Holder{Namespace: namespace, Name: name, Ports: strings.Fields(ports)})
	}
	h.Create(t, a)
}

func TestProxyResolvesTargetNames(t *testing.T) {
	h := startHub(t)
	h.startProxy(t, "edge-1", app.ProxyOptions{StateDir: t.TempDir(), Zone: "east"})
	v4, port := h.Address(101), loopback.Port(8080)
	in := func(protocol clusterv1.Protocol, port, target int32) clusterv1.Port {
		return clusterv1.Port{Protocol: protocol, Port: port, TargetPort: target}
	}
	h.createTargetGroup(t, "named", "localhost")
	h.createCustomLoadBalancer(t, "named", func(s *clusterv1.LoadBalancerSpec) {
		s.Ports = []clusterv1.Port{in("TCP", int32(port), int32(h.echo.Port()))}
	})
	h.allocate(t, v4, map[string]string{"named": fmt.Sprintf("TCP/%d", port)})
	poll.Eventually(t, waitTimeout, "a response from the DNS target", func(context.Context) error { return checkEcho(netip.AddrPortFrom(v4, port)) })

	// The proxy reports a target whose DNS name does not resolve.
	h.createTargetGroup(t, "lost", "lost.invalid")
	h.createCustomLoadBalancer(t, "lost", func(s *clusterv1.LoadBalancerSpec) { s.Ports = []clusterv1.Port{in("TCP", int32(port), 80)} })
	h.allocate(t, h.Address(102), map[string]string{"lost": fmt.Sprintf("TCP/%d", port)})
	poll.Eventually(t, waitTimeout, "the unresolved name to be reported", func(ctx context.Context) error {
		r, err := h.report(ctx, "edge-1")
		if err == nil && !slices.ContainsFunc(r.Targets, func(m v1alpha1.ReportedTarget) bool {
			return m.Target == "lost" && m.Address == "lost.invalid" && m.State == v1alpha1.ReportedUnhealthy && m.Message != ""
		}) {
			err = fmt.Errorf("targets: %+v", r.Targets)
		}
		return err
	})
	r, err := h.report(t.Context(), "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Rejected) > 0 || len(r.Targets) != 1 {
		t.Errorf("also reported: %+v %+v", r.Rejected, r.Targets)
	}
}
