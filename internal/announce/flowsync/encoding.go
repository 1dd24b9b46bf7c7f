package flowsync

import (
	"encoding/binary"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A list is a sequence of groups. A group has a protocol, a frontend, a target, the number of clients, and
// the clients. Protocols and addresses start with a byte for their length. Integers are big-endian.
const (
	maxFlows = dataplane.MaxDisplacedFlows
	// maxListSize is enough for IPv6 flows that each have their own group.
	maxListSize = maxFlows * 64
)

// destination is what the flows of a group have in common.
type destination struct {
	frontend lb.Socket
	target   netip.Addr
}

// encodeFlows serializes this proxy's displaced flows for its peers, which need them to keep those connections
// on their targets if an address moves. Flows with the same frontend and target share one header.
func encodeFlows(flows []dataplane.Flow) []byte {
	groups := map[destination][]netip.AddrPort{}
	for _, f := range flows {
		d := destination{frontend: f.Frontend, target: f.Target}
		groups[d] = append(groups[d], f.Client)
	}

	var list []byte
	for d, clients := range groups {
		list = appendField(list, []byte(d.frontend.Protocol))
		list = appendAddrPort(list, netip.AddrPortFrom(d.frontend.Address, d.frontend.Port))
		list = appendField(list, d.target.AsSlice())
		list = binary.BigEndian.AppendUint32(list, uint32(len(clients)))
		for _, client := range clients {
			list = appendAddrPort(list, client)
		}
	}
	return list
}

func appendField(list, field []byte) []byte {
	list = append(list, byte(len(field)))
	return append(list, field...)
}

func appendAddrPort(list []byte, a netip.AddrPort) []byte {
	list = appendField(list, a.Addr().AsSlice())
	return binary.BigEndian.AppendUint16(list, a.Port())
}

// decodeFlows parses the list of displaced flows that a peer built with encodeFlows. It rejects a list that is
// malformed or has more than maxFlows flows.
func decodeFlows(list []byte) ([]dataplane.Flow, error) {
	var flows []dataplane.Flow
	d := &decoder{rest: list}
	for len(d.rest) > 0 {
		protocol := lb.Protocol(d.field())
		address := d.addrPort()
		target := d.addr()
		clients := binary.BigEndian.Uint32(d.take(4))
		if d.failed {
			return nil, errMalformed
		}
		if clients > uint32(maxFlows-len(flows)) {
			return nil, errTooLarge
		}

		frontend := lb.Socket{Address: address.Addr(), Protocol: protocol, Port: address.Port()}
		for range clients {
			client := d.addrPort()
			if d.failed {
				return nil, errMalformed
			}
			flows = append(flows, dataplane.Flow{Client: client, Frontend: frontend, Target: target})
		}
	}
	return flows, nil
}

// decoder reads the values of a list. They are meaningless once failed is true.
type decoder struct {
	rest   []byte
	failed bool
}

// take consumes the next n bytes. If fewer are left, it sets d.failed and returns zeros, so that the caller
// can read several fields and check once.
func (d *decoder) take(n int) []byte {
	if len(d.rest) < n {
		d.failed = true
		return make([]byte, n)
	}

	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) field() []byte {
	length := d.take(1)[0]
	return d.take(int(length))
}

func (d *decoder) addr() netip.Addr {
	a, ok := netip.AddrFromSlice(d.field())
	if !ok {
		d.failed = true
	}
	return a
}

func (d *decoder) addrPort() netip.AddrPort {
	a := d.addr()
	port := binary.BigEndian.Uint16(d.take(2))
	return netip.AddrPortFrom(a, port)
}
