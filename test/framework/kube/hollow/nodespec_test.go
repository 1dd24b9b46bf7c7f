package hollow

import (
	"net/netip"
	"testing"
)

func TestParseNodeSpec(t *testing.T) {
	got, err := ParseNodeSpec("node-1=127.20.1.1,zone=eu-1a")
	want := NodeSpec{Name: "node-1", Address: netip.MustParseAddr("127.20.1.1"), Zone: "eu-1a"}
	if err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	got, err = ParseNodeSpec("node-1=10.0.0.1,fd00::1,zone=a")
	want = NodeSpec{Name: "node-1", Address: netip.MustParseAddr("10.0.0.1"), Address6: netip.MustParseAddr("fd00::1"), Zone: "a"}
	if err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for _, invalid := range []string{"", "node-1", "=127.0.0.1", "node-1=", "node-1=::1", "node-1=127.0.0.1,eu-1a", "node-1=127.0.0.1,127.0.0.2", "node-1=127.0.0.1,::1,::2"} {
		if got, err := ParseNodeSpec(invalid); err == nil {
			t.Errorf("ParseNodeSpec(%q) = %+v, want an error", invalid, got)
		}
	}
}
