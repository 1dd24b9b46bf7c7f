package main

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os/exec"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/lan"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// routerLost cuts the owner of an address off from the router, while its peer still hears it.
func (b *bench) routerLost() {
	must(b.RemoveLastProxy(b.ctx))
	p := b.Proxies[0]
	routes := b.ownedBy(p, 1)
	routes[0] = lan.From(b.Remote, routes[0])

	var gaps []time.Duration
	for round := range b.rounds {
		b.waitForOwner(routes[0], p)
		direction := []lan.Direction{lan.BothWays, lan.Inbound, lan.Outbound}[round%3]
		fault := lan.Partition("fault", p, lan.RouterNeighbor(), direction)
		measured := b.measure(routes, 0, func() {
			time.Sleep(time.Second + rand.N(time.Second))
			value(lan.Shell(b.Switch, fault.Cause))
			b.waitForOwner(routes[0], b.Proxies[1])
		})[0]
		gaps = append(gaps, measured.LongestGap)

		value(lan.Shell(b.Switch, fault.Repair))
		b.forgetSetbacks(p)
	}

	b.results.Add("router lost: longest gap", "s", slices.Max(gaps).Seconds(), routerLostBounds, describeGaps(gaps))
}

// lossyHub lets one renewal of the owner's Lease through every 30 seconds, and counts the moves of an address.
func (b *bench) lossyHub() {
	const period, duration = 30 * time.Second, 10 * time.Minute
	must(b.RemoveLastProxy(b.ctx))
	p := b.Proxies[0]
	address := b.ownedBy(p, 1)[0].Address.Addr()

	moves, owner := 0, p
	for range duration / period {
		p.Hub.PauseTraffic()
		for end := time.Now().Add(period); time.Now().Before(end); {
			if now := value(b.Owner(b.ctx, address, nil)); now != owner {
				owner = now
				moves++
			}
		}
		b.awaitRenewal(client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: p.Name()}, p.Hub.ResumeTraffic)
		time.Sleep(100 * time.Millisecond) // The response reaches the proxy.
	}

	b.results.Add("one Lease renewal every 30 s: moves in ten minutes", "", float64(moves), lossyHubBounds, "")
}

// awaitRenewal calls enable, and waits for the next renewal of a Lease.
func (b *bench) awaitRenewal(key client.ObjectKey, enable func()) {
	before := &coordinationv1.Lease{}
	must(b.API.Get(b.ctx, key, before))
	enable()
	must(lan.Wait(b.ctx, "Lease "+key.String()+" is renewed", func() error {
		now := &coordinationv1.Lease{}
		if err := b.API.Get(b.ctx, key, now); err != nil || !now.Spec.RenewTime.Equal(before.Spec.RenewTime) {
			return err
		}
		return errors.New("it has not changed")
	}))
}

// agentLost measures when `fairlead status` names an agent that fails at the worst time, just after a renewal.
func (b *bench) agentLost() {
	site := value(b.AddSiteWith(b.ctx, lan.SiteOptions{Name: "shop", TargetType: v1alpha1.TargetTypePod, Classes: []string{"layer2"}}))
	awaitStatus := func(isNamed bool) time.Duration {
		began := time.Now()
		for backoff.Sleep(b.ctx, time.Second) && time.Since(began) < 5*time.Minute {
			// The command fails if there is a problem.
			out, _ := exec.CommandContext(b.ctx, b.Binary, "status", "-o", "json", "--kubeconfig", b.Hub.Kubeconfig()).Output()
			if bytes.Contains(out, []byte(`"Tenant shop"`)) == isNamed {
				break
			}
		}
		return time.Since(began)
	}
	measure := func(event string, cause, repair func()) {
		awaitStatus(false)
		b.awaitRenewal(client.ObjectKey{Namespace: site.Name, Name: v1alpha1.AgentLease}, func() {})
		cause()
		b.results.Add(event+": time until status names it", "s", awaitStatus(true).Seconds(), agentLostBounds, "")
		repair()
	}

	measure("agent stopped", func() { must(site.Agent.Kill()) }, func() { must(site.Agent.Start()) })
	measure("agent lost its API server", site.APILink.PauseTraffic, site.APILink.ResumeTraffic)
}
