package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hubLost cuts the owner of an address off from the hub, and changes the LoadBalancer. The change leaves the
// addresses alone, because the peers would notice an outdated set of addresses sooner.
func (b *bench) hubLost() {
	must(b.RemoveLastProxy(b.ctx))
	p := b.Proxies[0]
	route := b.ownedBy(p, 1)[0]
	name := fmt.Sprint("web-", b.exposed-1)

	var moves []time.Duration
	var appliedEarly int
	for round := range b.rounds {
		b.waitForOwner(route, p)
		time.Sleep(verdict.RenewInterval + rand.N(verdict.RenewInterval)) // Vary the age of the Lease.
		p.Hub.PauseTraffic()
		began := time.Now()
		must(b.Apply(b.ctx, lan.LoadBalancer(name, fmt.Sprintf("className: layer2, sourceRanges: [10.0.0.0/8, 192.0.2.%d/32]", round))))

		b.waitForOwner(route, b.Proxies[1])
		moves = append(moves, time.Since(began))
		l := &clusterv1.LoadBalancer{}
		must(b.API.Get(b.ctx, client.ObjectKey{Namespace: "default", Name: name}, l))
		if conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation) {
			appliedEarly++
		}
		p.Hub.ResumeTraffic()
		b.forgetSetbacks(p)
	}

	b.results.Add("hub lost: longest time until the address moves", "s", slices.Max(moves).Seconds(), hubLostBounds, describeGaps(moves))
	b.results.AddFailures("hub lost: changes that count as applied before the move", appliedEarly, b.rounds, report.None(), "")
}

// tunnelLost cuts each proxy in turn off from a tenant behind NAT, while it has the address of a Service.
func (b *bench) tunnelLost() {
	site := value(b.AddSite(b.ctx, "shop"))
	names := []string{b.Proxies[0].Name(), b.Proxies[1].Name()}
	services := 0

	var gaps []time.Duration
	for round := range b.rounds {
		p := b.Proxies[round%2]
		var routes []traffic.Route // A new address each time, because repeated faults delay its return.
		for len(routes) == 0 || lb.Owner(routes[0].Address.Addr(), names) != p.Name() {
			services++
			must(site.Apply(b.ctx, lan.Service(fmt.Sprint("web-", services), lan.CountedPort, "", "")))
			routes = value(site.ServiceRoutes(b.ctx, fmt.Sprint("web-", services)))
		}
		must(site.WaitForTunnel(b.ctx))
		must(lan.WaitForResponses(b.ctx, routes))
		b.waitForOwner(routes[0], p)

		fault := lan.Partition("fault", p, site.Neighbor, lan.BothWays)
		measured := b.measure(routes, 0, func() {
			time.Sleep(rand.N(time.Second))
			value(lan.Shell(b.Switch, fault.Cause))
			time.Sleep(15 * time.Second) // The tunnel can also recover through the entry address, without a move.
		})[0]
		gaps = append(gaps, measured.LongestGap)
		value(lan.Shell(b.Switch, fault.Repair))
		time.Sleep(15 * time.Second)
	}

	b.results.Add("path to a tunneled tenant lost: longest gap", "s", slices.Max(gaps).Seconds(), tunnelLostBounds, describeGaps(gaps))
}

// envoyKilled measures when an external load balancer's health check of a Node notices that its Envoy is gone.
func (b *bench) envoyKilled() {
	site := value(b.AddSiteWith(b.ctx, lan.SiteOptions{Name: "shop", TargetType: v1alpha1.TargetTypePod, Classes: []string{"cloud"}}))
	must(site.Apply(b.ctx, lan.Ingress("web", "/", "")))
	value(site.IngressRoute(b.ctx, "web"))
	services := &corev1.ServiceList{}
	must(b.API.List(b.ctx, services, client.HasLabels{v1alpha1.LabelExternalLoadBalancer}))
	check := func(p *lan.Proxy) error { return b.CheckHealth(b.ctx, p, &services.Items[0]) }

	p := b.Proxies[0]
	var delays []time.Duration
	for range b.rounds {
		must(lan.Wait(b.ctx, "both Nodes pass the health check", func() error { return errors.Join(check(p), check(b.Proxies[1])) }))
		time.Sleep(5*time.Second + rand.N(time.Second))
		must(p.Envoy.Kill())
		began := time.Now()
		must(lan.Wait(b.ctx, "the health check fails", func() error {
			if check(p) == nil {
				return errors.New("it passes")
			}
			return nil
		}))
		delays = append(delays, time.Since(began))
		must(p.Envoy.Start())
	}

	const name = "Envoy killed: longest time until the external load balancer's health check fails"
	b.results.Add(name, "s", slices.Max(delays).Seconds(), envoyKilledBounds, describeGaps(delays))
}
