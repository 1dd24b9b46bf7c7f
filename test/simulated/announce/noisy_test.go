//go:build long

package announce_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestNoisyNeighbor(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 1, Cloud: true})
	e.step("UDPFlowsBehindExternalLoadBalancer", testUDPFlowsSurviveEditOfNeighbor)
}

func udpLoadBalancer(name string) string {
	return strings.Replace(lan.LoadBalancer(name, "className: cloud"), "port: 80,", "protocol: UDP, port: 80,", 1)
}

func testUDPFlowsSurviveEditOfNeighbor(e env) {
	const flows = 20
	proxy := e.Proxies[0]
	e.must(e.Apply(e.ctx, udpLoadBalancer("quiet")))
	routes, err := e.Routes(e.ctx, e.Remote, "quiet")
	e.must(err)
	services := &corev1.ServiceList{}
	e.must(e.API.List(e.ctx, services, client.HasLabels{v1alpha1.LabelExternalLoadBalancer}))
	service := &services.Items[0]
	e.must(lan.Wait(e.ctx, "kube-proxy passes the health check", func() error { return e.CheckHealth(e.ctx, proxy, service) }))

	var open []*traffic.Flow
	e.must(lan.Wait(e.ctx, "the flows are answered", func() error {
		for len(open) < flows {
			flow, err := routes[0].OpenFlow(e.ctx)
			e.must(err)
			e.t.Cleanup(flow.Close)
			if _, err := flow.Request(e.ctx, "before"); err != nil {
				return err
			}
			open = append(open, flow)
		}
		return nil
	}))

	entries := func(filter string) []string {
		out, err := lan.Shell(proxy.Host, "conntrack -L -o id -p udp "+filter)
		e.must(err)
		return slices.Sorted(slices.Values(regexp.MustCompile(`id=\d+`).FindAllString(out, -1)))
	}
	atNodePort := fmt.Sprint("--dport ", service.Spec.Ports[0].NodePort)
	before := entries(atNodePort)

	// The control is an entry that kube-proxy must delete, which shows that the edit has started its cleanup.
	stale := fmt.Sprintf("-s 192.0.2.1 -d %s --sport 1 --dport 80", service.Spec.ClusterIP)
	_, err = lan.Shell(proxy.Host, "conntrack -I -p udp -t 300 "+stale)
	e.must(err)
	e.must(e.Apply(e.ctx, udpLoadBalancer("noisy")))
	e.must(lan.Wait(e.ctx, "kube-proxy cleans up", func() error {
		if left := entries(stale); len(left) > 0 {
			return fmt.Errorf("the entry %v is left", left)
		}
		return nil
	}))

	for _, flow := range open {
		_, err := flow.Request(e.ctx, "after")
		e.must(err)
	}
	if after := entries(atNodePort); len(before) < flows || !slices.Equal(before, after) {
		e.t.Errorf("the flows had the conntrack entries %v, and now have %v", before, after)
	}
}
