package proxystate

import (
	"net/netip"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"
)

func TestAddressIsForeignOnlyIfAllProxiesOnItsSubnetAgree(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	nearby := []netip.Prefix{netip.MustParsePrefix("192.0.2.11/24")}
	elsewhere := []netip.Prefix{netip.MustParsePrefix("198.51.100.11/24")}
	fallback := []Subnet{{Prefix: elsewhere[0].Masked(), Fallback: true}}

	for name, c := range map[string]struct {
		edit func(peer *Proxy)
		want bool
	}{
		"agrees":                {func(*Proxy) {}, true},
		"is fenced":             {func(p *Proxy) { p.Foreign, p.OutOfService = nil, true }, true},
		"is on another subnet":  {func(p *Proxy) { p.Foreign, p.Links = nil, elsewhere }, true},
		"announces elsewhere":   {func(p *Proxy) { p.Foreign, p.Links, p.Subnets = nil, elsewhere, fallback }, false},
		"is slow or has served": {func(p *Proxy) { p.Foreign = nil }, false},
		"is starting":           {func(p *Proxy) { *p = Proxy{Live: true} }, false},
		"is restarting":         {func(p *Proxy) { p.Reported = false }, false},
		"is partitioned":        {func(p *Proxy) { p.Live = false }, false},
		"has not renewed":       {func(p *Proxy) { p.Renewed = false }, false},
	} {
		reporter := Proxy{Live: true, Renewed: true, Reported: true, Links: nearby, Foreign: sets.New(address)}
		peer := reporter
		c.edit(&peer)
		if got := ForeignAddresses([]*Proxy{&reporter, &peer}).Has(address); got != c.want {
			t.Errorf("the peer %s: foreign = %t, want %t", name, got, c.want)
		}
	}
}
