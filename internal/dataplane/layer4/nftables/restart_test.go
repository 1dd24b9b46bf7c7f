//go:build e2e

package nftables_test

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

func TestRestartLeavesTableUnchanged(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	p := goldenConfigs()["full"]
	w.apply(p)
	s := w.mustDial("10.1.0.2", vip)
	before := w.run(w.host, "nft", "--stateless", "-a", "list", "table", "inet", "fairlead")
	if d := w.restart(); d.Missing+d.Unexpected > 0 {
		t.Errorf("drift = %+v, want none", d)
	}
	monitor := w.monitor()
	o := w.apply(p)
	if got := monitor(); got != "" {
		t.Errorf("first Apply after a restart modified the table: %s", got)
	}
	if len(o.Rejected) > 0 {
		t.Errorf("rejected = %v, want none", o.Rejected)
	}
	if after := w.run(w.host, "nft", "--stateless", "-a", "list", "table", "inet", "fairlead"); unordered(after) != unordered(before) {
		t.Errorf("table changed; before:\n%s\nafter:\n%s", before, after)
	}
	if err := s.echo(); err != nil {
		t.Error(err)
	}
}

func TestRestartAppliesOnlyDifferences(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.dp.Close(w.ctx)
	w.start()
	next := newConfigBuilder().group("acme", "nodes", newTarget(12, false)).pool("acme", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, "198.18.0.2:80", "web").build()
	d, err := w.dp.Recover(w.ctx, next)
	if err != nil {
		t.Fatal(err)
	}
	if d.Missing != 1 || d.Unexpected != 1 {
		t.Errorf("drift = %+v, want one missing and one foreign", d)
	}
	w.config = nil
	w.apply(next)
	if got := w.distribution("", "198.18.0.2:80", 5); got["10.2.0.12"] != 5 {
		t.Errorf("connections per target = %v, want all on 10.2.0.12", got)
	}
	if _, err := w.dial(w.client, "", vip); err == nil {
		t.Error("removed frontend still accepts connections")
	}
	// The new process learns the removed LoadBalancer's name from a comment in the nftables table.
	w.eventually("the old connection is counted", func() bool { return w.dp.Observe().Closing[webID()] == 1 })
	if err := s.echo(); err != nil {
		t.Error(err)
	}
}

func TestOrphanedConnectionsTimeOut(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	p := func(m int) *lb.Config {
		p := simple(newTarget(m, false))
		p.Tenants["acme"].Pools["web"].DrainTimeout = time.Second
		return p
	}
	w.apply(p(11))
	s := w.mustDial("", vip)
	w.apply(p(12))
	w.restart()
	w.apply(p(12))
	w.eventually("the orphaned connection is terminated", func() bool { return s.echo() != nil })
}

// An address that the previous process removed must be reported as in use until its connections
// close.
func TestDrainingAddressStaysInUseAfterRestart(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.apply(newConfigBuilder().build())
	w.restart()
	w.apply(newConfigBuilder().build())
	open := func() (n int64) {
		for id, c := range w.dp.Observe().Closing {
			if id.Address == netip.MustParseAddrPort(vip).Addr() {
				n += c
			}
		}
		return n
	}
	if open() == 0 {
		t.Error("address is reported as unused before the first scan")
	}
	if got := w.run(w.host, "nft", "list", "set", "inet", "fairlead", "vips4"); !strings.Contains(got, "198.18.0.1") {
		t.Errorf("address was removed from the table before the first scan: %s", got)
	}
	w.eventually("the connection is counted", func() bool { return open() == 1 })
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	s.Close()
	w.eventually("the address is reported as unused", func() bool { return open() == 0 })
}

// monitor starts `nft monitor`. Calling stop returns the ruleset changes that it recorded.
func (w *testEnv) monitor() (stop func() string) {
	w.t.Helper()
	m := w.background(w.host, "nft", "monitor")
	probe := func(n string) {
		w.eventually("nft monitor reports changes", func() bool {
			w.run(w.host, "nft", "add table ip "+n+"; delete table ip "+n)
			return strings.Contains(m.String(), n)
		})
	}
	probe("begun")
	return func() string {
		probe("ended")
		all := m.String()
		between, _, _ := strings.Cut(all[strings.LastIndex(all, "delete table ip begun")+len("delete table ip begun"):], "add table ip ended")
		var kept []string
		for line := range strings.Lines(between) {
			if !strings.HasPrefix(line, "#") && strings.TrimSpace(line) != "" {
				kept = append(kept, line)
			}
		}
		return strings.Join(kept, "")
	}
}

// An upgrade that changes the rules replaces the nftables table. Established connections must
// survive and still be counted.
func TestOldLayoutIsReplaced(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	// Simulate an older version's nftables table, which has an obsolete chain.
	listed := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
	listed = layoutVersion.ReplaceAllString(listed, "layout 0123456789abcdef")
	listed = strings.Replace(listed, "chain probe {", "chain obsolete {\n\t}\n\n\tchain probe {", 1)
	w.load("delete table inet fairlead\n" + listed)
	w.restart()
	w.apply(simple(newTarget(11, false, draining(0)), newTarget(12, false)))
	after := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
	if strings.Contains(after, "obsolete") {
		t.Error("obsolete chain still exists")
	}
	if got := w.distribution("", vip, 5); got["10.2.0.12"] != 5 {
		t.Errorf("connections per target = %v, want all on 10.2.0.12", got)
	}
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	w.eventually("the old connection is counted under its original mark", func() bool { return w.draining(11) == 1 })
}

