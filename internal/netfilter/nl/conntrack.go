package nl

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Tuple encodes one direction of a conntrack entry.
func Tuple(protocol byte, source, destination netip.AddrPort) Attrs {
	const (
		tupleIP, tupleProtocol              = 1, 2    // CTA_TUPLE_*
		sourceIPv4, sourceIPv6              = 1, 3    // CTA_IP_*
		number, sourcePort, destinationPort = 1, 2, 3 // CTA_PROTO_*
	)
	sourceIP := uint16(sourceIPv6)
	if source.Addr().Is4() {
		sourceIP = sourceIPv4
	}

	var addresses, ports, a Attrs
	addresses.Bytes(sourceIP, source.Addr().AsSlice())
	addresses.Bytes(sourceIP+1, destination.Addr().AsSlice())
	ports.U8(number, protocol)
	ports.Bytes(sourcePort, binary.BigEndian.AppendUint16(nil, source.Port()))
	ports.Bytes(destinationPort, binary.BigEndian.AppendUint16(nil, destination.Port()))
	a.Bytes(tupleIP|unix.NLA_F_NESTED, addresses)
	a.Bytes(tupleProtocol|unix.NLA_F_NESTED, ports)
	return a
}

// TCPEntry is the conntrack state of a TCP connection.
type TCPEntry struct {
	// Assured is true if the handshake has completed, even if the connection has ended since.
	Assured bool
	// Reset is true if a reset has ended the connection.
	Reset bool
}

// TCPEntry looks up a connection in the default conntrack zone. It returns unix.ENOENT if there is none.
// client and server are the connection's original addresses. The handshake sampler uses the entry to tell
// whether a client's TCP handshake completed.
func (c *Conn) TCPEntry(client, server netip.AddrPort) (entry TCPEntry, err error) {
	const (
		messageGet                              = 1
		attrOriginal, attrStatus, attrProtoInfo = 1, 3, 4
		attrTCP, attrTCPState                   = 1, 1
		statusAssured, stateClose               = 1 << 2, 8
	)

	var request Attrs
	request.Bytes(attrOriginal|unix.NLA_F_NESTED, Tuple(unix.IPPROTO_TCP, client, server))
	err = c.Get(Conntrack<<8|messageGet, Header(familyOf(client.Addr()), 0), request, HeaderLen, func(_ []byte, a Attrs) {
		status, state := a.Find(attrStatus), a.Find(attrProtoInfo).Find(attrTCP).Find(attrTCPState)
		entry.Assured = len(status) == 4 && binary.BigEndian.Uint32(status)&statusAssured != 0
		entry.Reset = len(state) == 1 && state[0] == stateClose
	})
	return entry, err
}

// DeleteTCPEntry deletes a connection from the default conntrack zone. It returns unix.ENOENT if there is none.
// source and destination are the addresses of its replies, before any NAT is undone.
func (c *Conn) DeleteTCPEntry(source, destination netip.AddrPort) error {
	const messageDelete, attrReply = 2, 2

	var request Attrs
	request.Bytes(attrReply|unix.NLA_F_NESTED, Tuple(unix.IPPROTO_TCP, source, destination))
	return c.Do(Conntrack<<8|messageDelete, 0, Header(familyOf(source.Addr()), 0), request)
}

func familyOf(a netip.Addr) byte {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}
