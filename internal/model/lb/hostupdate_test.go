package lb

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"
)

// randomAttachment uses few names, so that Routes often share hosts, aliases and certificates.
func randomAttachment(random *rand.Rand, name string, listener ListenerID) Attachment {
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	hostname := func() string {
		if oneIn(20) {
			return []string{"", "*.test"}[random.IntN(2)]
		}
		return fmt.Sprintf("h%d.test", random.IntN(16))
	}

	tenant := []TenantID{"a", "a", "b"}[random.IntN(3)]
	r := &Route{Name: name, Precedence: fmt.Sprint(random.IntN(4))}
	r.DefaultCertificate.AllHosts = oneIn(30)
	if oneIn(30) {
		r.Reserved = []string{hostname()}
	}
	if oneIn(15) {
		r.OverridesTLS = true
		r.TLS.Curves = name
	}
	if oneIn(20) {
		lastResort := &Rule{Tenant: tenant, Match: Match{LastResort: true}}
		r.Unlisted = &VirtualHost{Certificate: "1", CertificateIsFallback: true, Rules: []*Rule{lastResort}}
	}
	if listener.Port != 0 && oneIn(6) {
		r.Listeners = []RouteListener{{ListenerID: listener, Certificates: []string{"0"}}}
	}

	for range 1 + random.IntN(2) {
		rule := &Rule{Tenant: tenant, Route: name, Match: Match{PathType: PathPrefix, Path: "/" + name}}
		rule.Backend = BackendID{Tenant: tenant, Pool: "web"}
		rule.LastResort = oneIn(8)
		if oneIn(2) {
			rule.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		}
		v := VirtualHost{Name: hostname(), Listener: listener, Certificate: fmt.Sprint(random.IntN(4)), Rules: []*Rule{rule}}
		v.CertificateIsFallback = oneIn(4)
		if oneIn(3) {
			v.AliasOf = new(hostname())
		}
		if oneIn(5) {
			v.Owner = "other"
		}

		if oneIn(8) {
			r.Unserved = append(r.Unserved, v.Denials())
		} else {
			r.Hosts = append(r.Hosts, v)
			r.DefaultCertificate.Hosts = append(r.DefaultCertificate.Hosts, v.Name)
		}
	}
	return Attachment{Tenant: tenant, Route: r}
}

func TestUpdatedHostsEqualMergedHosts(t *testing.T) {
	certificates := []CertificateID{DefaultCertificate(), {"a", "0"}, {"a", "1"}, {"a", "2"}, {"b", "0"}}
	for _, listener := range []ListenerID{{}, {Port: 443}} {
		random := rand.New(rand.NewPCG(1, 2))
		available := map[CertificateID]bool{}
		port := HTTPPort{Number: 443, TLS: true, HasCertificate: func(id CertificateID) bool { return available[id] }}
		slots := make([]Attachment, 10)
		var merged MergedHosts

		for step := range 4000 {
			toggled := map[CertificateID]bool{}
			slot := random.IntN(len(slots))
			switch random.IntN(5) {
			case 0:
				id := certificates[random.IntN(len(certificates))]
				available[id] = !available[id]
				toggled[id] = true
			case 1:
				slots[slot] = Attachment{}
			default:
				slots[slot] = randomAttachment(random, fmt.Sprint(step), listener)
			}

			routes := slices.DeleteFunc(slices.Clone(slots), func(a Attachment) bool { return a.Route == nil })
			merged = merged.Update(routes, port, toggled)
			if !slices.EqualFunc(merged.Hosts, MergeHosts(routes, port), func(a, b *Host) bool { return reflect.DeepEqual(a, b) }) {
				t.Fatalf("with the listener %v, the hosts differ after step %d", listener, step)
			}
		}
	}
}

func TestUpdateMergesOnlyRelatedRoutes(t *testing.T) {
	var routes []Attachment
	for i := range 100 {
		name := fmt.Sprintf("h%d.test", i)
		routes = append(routes, Attachment{Route: &Route{Hosts: []VirtualHost{{Name: name}, {Name: "alias." + name, AliasOf: &name}}}})
	}

	if _, related, _ := relatedRoutes(routes[:1], routes); len(related) != 1 {
		t.Errorf("got %d related Routes, want 1", len(related))
	}
}