func TestForeignTableIsNotModified(t *testing.T) {
	w := newTestEnv(t)
	w.run(w.host, "nft", "add", "table", "inet", "fairlead")
	w.run(w.host, "nft", "add", "table", "inet", "other")
	if _, err := w.dp.Recover(w.ctx, nil); err == nil || !strings.Contains(err.Error(), "not created by Fairlead") {
		t.Errorf("Recover() = %v, want an error about a table not created by Fairlead", err)
	}
	w.run(w.host, "nft", "delete", "table", "inet", "fairlead")
	w.apply(simple(newTarget(11, false)))
	if err := w.dp.Purge(); err != nil {
		t.Fatal(err)
	}
	if got := w.run(w.host, "nft", "list", "tables"); got != "table inet other\n" {
		t.Errorf("tables after cleanup = %s, want only inet other", got)
	}
}

func TestDeletedTableIsRecreated(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.load("flush ruleset")
	w.eventually("the frontend accepts connections again", func() bool {
		s, err := w.dial(w.client, "", vip)
		if err == nil {
			s.Close()
		}
		return err == nil
	})
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	w.load("flush ruleset") // This time, Apply runs before the periodic check notices the missing table.
	w.apply(simple(newTarget(12, false)))
	if got := w.distribution("", vip, 5); got["10.2.0.12"] != 5 {
		t.Errorf("connections per target = %v, want all on 10.2.0.12", got)
	}
}

// When an external change makes a transaction fail, Apply must repair the whole table.
func TestApplyRepairsModifiedTable(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.serve(9090, 11)
	p := simple(newTarget(11, false))
	w.apply(p)
	w.load("delete element inet fairlead ports4 { 198.18.0.1 . tcp . 80 }\nadd element inet fairlead vips4 { 198.18.0.7 }")
	next := simple(newTarget(11, false))
	next.Tenants["acme"].Pools["web"].Port = 9090
	if o := w.apply(next); len(o.Rejected) > 0 {
		t.Errorf("rejected = %v, want none", o.Rejected)
	}
	w.mustDial("", vip)
	if got := w.run(w.host, "nft", "list", "set", "inet", "fairlead", "vips4"); strings.Contains(got, "198.18.0.7") {
		t.Error("externally added element was not removed")
	}
}

// The periodic drift check must repair external changes to the nftables table, even if they never
// cause an update to fail.
func TestDriftCheckRepairsModifiedTable(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	p := dualStack(lb.TCP, byClient, 11, 12)
	for _, f := range p.Tenants["acme"].Frontends {
		f.Sources = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("fd01::/64")}
	}
	p.Tenants["acme"].Pools["four"].PreserveSourceIP = true
	w.apply(p)
	monitor := w.monitor()
	if err := w.dp.Compare(); err != nil {
		t.Fatal(err)
	}
	if got := monitor(); got != "" {
		t.Errorf("drift check modified an intact table: %s", got)
	}
	// A repair replaces a damaged list of source ranges with one that has a new ID.
	list := func() string {
		return regexp.MustCompile(`0x0000000[1-9]`).ReplaceAllString(w.run(w.host, "nft", "list", "table", "inet", "fairlead"), "ID")
	}
	before := list()
	for _, command := range []string{
		"delete element inet fairlead slots4 { 0x1b300001 . 7 }",
		"delete element inet fairlead sources6 { 0x00000001 . fd01::/64 }",
		"add element inet fairlead frontends4 { 198.18.0.1 . tcp . 80 : 0x1b300001 }",
		"delete element inet fairlead restricted_frontends6 { 2001:db8::1 . tcp . 80 }",
		"add element inet fairlead target_ports { tcp . 99 }",
		"add element inet fairlead ports4 { 198.18.0.9 . tcp . 80 : 1 }",
		"delete element inet fairlead targets4 { 10.2.0.11 }",
	} {
		w.load(command)
		if err := w.dp.Compare(); err != nil {
			t.Fatal(err)
		}
		if after := list(); unordered(after) != unordered(before) {
			t.Errorf("table was not repaired after %s:\n%s", command, nftgolden.Normalize(after))
		}
	}
	w.mustDial("", vip6)
}

// During a restart, the old and the new process apply the same changes to the same table.
func TestTwoProcessesShareTable(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	first, second := simple(newTarget(11, false)), dualStack(lb.TCP, byClient, 12)
	w.apply(first)
	former := w.dp
	w.start()
	if d, err := w.dp.Recover(w.ctx, first); err != nil || d.Missing+d.Unexpected > 0 {
		t.Fatalf("Recover() = %+v, %v, want no drift", d, err)
	}
	w.config = nil
	w.apply(first)
	for _, next := range []*lb.Config{second, first, second} {
		changes := lb.Diff(w.config, next)
		w.apply(next)
		if o, err := former.Apply(w.ctx, next, changes); err != nil || len(o.Rejected) > 0 {
			t.Fatalf("Apply() in the old process = %+v, %v, want success", o, err)
		}
		want := "10.2.0.11"
		if next == second {
			want = "10.2.0.12"
		}
		if got := w.distribution("", vip, 5); got[want] != 5 {
			t.Errorf("connections per target = %v, want all on %s", got, want)
		}
	}
	former.Close(w.ctx)
	w.mustDial("", vip6)
}
