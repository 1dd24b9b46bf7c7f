package envoy

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestPacerBoundsDrainingMemory(t *testing.T) {
	const updateBytes = 5000 * exactNameBytes
	for _, noisyTenants := range []int{1, 10} {
		p := newPacer()
		start := time.Now()
		draining := 0
		for elapsed := time.Duration(0); elapsed < drainTime; elapsed += time.Second {
			paced := p.advance(start.Add(elapsed))
			for i := range noisyTenants {
				tenant := lb.TenantID(fmt.Sprint("noisy-", i))
				if !paced[tenant] {
					p.charge(tenant, updateBytes)
					draining += updateBytes
				}
			}

			if paced["small"] {
				t.Fatalf("%d noisy tenants: a tenant with 20 hosts is paced after %v", noisyTenants, elapsed)
			}
			p.charge("small", 20*exactNameBytes)
		}

		if draining < defaultMemoryLimit/8 || draining > defaultMemoryLimit/4+noisyTenants*updateBytes {
			t.Errorf("%d noisy tenants: got %d MiB, want an eighth to a quarter of the limit", noisyTenants, draining>>20)
		}
	}
}

func TestDelayedHostIsServedOnceEnvoyHasFreedTheMemory(t *testing.T) {
	f := newFixture(t)
	a, b := f.host("a.test", f.rule("a", "/")), f.host("b.test", f.rule("b", "/"))
	f.apply(a)
	p := f.server.newest().pacer
	p.charge("blue", defaultMemoryLimit)
	f.takeUpdates()

	config := f.config(b)
	if problems := applyAndWait(t, f.server, config); len(problems) != 1 {
		t.Errorf("got %+v, want a problem for the new host", problems)
	}
	if slices.Contains(f.takeUpdates(), "Listener "+secureName) {
		t.Error("Envoy got a listener for a paced tenant")
	}

	p.advance(time.Now().Add(drainTime))
	if problems := applyAndWait(t, f.server, config); len(problems) > 0 {
		t.Errorf("got %+v after the drain, want no problems", problems)
	}
	f.expect("filter chains", withoutHashes(f.chainsOfHosts()), secureName+"/b.test")
}

func TestReplacedPortsPaceTheirTenant(t *testing.T) {
	f := newFixture(t)
	f.apply()
	p := f.server.newest().pacer
	p.memoryLimit = listenerBytes
	withPort := func(port uint16, tls bool) *layer7.Config {
		c := f.config()
		c.Listeners[1].Bind = netip.AddrPortFrom(c.Listeners[1].Bind.Addr(), port)
		c.Listeners[1].TLS = tls
		return c
	}
	applyAndWait(t, f.server, withPort(9000, false))

	for _, config := range []*layer7.Config{withPort(9000, true), withPort(9001, false)} {
		if problems := applyAndWait(t, f.server, config); len(problems) != 1 || problems[0].Reason != "Pending" {
			t.Errorf("got %+v, want a pending port", problems)
		}
		f.expect("listeners of a paced tenant", f.names(listenerType), plainName)
	}

	p.advance(time.Now().Add(drainTime))
	if problems := applyAndWait(t, f.server, withPort(9001, false)); len(problems) > 0 {
		t.Errorf("got %+v after the drain, want no problems", problems)
	}
	f.expect("listeners after the drain", f.names(listenerType), plainName, "127.0.0.1:9001")
}

func TestSharedPortIsNotDelayed(t *testing.T) {
	f := newFixture(t)
	applyAndWait(t, f.server, &layer7.Config{})
	f.server.newest().pacer.charge("blue", defaultMemoryLimit)
	config := f.config()
	config.Listeners[0].Shared = true

	applyAndWait(t, f.server, config)

	f.expect("listeners", f.names(listenerType), plainName)
}

func TestSwitchToClassWithOtherTrustedProxiesIsCharged(t *testing.T) {
	f := newFixture(t)
	f.apply()
	config := f.config()
	config.Listeners[0].Class = "cdn"
	config.Listeners[0].TrustedProxies = &lb.TrustedProxies{Ranges: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}

	applyAndWait(t, f.server, config)

	if charged := f.server.newest().pacer.retained["blue"].bytes; charged != listenerBytes {
		t.Errorf("got a charge of %.0f bytes, want %d", charged, listenerBytes)
	}
}

func TestOwnerPaysForOtherHeaderNamesOnlyIfItChoseThem(t *testing.T) {
	strict := &layer7.Listener{StrictHeaderNames: true}
	gateway := &layer7.Listener{Hosts: []*lb.Host{{Listener: &lb.RouteListener{}}}}

	expectEqual(t, "Gateway", isReplacedByOwner(strict, gateway), true)
	expectEqual(t, "other class", isReplacedByOwner(strict, &layer7.Listener{Class: "other"}), true)
	expectEqual(t, "edited class", isReplacedByOwner(strict, &layer7.Listener{}), false)
}

func TestPacedHostDoesNotKeepRejectedCertificate(t *testing.T) {
	f := newFixture(t)
	shared := func(name string, certificate lb.CertificateID) *lb.Host {
		return &lb.Host{Name: name, Tenant: "blue", Certificate: certificate, SharesConnections: true}
	}
	old := f.host("old").Certificate
	next := f.host("next").Certificate
	f.apply(shared("a.test", old), shared("b.test", old))
	f.server.newest().pacer.charge("blue", defaultMemoryLimit)

	f.certificates[old] = refusedCertificate()
	f.apply(shared("a.test", next), shared("b.test", old))

	if chains := withoutHashes(f.chainsOfHosts()); slices.Contains(chains, secureName+"/_old") {
		t.Errorf("got the chains %q, want none with the placeholder of the rejected certificate", chains)
	}
}

func TestPacedPassthroughWildcardDoesNotKeepReservedName(t *testing.T) {
	f := newFixture(t)
	wildcard := &lb.Host{Name: "*.test", Tenant: "green", Passthrough: []lb.Share{{Weight: 1}}}
	f.apply(wildcard)
	if len(f.chainsOfHosts()) != 1 {
		t.Fatalf("got the chains %q, want one for the wildcard", f.chainsOfHosts())
	}
	p := f.server.newest().pacer
	p.charge("green", defaultMemoryLimit)

	applyAndWait(t, f.server, f.config(wildcard, &lb.Host{Name: "reserved.test"}))
	if chains := f.chainsOfHosts(); len(chains) > 0 {
		t.Errorf("got the chains %q, want none until the listener refuses the reserved name", chains)
	}
	if charged := p.retained["blue"].bytes; charged > 0 {
		t.Errorf("the listener's owner was charged %.0f bytes for its guest's wildcard", charged)
	}
}

func TestNewTrustedProxiesAreChargedToNoTenant(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("a", "/"))
	f.apply(host)

	config := f.config(host)
	config.Listeners[1].TrustedProxies = &lb.TrustedProxies{Ranges: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}
	applyAndWait(t, f.server, config)
	if retained := f.server.newest().pacer.retained; len(retained) > 0 {
		t.Errorf("got the charges %v, want none", retained)
	}
}
