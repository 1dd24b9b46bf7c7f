package nftables

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Netlink attributes, message types and TCP states of conntrack.
const (
	ctaTupleOrig  = 1
	ctaTupleReply = 2
	ctaProtoInfo  = 4
	ctaTimeout    = 7
	ctaMark       = 8
	ctaID         = 12
	ctaZone       = 18
	ctaMarkMask   = 21
	ctaFilter     = 25
	ctaStatus     = 3
	ctaStatusMask = 26

	// statusSeenReply is set once the target has answered.
	statusSeenReply = 1 << 1
	// statusAssured is set on the entry of a TCP connection when its handshake completes.
	statusAssured = 1 << 2
	// statusConfirmed is set on every entry in the table.
	statusConfirmed = 1 << 3

	ctaFilterOrigFlags = 1
	ctaFilterProtoNum  = 1 << 3
	ctaProtoNum        = 1

	ctaProtoInfoTCP     = 1
	ctaTCPState         = 1
	ctaTCPOriginalFlags = 4
	ctaTCPReplyFlags    = 5

	tcpCloseInitiated = 0x04
	tcpUnacknowledged = 0x10

	ctaTupleIP    = 1
	ctaTupleProto = 2

	ctNew    = 0
	ctGet    = 1
	ctDelete = 2

	tcpSynSent     = 1
	tcpEstablished = 3
	tcpTimeWait    = 7
	tcpClose       = 8
)

// flow is a conntrack entry for a connection from a client to a load balancer address.
type flow struct {
	family      byte
	protocol    byte
	mark        mark
	state       byte
	client      netip.AddrPort
	vip         netip.AddrPort
	replySource netip.AddrPort
	// target is the destination that Fairlead chose. It equals replySource unless kube-proxy
	// forwarded the connection to a Pod.
	target netip.AddrPort
	// replyDestination is the client's address, or this host's address if the connection is
	// masqueraded.
	replyDestination netip.AddrPort
	// id identifies the entry. A later one with the same addresses and ports can get the same ID.
	id uint32
	// timeout is the time until the entry expires.
	timeout time.Duration
	// answered is true once the target has sent a packet.
	answered bool
	// unacknowledged is true if one end of a TCP connection has sent data that the other has not acknowledged.
	unacknowledged bool
	// closeInitiated is true if one end of a TCP connection has sent a FIN. See replaceWhenClosed.
	closeInitiated bool
	// original and zone are the raw netlink attributes that identify the entry.
	original, zone []byte
}

func (f *flow) socket() lb.Socket {
	return lb.Socket{Address: f.vip.Addr(), Protocol: nft.ProtocolOf(f.protocol), Port: f.vip.Port()}
}

// isClosed reports whether f is a closed TCP connection whose conntrack entry has not expired yet.
func (f *flow) isClosed() bool { return f.protocol == unix.IPPROTO_TCP && f.state >= tcpTimeWait }

// isHandshake reports whether f is a TCP connection that is not established yet. If a target refuses
// a connection with an ICMP error, as kube-proxy does, the entry stays in that state for two minutes.
func (f *flow) isHandshake() bool { return f.protocol == unix.IPPROTO_TCP && f.state < tcpEstablished }

// isOpen reports whether f counts toward the limits of its tenant and its client.
func (f *flow) isOpen() bool { return !f.isHandshake() && !f.isClosed() }

// isSpare reports whether deleting the entry interrupts nothing. A UDP client that is never answered only
// gets another source port.
func (f *flow) isSpare() bool { return f.isClosed() || f.isUnanswered() }

// isUnanswered reports whether f is a UDP flow whose target has sent nothing.
func (f *flow) isUnanswered() bool { return f.protocol == unix.IPPROTO_UDP && !f.answered }

// dumpFlows calls the function each for every conntrack entry with mark&mask == m. The callback
// must not retain the flow.
func dumpFlows(c *nl.Conn, m, mask mark, each func(*flow)) error {
	var a nl.Attrs
	a.U32(ctaMark, uint32(m))
	a.U32(ctaMarkMask, uint32(mask))
	return dumpFiltered(c, unix.AF_UNSPEC, a, each)
}

