package host

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/provider"
)

func prefixes(text string) []netip.Prefix {
	var out []netip.Prefix
	for field := range strings.FieldsSeq(text) {
		out = append(out, netip.MustParsePrefix(field))
	}
	return out
}

func TestNarrowerSourceRangesAreRecognized(t *testing.T) {
	for _, test := range []struct {
		before, after string
		narrower      bool
	}{
		{"", "", false},
		{"", "0.0.0.0/0", false},
		{"", "::/0", true},
		{"", "10.0.0.0/8", true},
		{"10.0.0.0/8", "", false},
		{"10.0.0.0/8", "10.0.0.0/16", true},
		{"10.0.0.0/16", "192.0.2.0/24 10.0.0.0/8", false},
		{"10.0.0.0/8 192.0.2.0/24", "10.0.0.0/8", true},
	} {
		s := testBalancer().Settings
		s.SourceRanges = prefixes(test.before)
		if got := s.admitsMoreThan(prefixes(test.after)); got != test.narrower {
			t.Errorf("%+v: got %t", test, got)
		}
	}
}

func TestRejectedChangeStillNarrowsTheFile(t *testing.T) {
	h := New(Options{Dir: t.TempDir(), MasterSocket: "/nonexistent"})
	before := testBalancer()
	if err := h.write(before); err != nil {
		t.Fatal(err)
	}

	_, err := h.Ensure(t.Context(), provider.Desired{
		Ref:          provider.Ref{ID: testID},
		Address:      "203.0.113.1",
		Ports:        []clusterv1.Port{{Port: 81}},
		SourceRanges: []string{"10.0.0.0/8"},
	})
	if !provider.IsTerminal(err) {
		t.Fatalf("Ensure() = %v, want a terminal error", err)
	}

	after, err := h.read(testID)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(after.Settings.SourceRanges, prefixes("10.0.0.0/8")) || !slices.Equal(after.Settings.Ports, before.Settings.Ports) {
		t.Errorf("got %+v, want the new source ranges and the previous ports", after.Settings)
	}

	running := func(b *balancer) []row { return []row{{section: b.frontend(b.Settings.Ports[0]), server: "FRONTEND"}} }
	if !after.mustClose(running(before)) || after.mustClose(running(after)) {
		t.Error("the load balancer must close exactly while HAProxy runs the previous source ranges")
	}
}

func TestSessionsOfAllowedClientsAreSpared(t *testing.T) {
	answer := `0x1: proto=tcpv4 src=10.0.0.1:4000 fe=f be=own srv=a ts=00
0x2: proto=tcpv4 src=192.0.2.1:4000 fe=f be=own srv=a ts=00
0x3: proto=tcpv6 src=2001:db8::1:4000 fe=f be=own srv=a ts=00
0x4: proto=tcpv6 src=2001:db8::2:4000 fe=f be=own srv=a ts=00`
	got := sessionsOf(answer, []row{{section: "own", server: "a"}}, prefixes("10.0.0.0/8 2001:db8::1/128"))
	if !slices.Equal(got, []string{"0x2", "0x4"}) {
		t.Errorf("got %q, want 0x2 and 0x4", got)
	}
}
