//go:build e2e

package hostports

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
)

// testHost is a network namespace with a Table that serves one socket.
type testHost struct {
	t         *testing.T
	namespace *netns.Namespace
	table     *Table
	public    lb.Socket
}

func newTestHost(t *testing.T) *testHost {
	network := netns.New()
	t.Cleanup(network.Close)
	h := &testHost{
		t:         t,
		namespace: network.Namespace("host"),
		public:    lb.Socket{Address: netip.MustParseAddr("198.18.0.1"), Protocol: lb.TCP, Port: 80},
	}
	h.startProcess()
	return h
}

func (h *testHost) startProcess() {
	h.t.Helper()
	h.table = New(Options{Proxy: "p"})
	h.table.stop() // The Table's own goroutine is in another network namespace.
	h.t.Cleanup(h.table.Close)
	h.do(func() error { return h.table.AddAddress(hostaddr.HTTPOwner(), h.public.Address) })
	h.do(func() error {
		_, err := h.table.Reserve("shop", h.public, 0)
		return errors.Join(err, h.table.Sync())
	})
}

func (h *testHost) do(f func() error) {
	h.t.Helper()
	if err := h.namespace.Do(f); err != nil {
		h.t.Fatal(err)
	}
}

// nft runs a command in which TABLE stands for the table's family and name.
func (h *testHost) nft(command string) string {
	h.t.Helper()
	args := strings.Fields(strings.ReplaceAll(command, "TABLE", h.table.kernel.table.String()))
	var out []byte
	h.do(func() (err error) {
		out, err = exec.Command("nft", args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("nft %s: %w: %s", command, err, out)
		}
		return nil
	})
	return string(out)
}

func TestLeftoverTableMayLackSet(t *testing.T) {
	for _, set := range []string{"map TABLE redirects4", "set TABLE public4", "set TABLE addresses6"} {
		t.Run(set, func(t *testing.T) {
			h := newTestHost(t)
			want := h.nft("list ruleset")
			damage := "flush table TABLE; delete " + set

			h.nft(damage)
			h.startProcess()
			if got := h.nft("list ruleset"); got != want {
				t.Errorf("got after a restart:\n%swant:\n%s", got, want)
			}

			h.nft(damage)
			h.do(PurgeAll)
			if got := h.nft("list tables"); got != "" {
				t.Errorf("PurgeAll left %s", got)
			}
		})
	}
}

func (h *testHost) repair() {
	h.do(func() error {
		h.table.repair()
		return nil
	})
}

func TestRepairUndoesPartialDamage(t *testing.T) {
	for _, damage := range []string{
		"flush ruleset",
		"add table TABLE { flags dormant; }",
		"flush chain TABLE close; flush chain TABLE input",
		"flush chain TABLE input; delete chain TABLE input",
		"add chain TABLE input { policy drop; }",
		"insert rule TABLE close accept",
		"replace rule TABLE close handle JUMP accept",
		"flush set TABLE addresses4",
		"add element TABLE addresses6 { 2001:db8::1 }",
		"flush map TABLE redirects4; add element TABLE redirects4 { 198.18.0.1 . tcp . 80 : 198.18.0.1 . 22 }",
	} {
		t.Run(damage, func(t *testing.T) {
			h := newTestHost(t)
			want := h.nft("list ruleset")
			jump := regexp.MustCompile(`jump \w+ # handle (\d+)`).FindStringSubmatch(h.nft("-a list ruleset"))[1]
			h.repair()

			h.nft(strings.ReplaceAll(damage, "JUMP", jump))
			h.repair()
			if h.nft("list ruleset") != want {
				t.Error("the table was not restored")
			}
		})
	}
}

func TestRepairKeepsIntactTable(t *testing.T) {
	h := newTestHost(t)
	check := func(when string) {
		t.Helper()
		want := h.nft("-a list table TABLE")
		h.nft("add table inet other; add chain inet other input; add rule inet other input accept")
		h.repair()
		if h.nft("-a list table TABLE") != want {
			t.Errorf("the table was rewritten %s", when)
		}
	}
	check("after its creation")

	other := lb.Socket{Address: netip.MustParseAddr("2001:db8::1"), Protocol: lb.UDP, Port: 53}
	h.do(func() error { return h.table.AddAddress(hostaddr.HTTPOwner(), other.Address) })
	h.do(func() error {
		_, err := h.table.Reserve("shop", other, 0)
		return err
	})
	h.table.Release(h.public)
	check("before Sync")

	h.do(h.table.Sync)
	check("after Sync")

	h.table.Hold(other)
	h.do(h.table.Sync)
	check("with a held port")
}