// dumpProtocolFlows is like dumpFlows, but selects the entries of one IP family and protocol.
func dumpProtocolFlows(c *nl.Conn, family, number byte, each func(*flow)) error {
	return dumpFiltered(c, family, protocolFilter(number), each)
}

// dumpHandshakes is like dumpFlows, but selects Fairlead's incomplete TCP handshakes. The kernel skips
// other entries, which makes it much cheaper. Linux before 5.15 ignores the status filter, so the
// state is checked again here.
func dumpHandshakes(c *nl.Conn, each func(*flow)) error {
	filter := protocolFilter(unix.IPPROTO_TCP)
	filter.U32(ctaMark, uint32(markBase))
	filter.U32(ctaMarkMask, uint32(markMask))
	filter.U32(ctaStatus, 0)
	filter.U32(ctaStatusMask, statusAssured)

	var errs []error
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		errs = append(errs, dumpFiltered(c, family, filter, func(f *flow) {
			if f.isHandshake() {
				each(f)
			}
		}))
	}
	return errors.Join(errs...)
}

func protocolFilter(number byte) nl.Attrs {
	var protocol, original, flags, a nl.Attrs
	protocol.U8(ctaProtoNum, number)
	original.Bytes(ctaTupleProto|unix.NLA_F_NESTED, protocol)
	flags.Bytes(ctaFilterOrigFlags, nft.Host32(ctaFilterProtoNum))
	a.Bytes(ctaTupleOrig|unix.NLA_F_NESTED, original)
	a.Bytes(ctaFilter|unix.NLA_F_NESTED, flags)
	return a
}

func dumpFiltered(c *nl.Conn, family byte, filter nl.Attrs, each func(*flow)) error {
	var f flow
	return c.Dump(nl.Conntrack<<8|ctGet, nl.Header(family, 0), filter, nl.HeaderLen, func(head []byte, a nl.Attrs) error {
		f = flow{family: head[0]}
		f.decode(a)
		each(&f)
		return nil
	})
}

// decode fills f from the netlink attributes of a conntrack entry. The original direction gives the client and
// the load balancer address, and the source of the reply direction gives the target.
func (f *flow) decode(a nl.Attrs) {
	for t, v := range a.All() {
		switch t {
		case ctaTupleOrig:
			f.original = v
			f.client, f.vip, f.protocol = tuple(v)
		case ctaTupleReply:
			f.replySource, f.replyDestination, _ = tuple(v)
			f.target = f.replySource
		case ctaProtoInfo:
			for t, tcp := range nl.Attrs(v).All() {
				if t == ctaProtoInfoTCP {
					f.decodeTCP(tcp)
				}
			}
		case ctaStatus:
			f.answered = binary.BigEndian.Uint32(v)&statusSeenReply != 0
		case ctaID:
			f.id = binary.BigEndian.Uint32(v)
		case ctaTimeout:
			f.timeout = time.Duration(binary.BigEndian.Uint32(v)) * time.Second
		case ctaMark:
			if len(v) == 4 {
				f.mark = mark(binary.BigEndian.Uint32(v))
			}
		case ctaZone:
			f.zone = v
		}
	}
}

// decodeTCP reads the TCP state of a conntrack entry, and whether either side has unacknowledged data or has
// begun to close the connection.
func (f *flow) decodeTCP(a nl.Attrs) {
	for t, v := range a.All() {
		switch {
		case len(v) == 0:
		case t == ctaTCPState:
			f.state = v[0]
		case t == ctaTCPOriginalFlags || t == ctaTCPReplyFlags:
			f.unacknowledged = f.unacknowledged || v[0]&tcpUnacknowledged != 0
			f.closeInitiated = f.closeInitiated || v[0]&tcpCloseInitiated != 0
		}
	}
}

