//go:build e2e

package relay

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

func (r *testRing) hops(count int) (hops []Hop) {
	a := r.address
	for i := range count {
		a = a.Next()
		hops = append(hops, Hop{Address: a, MAC: fmt.Sprintf("02:00:00:00:00:%02x", i)})
	}
	return hops
}

func TestRingHoldsManyPeers(t *testing.T) {
	r := newTestRing(t, "10.1.0.0/24")
	for _, want := range []int{200, 2} {
		r.sync(Settings{Hops: r.hops(want)})
		if got := strings.Count(r.run("list ruleset"), "02:00:00:00:00:"); got != want {
			t.Errorf("got %d peers, want %d", got, want)
		}
	}
	r.run("flush ruleset\n" + r.run("list ruleset")) // Administrators save and load the ruleset.
}

func TestRingRepairsPartialDamage(t *testing.T) {
	for _, damage := range []string{"flush chain %s pass", "flush chain %s arrivals", "add table %s { flags dormant; }"} {
		r := newTestRing(t, "10.1.0.0/24")
		settings := Settings{Hops: r.hops(1), CountArrivals: true}
		r.sync(settings)
		want := r.run("list ruleset")

		r.run(fmt.Sprintf(damage, r.table))
		r.Verify()
		r.sync(settings)
		if r.run("list ruleset") != want {
			t.Errorf("the table was not restored after %q", damage)
		}
	}
}

func TestCountedPacketsAreNoDamage(t *testing.T) {
	r := newTestRing(t, "127.0.0.0/8")
	r.sync(Settings{CountArrivals: true})
	_, err := r.host.Dial(t.Context(), net.Dialer{}, "tcp", "127.0.0.1:1")
	if r.Arrivals() == 0 {
		t.Fatalf("the connection was not counted: %v", err)
	}

	r.run("add table ip other")
	r.Verify()
	if !r.installed {
		t.Error("the table is about to be replaced")
	}
}
