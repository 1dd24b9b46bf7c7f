package host

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/sdk/provider"
)

func TestTargetsOnTheHostAreRefused(t *testing.T) {
	h := New(Options{
		Addresses:         []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		FallbackAddresses: netip.MustParsePrefix("203.0.113.0/24"),
		AllowedTargets:    []netip.Prefix{netip.MustParsePrefix("10.0.0.2/32")},
	})
	own := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}
	good := []target{{Address: "10.0.0.2"}, {Address: "10.0.0.3"}}

	for _, address := range []string{
		"127.0.0.1", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "169.254.169.254", "fd00:ec2::254",
		"10.0.0.1", "::ffff:10.0.0.1", "192.0.2.7", "203.0.113.7",
	} {
		got, refusal := h.admit(testBalancer(), append([]target{{Address: address}}, good...), own)
		if !slices.Equal(got, good) || !provider.IsTerminal(refusal) {
			t.Errorf("with %s: got %v, %v, want only the other targets and a terminal error", address, got, refusal)
		}
	}
}

func TestRefusedTargetIsNotWritten(t *testing.T) {
	h := New(Options{Dir: t.TempDir(), MasterSocket: "/nonexistent"})
	if err := h.write(testBalancer()); err != nil {
		t.Fatal(err)
	}

	targets := []provider.Target{{Address: "127.0.0.1"}, {Address: "198.51.100.77"}}
	if err := h.SetTargets(t.Context(), provider.Ref{ID: testID}, targets); err == nil {
		t.Error("SetTargets() succeeded")
	}
	file, err := os.ReadFile(h.path(testID))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(file), "127.0.0.1") || !strings.Contains(string(file), "198.51.100.77") {
		t.Errorf("the file has the wrong targets:\n%s", file)
	}
}

func TestServerLimitKeepsCurrentTargets(t *testing.T) {
	current := target{Address: "10.0.0.9"}
	b := testBalancer(current)
	b.Settings.Ports = make([]port, maxServers/2)

	got, refusal := New(Options{}).admit(b, []target{{Address: "10.0.0.1"}, {Address: "10.0.0.2"}, current}, nil)
	if want := []target{{Address: "10.0.0.1"}, current}; !slices.Equal(got, want) || !provider.IsTerminal(refusal) {
		t.Errorf("got %v, %v, want %v and a terminal error", got, refusal, want)
	}
}

func TestAllowedAddressesAreNotReportedToOtherHosts(t *testing.T) {
	h := New(Options{AllowedTargets: prefixes("10.0.0.2/32")})
	got := h.refusedAddresses([]netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")})
	if !slices.Equal(got, []string{"10.0.0.1"}) {
		t.Errorf("got %q, want only 10.0.0.1", got)
	}
}