// tuple decodes the addresses, ports and protocol of one direction of a conntrack entry.
func tuple(v []byte) (source, destination netip.AddrPort, protocol byte) {
	var src, dst netip.Addr
	var sport, dport uint16
	for t, v := range nl.Attrs(v).All() {
		for u, b := range nl.Attrs(v).All() {
			switch {
			case t == ctaTupleIP && (u == 1 || u == 3):
				src, _ = netip.AddrFromSlice(b)
			case t == ctaTupleIP && (u == 2 || u == 4):
				dst, _ = netip.AddrFromSlice(b)
			case t == ctaTupleProto && u == 1 && len(b) == 1:
				protocol = b[0]
			case t == ctaTupleProto && u == 2 && len(b) == 2:
				sport = binary.BigEndian.Uint16(b)
			case t == ctaTupleProto && u == 3 && len(b) == 2:
				dport = binary.BigEndian.Uint16(b)
			}
		}
	}
	return netip.AddrPortFrom(src, sport), netip.AddrPortFrom(dst, dport), protocol
}

func (f *flow) key() (a nl.Attrs) {
	a.Bytes(ctaTupleOrig|unix.NLA_F_NESTED, f.original)
	if f.zone != nil {
		a.Bytes(ctaZone, f.zone)
	}
	return a
}

// conntrackWriter is the part of nl.Conn that changes conntrack entries.
type conntrackWriter interface {
	Do(kind, flags uint16, head []byte, attrs nl.Attrs) error
}

// delete removes the flow's conntrack entry. It returns nil if the entry does not exist.
func (f *flow) delete(c conntrackWriter) error {
	a := f.key()
	a.U32(ctaID, f.id)
	err := c.Do(nl.Conntrack<<8|ctDelete, 0, nl.Header(f.family, 0), a)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// terminate sets markTerminated on the entry of a TCP connection, which makes the rules reset it. It
// also closes the entry, so that the kernel expires it, or replaces it if the client reuses its port.
func (f *flow) terminate(c conntrackWriter) error {
	tcp := closeInitiated()
	tcp.U8(ctaTCPState, tcpClose)
	changes := tcpInfo(tcp)
	changes.U32(ctaTimeout, uint32(terminatedRetention.Seconds()))

	return f.setMark(c, markTerminated, markTerminated, changes)
}

// setMark writes value to the entry's mark, changing only the bits in mask. more holds other changes to the entry.
func (f *flow) setMark(c conntrackWriter, mask, value mark, more nl.Attrs) error {
	a := append(f.key(), more...)
	a.U32(ctaMark, uint32(value))
	a.U32(ctaMarkMask, uint32(mask))
	err := c.Do(nl.Conntrack<<8|ctNew, 0, nl.Header(f.family, 0), a)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// replaceWhenClosed returns the change that makes a SYN replace a TCP entry once it is closed. If the target
// has reset the connection, the kernel would otherwise revive the entry with the same target.
func replaceWhenClosed() nl.Attrs { return tcpInfo(closeInitiated()) }

// closeInitiated returns the TCP attribute that records that the client has closed the connection.
func closeInitiated() nl.Attrs {
	var tcp nl.Attrs
	tcp.Bytes(ctaTCPOriginalFlags, []byte{tcpCloseInitiated, tcpCloseInitiated}) // The value and its mask.
	return tcp
}

// tcpInfo nests TCP attributes in an attribute of a conntrack entry.
func tcpInfo(tcp nl.Attrs) nl.Attrs {
	var info, a nl.Attrs
	info.Bytes(ctaProtoInfoTCP|unix.NLA_F_NESTED, tcp)
	a.Bytes(ctaProtoInfo|unix.NLA_F_NESTED, info)
	return a
}

// clone returns a copy of f that stays valid after the dumpFlows callback returns.
func (f *flow) clone() flow {
	out := *f
	out.original = append([]byte(nil), f.original...)
	if f.zone != nil {
		out.zone = append([]byte(nil), f.zone...)
	}
	return out
}
