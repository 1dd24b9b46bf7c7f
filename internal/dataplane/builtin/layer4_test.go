package builtin

import (
	"context"
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
)

func contextDone() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx, cancel
}

func TestIPv6IsServedWhereItArrives(t *testing.T) {
	member := freePort(t, "::1")
	listen(t, "m1", at("::1", member))
	as, err := ParseTranslation("2001:db8:1::1/128=::1/128")
	if err != nil {
		t.Fatal(err)
	}
	port := freePort(t, "::1")
	p := start(t, Options{BindAs: []Translation{as}})
	p.apply(service{name: "web", at: at("2001:db8:1::1", port), port: member, members: []lb.Member{memberAt("m1", "::1")}})
	mustConnect(t, at("::1", port))
}

func TestProxyHeaders(t *testing.T) {
	v4, front4 := netip.MustParseAddrPort("192.0.2.7:56324"), netip.MustParseAddrPort("198.51.100.1:443")
	v6, front6 := netip.MustParseAddrPort("[2001:db8::7]:56324"), netip.MustParseAddrPort("[2001:db8:1::1]:443")
	const start = "0d0a0d0a000d0a515549540a"
	for _, test := range []struct {
		version       int
		client, front netip.AddrPort
		want          string
	}{
		{1, v4, front4, "PROXY TCP4 192.0.2.7 198.51.100.1 56324 443\r\n"},
		{1, v6, front6, "PROXY TCP6 2001:db8::7 2001:db8:1::1 56324 443\r\n"},
		{2, v4, front4, start + "2111000cc0000207c6336401dc0401bb"},
		{2, v6, front6, start + "21210024" + "20010db8000000000000000000000007" + "20010db8000100000000000000000001" + "dc0401bb"},
	} {
		got := string(proxyHeader(test.version, test.client, test.front))
		if strings.HasPrefix(test.want, start) {
			got = hex.EncodeToString([]byte(got))
		}
		if got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
