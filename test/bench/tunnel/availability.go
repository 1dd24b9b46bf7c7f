package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// availability disrupts the real components while clients use a Service and an Ingress.
func (b *bench) availability() {
	options := lan.TunnelOptions()
	if b.kernel {
		options.ProxyFlags = nil
	}
	lab := value(lan.Start(b.ctx, b.dir, options))
	defer lab.Close()

	site := value(lab.AddSite(b.ctx, "east"))
	must(site.Apply(b.ctx, lan.Service("web", lan.HTTPPort, "", "")+lan.Ingress("shop", "/", "")))
	routes := append(value(site.ServiceRoutes(b.ctx, "web")), value(site.IngressRoute(b.ctx, "shop")))

	b.crashes(site, routes[:1])
	b.planned("connector rollout", site, routes, func(ctx context.Context) error { return site.RollOut(ctx, time.Minute) })
	b.planned("restart of drained proxies", site, routes, func(ctx context.Context) error {
		return site.RestartDrainedProxies(ctx, routes)
	})
}

// disrupt opens 100 connections per second during event.
func (b *bench) disrupt(site *lan.Site, routes []traffic.Route, event func(context.Context) error) traffic.Report {
	must(site.WaitForTunnel(b.ctx))
	must(lan.WaitForResponses(b.ctx, routes))

	g := traffic.NewGenerator()
	defer g.Stop()
	g.Add(b.ctx, traffic.Service{Name: site.Name, Routes: routes, Rate: 100})
	return value(g.Measure(b.ctx, event))[0]
}

// planned repeats an event until enough requests were sent.
func (b *bench) planned(name string, site *lan.Site, routes []traffic.Route, event func(context.Context) error) {
	var sent, failed int
	var details string
	for sent < b.size(5000, 500) {
		r := b.disrupt(site, routes, event)
		sent += r.Sent
		failed += r.Failed
		details += r.CheckFailures()
	}
	b.results.AddFailures(name+": failed requests", failed, sent, report.None(), details)
}

// crashes kills the connectors in turn, because only one of them is in use.
func (b *bench) crashes(site *lan.Site, routes []traffic.Route) {
	var gaps []time.Duration
	var sent, failed int
	for _, c := range slices.Repeat(site.Connectors, b.size(5, 1)) {
		r := b.disrupt(site, routes, func(context.Context) error {
			time.Sleep(rand.N(time.Second)) // Vary the position within the ping interval.
			return c.Kill()
		})
		must(c.Start())
		gaps = append(gaps, r.LongestGap.Round(time.Millisecond))
		sent += r.Sent
		failed += r.Failed
	}
	b.results.Add("connector crash: longest gap", "s", slices.Max(gaps).Seconds(), crashBounds, fmt.Sprint(gaps))
	b.results.AddFailures("control, connector crash: failed requests", failed, sent, report.Control(1), "")
}
