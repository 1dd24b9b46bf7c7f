//go:build e2e

package soak

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// probeInterval exceeds the longest time between two probes of a port.
const probeInterval = 12 * time.Second

// TestProbesAreInvisible counts the SYNs that reach the Pods' host, and the connections that their application accepts.
func TestProbesAreInvisible(t *testing.T) {
	ctx := t.Context()
	lab := startLab(t, lan.Options{Dataplane: "nftables", Proxies: 2, ProxyFlags: lan.TunnelOptions().ProxyFlags})
	routed, err := lab.AddSiteWith(ctx, lan.SiteOptions{Name: "routed", TargetType: v1alpha1.TargetTypeNodePort, Classes: []string{"layer2"}})
	kubetest.Must(t, err)
	tunneled, err := lab.AddSite(ctx, "tunneled")
	kubetest.Must(t, err)

	// counter selects a path's packets on the gateway of the Pods.
	paths := []struct {
		name, targetType string
		site             *lan.Site
		counter          string
	}{
		{"node-ports", "NodePort", routed, "ct status dnat"},
		{"pods", "Pod", routed, "ct status & dnat == 0"},
		{"tunnel", "Pod", tunneled, ""},
	}
	gatewayOf := func(s *lan.Site) *netns.Namespace { return cmp.Or(s.Node, s.NAT) }
	applyServices := func(probes bool) {
		for _, p := range paths {
			annotations := fmt.Sprintf(`%s: %s, %s: "%t"`, v1alpha1.AnnotationTargetType, p.targetType, v1alpha1.AnnotationProbes, probes)
			kubetest.Must(t, p.site.Apply(ctx, lan.Service(p.name, lan.CountedPort, annotations, "")))
		}
	}
	countSYNs := func() map[string]int {
		counts := map[string]int{}
		for _, p := range paths {
			out, err := lan.Shell(gatewayOf(p.site), "nft list table ip "+p.name)
			kubetest.Must(t, err)
			counts[p.name], _ = strconv.Atoi(regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(out)[1])
		}
		return counts
	}
	accepted := func() (n int64) {
		for _, pod := range append(routed.Pods, tunneled.Pods...) {
			n += pod.Connections.Load()
		}
		return n
	}

	for _, p := range paths {
		const script = "nft 'table ip %s { chain count { type filter hook forward priority 0; %s tcp dport %d tcp flags == syn counter; }; }'"
		_, err := lan.Shell(gatewayOf(p.site), fmt.Sprintf(script, p.name, p.counter, lan.CountedPort))
		kubetest.Must(t, err)
	}
	applyServices(true)
	kubetest.Must(t, lan.Wait(ctx, "each path has had several probes", func() error {
		time.Sleep(time.Second)
		for name, count := range countSYNs() {
			if count < 4 {
				return fmt.Errorf("%s has had %d", name, count)
			}
		}
		return nil
	}))
	t.Logf("probes by path: %v", countSYNs())
	if n := accepted(); n > 0 {
		t.Errorf("the application has accepted %d of the probes", n)
	}

	applyServices(false)
	time.Sleep(observeTime)
	before := countSYNs()
	time.Sleep(probeInterval)
	if after := countSYNs(); !maps.Equal(before, after) {
		t.Errorf("with probes turned off, the numbers of SYNs have changed from %v to %v", before, after)
	}

	// As a control, the application sees clients on each path.
	for _, p := range paths {
		routes, err := p.site.ServiceRoutes(ctx, p.name)
		kubetest.Must(t, err)
		seen := accepted()
		kubetest.Must(t, lan.WaitForResponses(ctx, []traffic.Route{routes[0]}))
		if accepted() == seen {
			t.Errorf("%s: the application has counted no client", p.name)
		}
	}
}
