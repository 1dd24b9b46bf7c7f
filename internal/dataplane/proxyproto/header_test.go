package proxyproto

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"strconv"
	"strings"
	"testing"
)

// readHeader parses a PROXY protocol header. It shares no code with the encoder under test.
func readHeader(t *testing.T, b []byte) (client, front netip.AddrPort) {
	if text, ok := strings.CutPrefix(string(b), "PROXY "); ok {
		line, rest, _ := strings.Cut(text, "\r\n")
		words := strings.Split(line, " ")
		if rest != "" || len(words) != 5 || len(b) > 107 {
			t.Fatalf("malformed version 1 header %q", b)
		}
		read := func(address, port string) netip.AddrPort {
			a, err := netip.ParseAddr(address)
			if err != nil || a.Is4() != (words[0] == "TCP4") || a.Is6() != (words[0] == "TCP6") || a.Zone() != "" {
				t.Fatalf("header %q has invalid address %q: %v", b, address, err)
			}
			n, err := strconv.ParseUint(port, 10, 16)
			if err != nil || strconv.FormatUint(n, 10) != port {
				t.Fatalf("header %q has invalid port %q: %v", b, port, err)
			}
			return netip.AddrPortFrom(a, uint16(n))
		}
		return read(words[1], words[3]), read(words[2], words[4])
	}
	body, ok := bytes.CutPrefix(b, []byte("\x0d\x0a\x0d\x0a\x00\x0d\x0a\x51\x55\x49\x54\x0a\x21"))
	if !ok || len(body) < 3 || len(body) != 3+int(binary.BigEndian.Uint16(body[1:])) {
		t.Fatalf("malformed version 2 header % x", b)
	}
	size := map[byte]int{0x11: 4, 0x21: 16}[body[0]]
	if size == 0 || len(body) != 3+2*size+4 {
		t.Fatalf("malformed version 2 header % x", b)
	}
	a, _ := netip.AddrFromSlice(body[3:][:size])
	c, _ := netip.AddrFromSlice(body[3+size:][:size])
	ports := body[3+2*size:]
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(ports)), netip.AddrPortFrom(c, binary.BigEndian.Uint16(ports[2:]))
}

// Every header must parse back to the client and destination addresses.
func FuzzProxyHeader(f *testing.F) {
	for _, v := range []bool{false, true} {
		f.Add(v, []byte{192, 0, 2, 1}, uint16(1234), []byte{192, 0, 2, 2}, uint16(80), "")
		f.Add(v, bytes.Repeat([]byte{255}, 16), uint16(65535), bytes.Repeat([]byte{255}, 16), uint16(65535), "eth0")
		f.Add(v, []byte{192, 0, 2, 1}, uint16(0), bytes.Repeat([]byte{0}, 16), uint16(0), "")
		f.Add(v, []byte("\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xc0\x00\x02\x01"), uint16(1), []byte{192, 0, 2, 2}, uint16(1), "")
	}
	f.Fuzz(func(t *testing.T, second bool, client []byte, clientPort uint16, front []byte, frontPort uint16, zone string) {
		c, ok := netip.AddrFromSlice(client)
		if !ok {
			return
		}
		a, ok := netip.AddrFromSlice(front)
		if !ok {
			return
		}
		if c.Is6() {
			c = c.WithZone(zone)
		}
		version := 1
		if second {
			version = 2
		}
		from, to := netip.AddrPortFrom(c, clientPort), netip.AddrPortFrom(a, frontPort)
		gotFrom, gotTo := readHeader(t, Header(version, from, to))
		if normalize(gotFrom) != normalize(from) || normalize(gotTo) != normalize(to) {
			t.Fatalf("got source %s and destination %s, want %s and %s", gotFrom, gotTo, from, to)
		}
	})
}

// normalize removes the IPv6 zone and converts an IPv4-mapped address to IPv4.
func normalize(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().WithZone("").Unmap(), a.Port())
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
		got := string(Header(test.version, test.client, test.front))
		if strings.HasPrefix(test.want, start) {
			got = hex.EncodeToString([]byte(got))
		}
		if got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
