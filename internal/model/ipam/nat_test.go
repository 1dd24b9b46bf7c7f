package ipam

import (
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// natSpec parses mappings of the form PRIVATE=PUBLIC.
func natSpec(text string) (out []v1alpha1.NATMapping) {
	for field := range strings.FieldsSeq(text) {
		private, public, _ := strings.Cut(field, "=")
		out = append(out, v1alpha1.NATMapping{Private: private, Public: public})
	}
	return out
}

func natPool(t *testing.T, name string, age int, private, public string) Pool {
	t.Helper()
	p := pool(t, name, age, private)
	nat, err := ParseNAT(natSpec(private+"="+public), p.Ranges)
	if err != nil {
		t.Fatal(err)
	}
	p.NAT = nat
	return p
}

func TestParseNAT(t *testing.T) {
	ranges := []Range{mustRange(t, "10.0.0.2/31"), mustRange(t, "fd00::/64")}
	for text, want := range map[string]string{
		"10.0.0.0/24=192.0.2.0/24":              "",
		"10.0.0.2=192.0.2.9 10.0.0.3=10.0.0.3":  "",
		"10.0.0.2=192.0.2.9":                    "10.0.0.3 has no public address",
		"10.0.0.2=192.0.2.9 10.0.0.3=192.0.2.9": "twice",
		"10.0.0.2=10.0.0.3 10.0.0.3=192.0.2.9":  "twice",
		"10.0.0.2/31=2001:db8::/127":            "IP family",
		"fd00::/48=2001:db8::/56":               "same size",
		"0.0.0.0=192.0.2.9":                     "not a valid host",
	} {
		nat, err := ParseNAT(natSpec(text), ranges)
		if nat.Invalid != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", text, err, want)
		}
	}
}

func TestNATRestoresPublishedAddress(t *testing.T) {
	l := New()
	l.SetPools([]Pool{natPool(t, "public", 0, "10.0.0.254-10.0.1.1", "192.0.2.4/30")})
	n := newRequest("a", "web", 80)
	n.Published = []netip.Addr{netip.MustParseAddr("192.0.2.7")}
	if d := apply(l, decide(l, n)); d.Entry.Name != "10.0.1.1" {
		t.Fatalf("got %+v, want 10.0.1.1", d)
	}

	other := newRequest("b", "web", 80)
	other.Addresses = n.Published
	if d := decide(l, other); !strings.Contains(d.Message, "192.0.2.7 is held by another tenant") {
		t.Errorf("got %+v, want a refusal that names the public address", d)
	}

	// An older pool now has the same public addresses.
	l.SetPools([]Pool{
		natPool(t, "older", 0, "10.0.2.4/30", "192.0.2.8/30"),
		natPool(t, "public", 1, "10.0.0.254-10.0.1.1", "192.0.2.8/30"),
	})
	if l.CountsOf("public").NATProblem == "" || l.CountsOf("older").NATProblem != "" {
		t.Error("want a problem for the younger pool only")
	}
	if d := decide(l, n); d.Action != Keep || d.Entry.Public[0].IP != "192.0.2.7" {
		t.Errorf("an invalid mapping changed the allocation: %+v", d)
	}
}

func TestRequestsUsePublicAddressOfExternalLoadBalancer(t *testing.T) {
	p := pool(t, "public", 0, "198.19.0.1/32")
	p.ExternalLoadBalancer, p.ByPort, p.SharingPolicy = true, true, SharingAny
	l := New()
	l.SetPools([]Pool{p})

	n := newRequest("a", "web", 80)
	n.Published = []netip.Addr{netip.MustParseAddr("192.0.2.99")}
	first := decide(l, n)
	if first.Action != Create {
		t.Fatalf("the address of a deleted external load balancer blocks the allocation: %+v", first)
	}
	l.Set(first.Entry)
	if d := decide(l, newRequest("b", "web", 80)); !strings.Contains(d.Message, "<pending>") {
		t.Errorf("got message %q, want no internal address", d.Message)
	}

	first.Entry.Public = []v1alpha1.PublicAddress{{IP: "192.0.2.7"}}
	l.Set(first.Entry)
	other := newRequest("b", "web", 81)
	other.Addresses = first.Entry.PublicIPs()
	if d := decide(l, other); d.Entry.Address != first.Entry.Address {
		t.Errorf("got %+v, want a port of %s", d, first.Entry.Address)
	}
}

func TestHostPortRecordsPublicAddressesOfHosts(t *testing.T) {
	p := natPool(t, "public", 0, "10.0.0.0/24", "192.0.2.0/24")
	p.Ranges, p.Subnets = nil, nil
	p.Hosts, p.ByPort = "edge", true
	l := New()
	l.SetPools([]Pool{p})
	mapped, unmapped := netip.MustParseAddr("10.0.0.7"), netip.MustParseAddr("10.9.0.1")
	l.SetHosts(map[string][]netip.Addr{"edge": {mapped, unmapped}}, nil)

	got := l.DesiredPublic(Entry{Address: netip.IPv4Unspecified(), Pool: "public", ProxyPool: "edge"})

	if len(got) != 1 || got[0].IP != "192.0.2.7" {
		t.Errorf("got %v, want only 192.0.2.7", got)
	}
}
