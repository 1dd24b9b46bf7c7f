//go:build e2e

package nftables_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

// layoutVersion matches the version hash in the table's comment, which changes whenever the rules
// do.
var layoutVersion = regexp.MustCompile(`layout [0-9a-f]{16}`)

func goldenConfigs() map[string]*lb.Config {
	client := func(p *lb.Pool) { p.Hash = lb.HashClientIP }
	keep := func(p *lb.Pool) { p.PreserveSourceIP = true }
	limited := func(f *lb.Frontend) {
		f.Sources = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("192.0.2.7/32"), netip.MustParsePrefix("2001:db8::/32")}
	}
	split := func(f *lb.Frontend) {
		f.Split = []lb.Share{
			{Backend: lb.BackendID{Tenant: "acme", Pool: "blue"}, Weight: 3},
			{Backend: lb.BackendID{Tenant: "acme", Pool: "green"}, Weight: 1},
		}
		f.IdleTimeout = time.Hour
		f.AssignAddress = true
	}
	return map[string]*lb.Config{
		"empty": newConfigBuilder().build(),
		"one":   simple(newTarget(11, false), newTarget(12, false)),
		"full": newConfigBuilder().
			group("acme", "nodes", newTarget(11, false), newTarget(12, false)).
			group("acme", "nodes6", newTarget(11, true)).
			group("globex", "nodes", newTarget(13, false)).
			pool("acme", "web", "nodes", 8080).
			pool("acme", "dns", "nodes", 5353, client).
			pool("acme", "web6", "nodes6", 8080, keep).
			pool("globex", "m3ua", "nodes", 2905).
			frontend("acme", "dns", lb.UDP, "198.18.0.1:53", "dns").
			frontend("acme", "web", lb.TCP, "198.18.0.1:80", "web", limited).
			frontend("acme", "web", lb.TCP, "[2001:db8::1]:80", "web6", limited).
			frontend("globex", "m3ua", lb.SCTP, "198.18.0.1:2905", "m3ua").
			build(),
		"split": newConfigBuilder().
			group("acme", "nodes", newTarget(11, false)).
			pool("acme", "blue", "nodes", 8080).
			pool("acme", "green", "nodes", 8081).
			frontend("acme", "web", lb.TCP, "198.18.0.1:80", "", split).
			build(),
	}
}

// TestTableMatchesGolden compares the output of `nft list` with testdata and verifies that nft can
// load it again.
func TestTableMatchesGolden(t *testing.T) {
	for name, p := range goldenConfigs() {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.apply(p)
			listed := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
			w.reload(listed)
			nftgolden.Check(t, w.host, "inet fairlead", name)
		})
	}
}

func TestSYNProxyTableMatchesGolden(t *testing.T) {
	w := newTestEnv(t)
	err := w.dp.StartSYNProxy(
		lb.Socket{Address: netip.MustParseAddr("198.18.0.1"), Protocol: lb.TCP, Port: 80},
		lb.Socket{Address: netip.MustParseAddr("2001:db8::1"), Protocol: lb.TCP, Port: 443},
	)
	if err != nil {
		t.Fatal(err)
	}
	nftgolden.Check(t, w.host, "inet fairlead_synproxy", "synproxy")
}

// reload loads the output of `nft list` into a new network namespace and verifies that nft prints
// the same table there.
func (w *testEnv) reload(listed string) {
	w.t.Helper()
	file := filepath.Join(w.t.TempDir(), "listed.nft")
	if err := os.WriteFile(file, []byte(listed), 0o644); err != nil {
		w.t.Fatal(err)
	}
	n := netns.New()
	w.t.Cleanup(n.Close)
	fresh := n.Namespace("fresh")
	if err := n.Err(); err != nil {
		w.t.Fatal(err)
	}
	w.run(fresh, "nft", "-c", "-f", file)
	w.run(fresh, "nft", "-f", file)
	if again := w.run(fresh, "nft", "list", "table", "inet", "fairlead"); unordered(again) != unordered(listed) {
		w.t.Errorf("listing after reload:\n%s\nwant:\n%s", again, listed)
	}
}

// unordered normalizes the output of `nft list` so that comparisons ignore the order of set
// elements.
func unordered(s string) string {
	counts := map[string]int{}
	for _, word := range regexp.MustCompile(`[^\s,{}=]+( [.:] [^\s,{}]+)*`).FindAllString(s, -1) {
		counts[word]++
	}
	return fmt.Sprint(counts)
}
