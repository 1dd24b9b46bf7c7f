package main

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

// takeover measures "fairlead endpoint create", and how long an address goes unanswered after its old holder has
// let it go. That holder is a host with the address on an interface, as kube-vip and keepalived put it there.
func (b *bench) takeover() {
	var creations, gaps []time.Duration
	holder := b.AddHost("holder", 90)
	for round := range b.rounds {
		began := time.Now()
		b.createEndpoint(fmt.Sprint("new-", round))
		creations = append(creations, time.Since(began))

		address := fmt.Sprint("10.1.15.", 100+round)
		value(lan.Shell(holder, "ip address add "+address+"/32 dev lan0"))
		b.createEndpoint(fmt.Sprint("moved-", round), "--virtual-ip="+address)
		time.Sleep(3*time.Second + rand.N(time.Second)) // Vary the position within the interval of the probes.

		value(lan.Shell(holder, "ip address flush to "+address))
		began = time.Now()
		value(b.Owner(b.ctx, netip.MustParseAddr(address), nil))
		gaps = append(gaps, time.Since(began))
	}
	b.results.Add("endpoint create: time until it prints the address", "s", slices.Max(creations).Seconds(), endpointCreateBounds, describeGaps(creations))
	b.results.Add("takeover: time without an answer for the address", "s", slices.Max(gaps).Seconds(), takeoverBounds, describeGaps(gaps))
}

func (b *bench) createEndpoint(name string, flags ...string) {
	args := append([]string{"endpoint", "create", name, "10.2.0.50", "--class=layer2", "--kubeconfig=" + b.Hub.Kubeconfig()}, flags...)
	if out, err := exec.CommandContext(b.ctx, b.Binary, args...).CombinedOutput(); err != nil {
		must(fmt.Errorf("creating the endpoint %s: %w\n%s", name, err, out))
	}
}
