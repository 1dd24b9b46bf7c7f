//go:build e2e

package nftables_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/dataplanetest"
)

const vip6 = "[2001:db8::1]:80"

// dualStack returns a configuration with an IPv4 and an IPv6 frontend for the given targets.
func dualStack(proto lb.Protocol, edit func(*lb.Pool), targets ...int) *lb.Config {
	var four, six []lb.Target
	for _, m := range targets {
		four, six = append(four, newTarget(m, false)), append(six, newTarget(m, true))
	}
	return newConfigBuilder().
		group("acme", "nodes", four...).group("acme", "nodes6", six...).
		pool("acme", "four", "nodes", 8080, edit).pool("acme", "six", "nodes6", 8080, edit).
		frontend("acme", "web", proto, vip, "four").frontend("acme", "web", proto, vip6, "six").build()
}

func defaultPool(*lb.Pool) {}

func byClient(p *lb.Pool) { p.Hash = lb.HashClientIP }

func TestIPv6(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(dualStack(lb.TCP, defaultPool, 11, 12))
	if got := w.distribution("", vip6, 40); got["fd02::11"] < 8 || got["fd02::12"] < 8 {
		t.Errorf("connections per target = %v, want about 20 each", got)
	}
	w.apply(dualStack(lb.TCP, defaultPool))
	if _, err := w.dial(w.client, "", vip6); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("without targets: got %v, want connection refused", err)
	}
}

func TestClientIPAffinity(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12, 13)
	w.apply(dualStack(lb.TCP, byClient, 11, 12, 13))
	for _, to := range []string{vip, vip6} {
		from := "10.1.0.3"
		if to == vip6 {
			from = "fd01::3"
		}
		if got := w.distribution(from, to, 12); len(got) != 1 {
			t.Errorf("connections from one client to %s = %v, want a single target", to, got)
		}
	}
}

func TestProxiesChooseSameTarget(t *testing.T) {
	p := dualStack(lb.TCP, defaultPool, 11, 12, 13)
	var seen [2][]string
	for i := range seen {
		w := newTestEnv(t)
		w.serve(8080, 11, 12, 13)
		if i == 1 { // Apply an unrelated configuration first, so that the two proxies have different histories.
			w.apply(newConfigBuilder().group("zeta", "nodes", newTarget(15, false)).pool("zeta", "web", "nodes", 1).frontend("zeta", "web", lb.TCP, "198.18.0.9:1", "web").build())
		}
		w.apply(p)
		for port := 20000; port < 20040; port++ {
			for _, c := range [][2]string{{"10.1.0.2", vip}, {"[fd01::2]", vip6}} {
				s, err := w.dial(w.client, fmt.Sprintf("%s:%d", c[0], port), c[1])
				if err != nil {
					t.Fatal(err)
				}
				seen[i] = append(seen[i], s.target)
				s.Close()
			}
		}
	}
	if a, b := fmt.Sprint(seen[0]), fmt.Sprint(seen[1]); a != b {
		t.Errorf("the proxies chose different targets:\n%s\n%s", a, b)
	}
	if targets := strings.Count(fmt.Sprint(seen[0]), "10.2.0.11"); targets == 0 || targets == 40 {
		t.Errorf("connections are not distributed across targets: %s", seen[0])
	}
}

func TestSourceIPPreservation(t *testing.T) {
	for _, c := range []struct {
		keep     bool
		from, to string
		want     string
	}{
		{false, "10.1.0.3", vip, "10.2.0.1"}, {true, "10.1.0.3", vip, "10.1.0.3"},
		{false, "fd01::3", vip6, "fd02::1"}, {true, "fd01::3", vip6, "fd01::3"},
	} {
		w := newTestEnv(t)
		w.serve(8080, 11)
		w.apply(dualStack(lb.TCP, func(p *lb.Pool) { p.PreserveSourceIP = c.keep }, 11))
		if s := w.mustDial(c.from, c.to); s.seenSource != c.want {
			t.Errorf("preserve=%v, frontend %s: target saw source %s, want %s", c.keep, c.to, s.seenSource, c.want)
		}
	}
}

// A target must be able to connect to its own load balancer, even with source IP preservation.
func TestHairpin(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(dualStack(lb.TCP, func(p *lb.Pool) { p.PreserveSourceIP = true }, 11, 12))
	for _, c := range [][2]string{{"10.2.0.11", vip}, {"fd02::11", vip6}, {"10.2.0.12", vip}} {
		s, err := w.dial(w.targets, c[0], c[1])
		if err != nil {
			t.Errorf("%s to %s: %v", c[0], c[1], err)
			continue
		}
		if err := s.echo(); err != nil {
			t.Errorf("%s to %s: %v", c[0], c[1], err)
		}
	}
}

