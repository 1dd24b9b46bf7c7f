// Package proxyproto encodes PROXY protocol headers, versions 1 and 2.
package proxyproto

import (
	"encoding/binary"
	"fmt"
	"net/netip"
)

// signature begins a PROXY protocol header of version 2.
const signature = "\r\n\r\n\x00\r\nQUIT\n"

// LocalHeader returns the header for a connection without a client, such as a health check.
// It returns false if the version is unknown.
func LocalHeader(version int) (string, bool) {
	switch version {
	case 1:
		return "PROXY UNKNOWN\r\n", true
	case 2:
		return signature + "\x20\x00\x00\x00", true // command LOCAL, no address
	}
	return "", false
}

// Header returns the PROXY protocol header for a TCP connection from client to the frontend address front. The
// proxy sends it to the target before any data, so that the target learns the client's address.
func Header(version int, client, front netip.AddrPort) []byte {
	v4 := client.Addr().Is4() && front.Addr().Is4()
	if version == 1 {
		family := "TCP4"
		if !v4 {
			family = "TCP6"
		}
		return fmt.Appendf(nil, "PROXY %s %s %s %d %d\r\n", family, headerAddr(client.Addr(), v4), headerAddr(front.Addr(), v4), client.Port(), front.Port())
	}
	b := append(make([]byte, 0, 52), signature...)
	b = append(b, 0x21) // version 2, a proxied connection
	if v4 {
		b = append(b, 0x11, 0, 12)
	} else {
		b = append(b, 0x21, 0, 36)
	}
	b = append(b, headerAddr(client.Addr(), v4).AsSlice()...)
	b = append(b, headerAddr(front.Addr(), v4).AsSlice()...)
	b = binary.BigEndian.AppendUint16(b, client.Port())
	return binary.BigEndian.AppendUint16(b, front.Port())
}

// headerAddr converts the address to IPv6 without a zone, unless v4 is true. Both addresses in a
// header must have the same IP family.
func headerAddr(a netip.Addr, v4 bool) netip.Addr {
	if v4 {
		return a
	}
	return netip.AddrFrom16(a.As16())
}
