package translate

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestFrontendsFollowEBPFServices(t *testing.T) {
	const (
		target, otherHost = "10.1.0.4", "10.1.0.9"
		blocked           = clusterv1.ReasonDirectForwardingBlocked
		unsupported       = clusterv1.ReasonNotSupported
	)
	hub := func(o *Objects) { o.Tenants[0].Spec.AllowHubNodes = true }
	nat := func(o *Objects) { o.LoadBalancers[0].Spec.Forwarding = "" }
	probe := func(o *Objects) { o.LoadBalancers[0].Spec.Forwarding = clusterv1.ForwardingProbeDirect }
	sctp := func(o *Objects) { o.LoadBalancers[0].Spec.Ports[0].Protocol = clusterv1.ProtocolSCTP }
	unannounced := func(o *Objects) { o.Classes[0].Spec.Proxy.Announce = v1alpha1.AnnounceNone }
	preserve := func(o *Objects) { o.Classes[0].Spec.Proxy.SourceIP = v1alpha1.SourceIPPreserve }
	udp := func(o *Objects) {
		o.LoadBalancers[0].Spec.Ports[0].Protocol = clusterv1.ProtocolUDP
		o.Addresses[0].Spec.Holders[0].Ports = []string{"UDP/22"}
	}
	twoNodes := func(o *Objects) {
		spec := &o.TargetGroups[0].Spec
		spec.Targets = append(spec.Targets, v1alpha1.Target{Name: "second", UID: "second", Addresses: []string{"10.1.0.5"}})
	}

	type changes []func(*Objects)
	type result struct {
		forwarding     lb.Forwarding
		added, sockets bool
		reason         string
	}
	for name, c := range map[string]struct {
		host    string
		changes changes
		want    result
	}{
		"tenant with NAT":    {otherHost, changes{nat}, result{added: true}},
		"direct tenant":      {otherHost, nil, result{forwarding: lb.ForwardDirect, added: true}},
		"own TCP node port":  {target, changes{hub, nat}, result{added: true, sockets: true}},
		"own UDP node port":  {target, changes{hub, nat, udp}, result{added: true, sockets: true}},
		"own SCTP node port": {target, changes{hub, nat, sctp}, result{added: true, reason: unsupported}},
		"unannounced":        {target, changes{hub, nat, unannounced}, result{reason: unsupported}},
		"preserved source":   {target, changes{hub, nat, preserve}, result{added: true, sockets: true, reason: unsupported}},
		"only Node":          {target, changes{hub}, result{added: true, sockets: true, reason: blocked}},
		"only Node, probed":  {target, changes{hub, probe}, result{added: true, sockets: true, reason: blocked}},
		"one of two Nodes":   {target, changes{hub, twoNodes}, result{added: true, sockets: true, reason: blocked}},
		"Node of a tenant":   {target, changes{probe, twoNodes}, result{added: true, sockets: true, reason: blocked}},
		"excluded hub Node":  {otherHost, changes{hub}, result{added: true, reason: blocked}},
	} {
		o := directObjects()
		for _, change := range c.changes {
			change(&o)
		}
		b := New(Options{ProxyPool: "edge", Announce: true, Addresses: []netip.Addr{netip.MustParseAddr(c.host)}})
		b.setAll(o)
		before := b.Config().Tenants["shop"]

		b.SetLocalAddresses(lb.LocalAddresses{EBPFServices: true})
		s := b.Config().Tenants["shop"]
		f := s.Frontends[0]
		got := result{forwarding: f.Forwarding, added: f.AssignAddress, sockets: f.NeedsSockets}
		for _, p := range s.Rejected {
			got.reason += p.Reason
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}

		b.SetLocalAddresses(lb.LocalAddresses{})
		if after := b.Config().Tenants["shop"]; !after.Frontends[0].Equal(before.Frontends[0]) || len(after.Rejected) > 0 {
			t.Errorf("%s: got %+v and %v after the return to kube-proxy", name, after.Frontends[0], after.Rejected)
		}
	}
}

func TestFallbackKnowsWhenSocketsBypassNodes(t *testing.T) {
	for host, want := range map[string]bool{"10.1.0.4": false, "10.1.0.9": true} {
		o := directObjects()
		o.Tenants[0].Spec.AllowHubNodes = true
		o.LoadBalancers[0].Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: kubeProxyHealthPort}
		b := New(Options{ProxyPool: "edge", Announce: true, Addresses: []netip.Addr{netip.MustParseAddr(host)}})
		b.setAll(o)
		b.SetLocalAddresses(lb.LocalAddresses{EBPFServices: true})

		s := b.Config().Tenants["shop"]
		fallbacks := b.Fallbacks("shop", s)[s.Pools[s.Frontends[0].Pool].Check]
		if len(fallbacks) != 1 || fallbacks[0].BypassesNodes != want {
			t.Errorf("host %s: want one fallback with BypassesNodes %t", host, want)
		}
	}
}

func TestEBPFHubDoesNotAdviseNodePorts(t *testing.T) {
	o := directObjects()
	o.Tenants[0].Spec.AllowHubNodes = true
	o.Classes[0].Spec.Proxy.AssignAddresses = true
	o.LoadBalancers[0].Spec.Ports[0].TargetPort = lb.DiscardPort
	o.LoadBalancers[0].Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 32000}
	b := New(Options{ProxyPool: "edge", Announce: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.4")}})
	b.setAll(o)
	b.SetLocalAddresses(lb.LocalAddresses{EBPFServices: true})

	if got := b.Config().Tenants["shop"].Rejected; len(got) != 1 || got[0].Message != causeEBPFServices {
		t.Errorf("got %v, want only the problem with eBPF", got)
	}
}