func TestHostReachesLocalFrontends(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	assigned := dualStack(lb.TCP, func(p *lb.Pool) { p.PreserveSourceIP = true }, 11)
	for _, f := range assigned.Tenants["acme"].Frontends {
		f.AssignAddress = true
	}
	w.apply(assigned)
	for _, to := range []string{vip, vip6} {
		if s, err := w.dial(w.host, "", to); err != nil {
			t.Errorf("connecting from the host to %s: %v", to, err)
		} else if err := s.echo(); err != nil {
			t.Errorf("connecting from the host to %s: %v", to, err)
		} else if of := netip.MustParseAddrPort(to).Addr().String(); s.seenSource == of {
			t.Errorf("target saw the load balancer address %s as the source; its replies could reach another proxy", of)
		}
		if _, err := w.dial(w.host, "", strings.Replace(to, ":80", ":81", 1)); to == vip && !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("connecting from the host to an unallocated port of %s: got %v, want connection refused", to, err)
		}
	}
}

func TestSources(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	p := func(sources ...string) *lb.Config {
		p := dualStack(lb.TCP, defaultPool, 11)
		for _, f := range p.Tenants["acme"].Frontends {
			for _, s := range sources {
				f.Sources = append(f.Sources, netip.MustParsePrefix(s))
			}
		}
		return p
	}
	expectAllowed := func(from, to string, want bool) {
		t.Helper()
		d := net.Dialer{Timeout: 300 * time.Millisecond, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := w.client.Dial(w.ctx, d, "tcp", to)
		if err == nil {
			c.Close()
		}
		if (err == nil) != want {
			t.Errorf("%s to %s: got error %v, want allowed=%v", from, to, err, want)
		}
	}
	w.apply(p("10.1.0.3/32", "fd01::3/128"))
	expectAllowed("10.1.0.3", vip, true)
	expectAllowed("10.1.0.2", vip, false)
	expectAllowed("fd01::3", vip6, true)
	expectAllowed("fd01::2", vip6, false)
	w.apply(p("10.1.0.2/31", "10.1.0.0/24", "10.1.0.3/32"))
	expectAllowed("10.1.0.3", vip, true)
	expectAllowed("10.1.0.2", vip, true)
	expectAllowed("fd01::3", vip6, false)
	w.apply(p())
	expectAllowed("10.1.0.4", vip, true)
	expectAllowed("fd01::3", vip6, true)
	if o := w.apply(p("10.1.0.4/32")); len(o.Rejected) > 0 {
		t.Errorf("rejected = %v, want none", o.Rejected)
	}
	expectAllowed("10.1.0.4", vip, true)
	expectAllowed("10.1.0.3", vip, false)
}

func TestUDP(t *testing.T) {
	w := newTestEnv(t)
	w.serveUDP(8080, 11, 12)
	w.apply(dualStack(lb.UDP, defaultPool, 11, 12))
	for _, to := range []string{vip, vip6} {
		got := map[string]int{}
		for range 40 {
			got[queryUDP(w.dialUDP(to))]++
		}
		if len(got) != 2 || got[""] > 0 {
			t.Errorf("replies from %s = %v, want both targets and no losses", to, got)
		}
	}
	w.apply(dualStack(lb.UDP, defaultPool))
	if got := queryUDP(w.dialUDP(vip)); got != "" {
		t.Errorf("without targets: got a reply from %s, want none", got)
	}
}

// The kernel may lack SCTP sockets, so the test sends a raw INIT packet and checks that it reaches
// the target.
func TestSCTP(t *testing.T) {
	w := newTestEnv(t)
	w.apply(newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "m3ua", "nodes", 2905).
		frontend("acme", "m3ua", lb.SCTP, "198.18.0.1:2900", "m3ua").build())
	raw, err := w.targets.ListenPacket("ip4:132", "10.2.0.11")
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c, err := w.client.Dial(w.ctx, net.Dialer{}, "ip4:132", "198.18.0.1")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write(dataplanetest.SCTPInit(40000, 2900)); err != nil {
		t.Fatal(err)
	}
	raw.SetReadDeadline(time.Now().Add(2 * time.Second))
	b := make([]byte, 200)
	n, _, err := raw.ReadFrom(b)
	if errors.Is(err, os.ErrDeadlineExceeded) || n < 4 {
		t.Fatalf("target received no packet: %v", err)
	}
	if port := int(b[2])<<8 | int(b[3]); port != 2905 {
		t.Errorf("destination port = %d, want 2905", port)
	}
}
