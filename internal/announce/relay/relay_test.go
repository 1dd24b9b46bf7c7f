//go:build e2e

package relay

import (
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

const loopbackIndex = 1

// testRing is a Ring with one address, on the loopback interface of a new network namespace.
type testRing struct {
	*Ring
	t       *testing.T
	host    *netns.Namespace
	subnet  netip.Prefix
	address netip.Addr
}

func newTestRing(t *testing.T, subnet string) *testRing {
	network := netns.New()
	t.Cleanup(network.Close)
	r := &testRing{t: t, host: network.Namespace("host"), subnet: netip.MustParsePrefix(subnet)}
	r.address = r.subnet.Addr().Next()
	r.Ring = New(r.subnet, loopbackIndex, "lo")
	t.Cleanup(r.Close)
	r.Set(r.address, true)
	return r
}

func (r *testRing) do(f func() error) {
	r.t.Helper()
	if err := r.host.Do(f); err != nil {
		r.t.Fatal(err)
	}
}

func (r *testRing) sync(settings Settings) {
	r.t.Helper()
	r.do(func() error { return r.Sync(settings) })
}

func (r *testRing) run(command string) string {
	r.t.Helper()
	var out []byte
	r.do(func() (err error) {
		out, err = exec.Command("nft", command).Output()
		return err
	})
	return string(out)
}

func TestTableMatchesGolden(t *testing.T) {
	for family, subnet := range map[string]string{"ip": "10.1.0.0/24", "ip6": "fd01::/64"} {
		t.Run(family, func(t *testing.T) {
			r := newTestRing(t, subnet)
			table := family + " " + tableName(r.subnet)
			hops := []Hop{
				{Address: r.address.Next(), MAC: "02:00:00:00:00:02"},
				{Address: r.address.Next().Next(), MAC: "02:00:00:00:00:03"},
			}

			r.sync(Settings{Hops: hops, ResetDelay: 2 * time.Second, CountArrivals: true})
			nftgolden.Check(t, r.host, table, family)

			r.sync(Settings{})
			nftgolden.Check(t, r.host, table, family+"-alone")
		})
	}
}

func TestRingRestoresLargeTable(t *testing.T) {
	const addresses = 20_000
	r := newTestRing(t, "fd01::/64")
	a := r.address
	for range addresses {
		r.Set(a, true)
		a = a.Next()
	}
	r.sync(Settings{})

	for _, damage := range []string{"flush table ip6 " + tableName(r.subnet), "flush ruleset"} {
		r.run(damage)
		r.Verify()
		r.sync(Settings{})

		listed := r.run("list ruleset")
		if got := strings.Count(listed, "fd01::"); got != addresses {
			t.Errorf("got %d addresses after %q, want %d", got, damage, addresses)
		}
		if !strings.Contains(listed, "goto pass") {
			t.Errorf("the rules are missing after %q", damage)
		}
	}
}

func TestArrivalsCountsDatagrams(t *testing.T) {
	r := newTestRing(t, "127.0.0.0/8")
	r.sync(Settings{CountArrivals: true})
	r.do(func() error {
		c, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err := c.WriteTo([]byte("?"), c.LocalAddr()); err != nil {
			return err
		}
		c.SetReadDeadline(time.Now().Add(30 * time.Second))
		_, _, err = c.ReadFrom(make([]byte, 1))
		return err
	})

	if got := r.Arrivals(); got != 1 {
		t.Errorf("got %d arrivals, want 1", got)
	}
}

func TestPruneDeletesOnlyTablesOfOtherSubnets(t *testing.T) {
	r := newTestRing(t, "10.1.0.0/24")
	r.sync(Settings{})
	r.run("add table ip firewall")
	want := r.run("list tables")

	r.run("add table ip " + tableName(netip.MustParsePrefix("10.2.0.0/24")))
	r.run("add table ip6 " + tableName(netip.MustParsePrefix("fd02::/64")))
	r.do(func() error { return Prune(r.subnet) })
	if got := r.run("list tables"); got != want {
		t.Errorf("got the tables:\n%swant:\n%s", got, want)
	}
}
