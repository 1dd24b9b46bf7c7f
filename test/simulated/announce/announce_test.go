//go:build e2e

package announce_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestLayer2(t *testing.T) {
	e := start(t, "nftables")
	routes := e.expose(e.Router, "web", "className: layer2, "+lan.DualStack)

	for _, r := range routes {
		e.step("drain of "+r.Name, func(e env) {
			owner := e.owner(r, nil)
			e.keepsConnections(routes, func() {
				e.must(e.Drain(e.ctx, owner, true))
				e.owner(r, isNot(owner))
				awaitPings()
				e.keepsConnections(routes, func() {
					e.must(e.Drain(e.ctx, owner, false))
					e.owner(r, is(owner))
				})
			})
		})
		e.step("healed partition of "+r.Name, func(e env) {
			owner := e.owner(r, nil)
			e.shell(e.Switch, "ip link set "+owner.Port+" nomaster") // The carrier stays up.
			e.owner(r, isNot(owner))
			e.must(lan.WaitForResponses(e.ctx, routes))
			e.keepsConnections(routes, func() {
				e.shell(e.Switch, "ip link set "+owner.Port+" master lan0")
				e.waitForMetric(owner, `fairlead_proxy_announcers{subnet="10.1.0.0/20"} 3`)
				e.waitForMetric(owner, `fairlead_proxy_announcers{subnet="fd01::/64"} 3`)
				e.owner(r, is(owner))
			})
		})
	}
	r := routes[0]
	owner := e.owner(r, nil)

	e.step("status and metrics", func(e env) {
		e.waitForOutput("announced by "+owner.Name(), "explain", "loadbalancer", "web", "-n", "default")
		e.shell(owner.Host, `bash -c 'echo garbage >/dev/udp/127.0.0.1/7980'`)
		e.waitForMetric(owner, `fairlead_proxy_heartbeats_dropped_total{reason="malformed"} 1`)
		e.waitForMetric(owner, fmt.Sprintf(`fairlead_proxy_announced{address=%q,mode="Layer2"} 1`, r.Name))
	})
	e.step("restart and failover without the hub", func(e env) {
		for _, p := range e.Proxies {
			p.Hub.PauseTraffic()
			defer p.Hub.ResumeTraffic()
		}
		// A restarted proxy waits 10 seconds for the hub, and then yields to a peer that still follows it. Peers
		// believe that they do for 12 seconds after they have renewed their Lease.
		e.waitForLeaseAge(3 * time.Second)
		e.keepsConnections(routes, func() {
			e.must(owner.Kill())
			e.must(owner.Start())
			e.owner(r, is(owner))
		})
		e.Switch.Down(owner.Port)
		e.must(lan.WaitForResponses(e.ctx, routes))
		e.keepsConnections(routes, func() {
			e.Switch.Up(owner.Port)
			e.owner(r, is(owner))
		})
	})
	e.step("proxy with an outdated configuration", func(e env) {
		owner.Hub.PauseTraffic()
		defer owner.Hub.ResumeTraffic()
		e.expose(e.Router, "second", "className: layer2")
		e.owner(r, isNot(owner))
	})
	e.step("release", func(e env) {
		second, err := e.Routes(e.ctx, e.Router, "second")
		e.must(errors.Join(err, e.API.Delete(e.ctx, named("second"))))
		e.must(lan.Wait(e.ctx, "the address is released", func() error {
			list := &v1alpha1.AddressList{}
			if err := e.API.List(e.ctx, list); err != nil || len(list.Items) != len(routes) {
				return fmt.Errorf("%d addresses: %v", len(list.Items), err)
			}
			return nil
		}))
		if all, err := e.Answering(second[0].Address.Addr()); err != nil || len(all) > 0 {
			e.t.Errorf("%d proxies answer for a released address: %v", len(all), err)
		}
	})
	e.step("control without the relay", func(e env) {
		e.must(e.Apply(e.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {relay: false}}`))
		e.owner(r, is(owner))
		e.must(lan.Wait(e.ctx, "the relay tables are gone", func() error {
			_, err := lan.Shell(owner.Host, "! nft list tables | grep relay")
			return err
		}))
		if len(e.lost([]traffic.Route{r}, func() {
			e.must(e.Drain(e.ctx, owner, true))
			e.owner(r, isNot(owner))
		})) == 0 {
			e.t.Error("no connection was lost")
		}
	})
}

func TestBGP(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.StartBIRD(e.ctx, "wrong", false))
	e.must(e.Apply(e.ctx, lan.LoadBalancer("web", "className: bgp, "+lan.DualStack)))
	p := e.Proxies[0]
	e.waitForReason(p, v1alpha1.ReasonBGPSessionDown, "wrong password")
	e.waitForDegraded("web", clusterv1.ReasonNotAnnounced)

	e.must(e.SetBGPPassword(e.ctx, lan.BGPPassword))
	e.must(e.WaitForPaths(e.ctx, 6))
	routes := e.expose(e.Remote, "web", "className: bgp, "+lan.DualStack)
	e.waitForDegraded("web", clusterv1.ReasonAsExpected)
	e.waitForOutput("10.1.0.1: established", "explain", "proxy", p.Name())
	e.waitForMetric(p, `fairlead_proxy_bgp_session_established{peer="10.1.0.1"} 1`)
	if out, err := e.BIRD("show route all"); err != nil || strings.Count(out, "(65000,100)") != 6 {
		t.Errorf("want the community on 6 routes: %v\n%s", err, out)
	}

	e.step("withdrawal", func(e env) {
		e.keepsConnections(routes, func() {
			e.must(e.Drain(e.ctx, p, true))
			e.must(e.WaitForPaths(e.ctx, 4))
			awaitPings()
			e.must(e.Drain(e.ctx, p, false))
			e.must(e.WaitForPaths(e.ctx, 6))
		})
	})
	e.step("the last proxy keeps its routes", func(e env) {
		for _, p := range e.Proxies {
			e.must(e.Drain(e.ctx, p, true))
			defer func() { e.must(e.Drain(e.ctx, p, false)) }()
		}
		time.Sleep(time.Second) // Leave time for an unwanted withdrawal.
		e.must(e.WaitForPaths(e.ctx, 6))
	})
	e.step("graceful restart", func(e env) {
		for _, p := range e.Proxies {
			e.waitForMetric(p, `fairlead_proxy_announcers{subnet="10.1.0.0/20"} 3`)
		}
		awaitPings()
		e.must(e.WaitForPaths(e.ctx, 6))
		monitor, err := e.Run(e.Router, "monitor", "/bin/ip", "monitor", "route")
		e.must(err)
		e.keepsConnections(routes, func() {
			e.must(p.Restart(e.ctx))
			e.waitForMetric(p, `fairlead_proxy_bgp_session_established{peer="10.1.0.1"} 1`)
		})
		if changes := monitor.LogTail(); strings.Contains(changes, routes[0].Name) || strings.Contains(changes, routes[1].Name) {
			e.t.Errorf("the routes changed:\n%s", changes)
		}
	})
	e.must(e.API.Delete(e.ctx, named("web")))
	e.must(e.WaitForPaths(e.ctx, 0))
}

// waitForLeaseAge waits until no proxy has renewed its Lease for the given time.
func (e env) waitForLeaseAge(age time.Duration) {
	e.t.Helper()
	e.must(lan.Wait(e.ctx, "the Leases age", func() error {
		for _, p := range e.Proxies {
			lease := &coordinationv1.Lease{}
			if err := e.API.Get(e.ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: p.Name()}, lease); err != nil {
				return err
			}
			if elapsed := time.Since(lease.Spec.RenewTime.Time); elapsed < age {
				return fmt.Errorf("%s renewed its Lease %s ago", p.Name(), elapsed)
			}
		}
		return nil
	}))
}
