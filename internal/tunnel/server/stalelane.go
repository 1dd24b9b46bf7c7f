package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// A SYN follows its conntrack entry to the lane that was selected when the entry was created. After a failover,
// that leads a repeated SYN, or a new connection from a reused port, to the failed connector. A rule cannot
// delete an entry, so the rules record such a SYN, and the Server deletes the entry before the client's next try.

const (
	// staleSYNTimeout lets at least two ticks see a recorded SYN.
	staleSYNTimeout = 300 * time.Millisecond
	// maxStaleSYNs limits the work of one tick.
	maxStaleSYNs = 1024
)

// newStaleSYNs returns the set of the recent SYNs that did not use the selected lane.
func newStaleSYNs(ip nft.IP) *nft.Set {
	const paddedPortLen = 4
	return &nft.Set{
		Name:    "stale_syns" + ip.Suffix,
		KeyType: nft.Concat(ip.AddressType, nft.TypePort, ip.AddressType, nft.TypePort),
		KeyLen:  2 * (ip.AddressLen + paddedPortLen),
		Timeout: staleSYNTimeout,
		Size:    maxStaleSYNs,
	}
}

// recordStaleSYNs returns the rules that fill f.staleSYNs. first and second are the proxy's addresses on the two
// lanes. The rules must run after source NAT, and before the destination gets its lane.
func (f family) recordStaleSYNs(first, second []byte) []nft.Rule {
	isSYN := nft.Join(f.Match(), nft.TCPFlagsAre(nft.SYN|nft.ACK, nft.SYN))
	block := f.blockOf(f.Destination())
	record := f.staleSYNs.Record(nft.Key(f.Source(), nft.SourcePort(), f.Destination(), nft.DestinationPort()))
	return []nft.Rule{
		nft.Join(isSYN, f.Source().Is(first...), block.In(f.secondLane), record),
		nft.Join(isSYN, f.Source().Is(second...), block.NotIn(f.secondLane), record),
	}
}

// decodeSocket reads an address and a port, which are one half of a key in staleSYNs.
func (f family) decodeSocket(key []byte) netip.AddrPort {
	address, _ := netip.AddrFromSlice(key[:f.AddressLen])
	return netip.AddrPortFrom(address, binary.BigEndian.Uint16(key[f.AddressLen:]))
}

// releaseStaleSYNs deletes the conntrack entries of the recorded SYNs to the blocks whose standby connector has
// failed. It keeps the others, because a forged SYN could otherwise end an open connection.
func (r *rules) releaseStaleSYNs(failed map[netip.Prefix]bool) error {
	for _, f := range r.families {
		elements, err := r.conn.Elements(r.table, f.staleSYNs)
		if err != nil {
			return fmt.Errorf("reading nftables table %s: %w", r.table, err)
		}

		for _, e := range elements {
			source, alias := f.decodeSocket(e.Key), f.decodeSocket(e.Key[len(e.Key)/2:])
			if !failed[tunneladdr.BlockOf(alias.Addr())] {
				continue
			}
			if err := r.conn.DeleteTCPEntry(alias, source); err != nil && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("deleting a conntrack entry: %w", err)
			}
		}
	}
	return nil
}

// releaseStaleSYNs lets the SYNs that went to a failed connector take the selected lane when they are repeated.
func (s *Server) releaseStaleSYNs() {
	failed := map[netip.Prefix]bool{}
	for block, t := range s.tenants {
		if t.lanes[1-t.selected].failed() {
			failed[block] = true
		}
	}
	if len(failed) == 0 {
		return
	}

	if err := s.rules.releaseStaleSYNs(failed); err != nil {
		s.options.Logger.Debug("failed to move new connections away from a failed connector", "err", err)
	}
}
