package handshake

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// deadline is how long a handshake may take. It allows for one retransmission.
const deadline = 2 * time.Second

// Sampler counts the results of the handshakes that one table samples. It is safe for concurrent use.
type Sampler struct {
	table  nft.Table
	v4, v6 *Family

	mu    sync.Mutex
	tally tally
}

// NewSampler returns a Sampler for an inet table. The caller adds its sets and chains to the table.
func NewSampler(table nft.Table) *Sampler {
	return &Sampler{table: table, v4: newFamily(nft.IPv4(), nil), v6: newFamily(nft.IPv6(), nil), tally: newTally()}
}

// NewDirectSampler is like NewSampler for a netdev table, which must also use Family.Complete and
// Family.Abort. nodes4 and nodes6 map packet marks to the addresses of targets.
func NewDirectSampler(table nft.Table, nodes4, nodes6 *nft.Set) *Sampler {
	return &Sampler{table: table, v4: newFamily(nft.IPv4(), nodes4), v6: newFamily(nft.IPv6(), nodes6), tally: newTally()}
}

// For returns the rules for one IP family.
func (s *Sampler) For(ip nft.IP) *Family {
	if ip.Is4() {
		return s.v4
	}
	return s.v6
}

// Sets returns the sets of both IP families. Only rules change their elements.
func (s *Sampler) Sets() (sets []*nft.Set) {
	for _, f := range []*Family{s.v4, s.v6} {
		sets = append(sets, f.rates, f.reserves, f.samples, f.targetPorts, f.pending, f.flagged)
	}
	return sets
}

// Read returns the running totals of completed and failed handshakes for each port that recently had clients. A table
// that does not exist has no samples.
func (s *Sampler) Read(c *nl.Conn) (map[lb.Socket]dataplane.Outcomes, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tally.expire(time.Now())

	if err := errors.Join(s.count(c, s.v4), s.count(c, s.v6)); err != nil {
		return nil, fmt.Errorf("reading the sampled handshakes of nftables table %s: %w", s.table, err)
	}
	return s.tally.outcomes(), nil
}

// count adds the sampled handshakes that have had enough time to complete to the totals, each once. The next call
// finds those that a dump skips.
func (s *Sampler) count(c *nl.Conn, f *Family) error {
	var due []sample
	err := s.table.Elements(c, f.samples, func(e nft.Element) {
		if sampleTimeout-e.Expires >= deadline && len(e.Key) == int(f.samples.KeyLen) {
			of, target := f.cutFlow(e.Key)
			due = append(due, sample{flow: of, targetKey: slices.Clone(target), expiry: time.Now().Add(e.Expires)})
		}
	})
	if nl.IgnoreInterrupted(err) != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}

	resultOf := s.resultFromConntrack
	if f.isDirect() {
		resultOf = s.resultFromRules
	}
	targetPorts := sync.OnceValue(func() map[flow]uint16 { return s.readTargetPorts(c, f) })
	for _, next := range due {
		if s.tally.has(next.flow) {
			continue
		}
		r, err := resultOf(c, f, next.flow)
		if err != nil {
			return err
		}
		if r == failed && targetPorts()[next.flow] != 0 {
			next.target = netip.AddrPortFrom(s.targetAddress(c, f, next.targetKey), targetPorts()[next.flow])
		}
		if time.Now().Before(next.expiry) { // Otherwise this process has stalled, and the evidence may be gone.
			s.tally.add(next, r)
		}
	}
	return nil
}

// cutFlow decodes the flow at the start of a key.
func (f *Family) cutFlow(key []byte) (_ flow, rest []byte) {
	endpoint := func(address, port []byte) netip.AddrPort {
		a, _ := netip.AddrFromSlice(address)
		return netip.AddrPortFrom(a, binary.BigEndian.Uint16(port))
	}
	n := f.ip.AddressLen
	client := key[n+4:]
	return flow{port: endpoint(key[:n], key[n:]), client: endpoint(client[:n], client[n:])}, client[n+4:]
}

// readTargetPorts returns the target port of each sampled flow that it can read.
func (s *Sampler) readTargetPorts(c *nl.Conn, f *Family) map[flow]uint16 {
	ports := map[flow]uint16{}
	// After an error, the failures are still counted. They only lack an example of a target.
	_ = s.table.Elements(c, f.targetPorts, func(e nft.Element) {
		if len(e.Key) == int(f.targetPorts.KeyLen) {
			of, _ := f.cutFlow(e.Key[4:])
			ports[of] = binary.BigEndian.Uint16(e.Key)
		}
	})
	return ports
}

// targetAddress returns the zero value for a node that has been removed.
func (s *Sampler) targetAddress(c *nl.Conn, f *Family, key []byte) (address netip.Addr) {
	if !f.isDirect() {
		address, _ = netip.AddrFromSlice(key)
		return address
	}
	// ENOENT means that the node was removed. Any other error also costs only the example of a target.
	_ = s.table.Element(c, f.nodes, key, func(e nft.Element) { address, _ = netip.AddrFromSlice(e.Value) })
	return address
}

// resultFromRules returns how a directly forwarded handshake ended. It has no conntrack entry, so the rules keep
// track: the client's ACK removes it from the set pending, and the client's reset adds it to flagged.
func (s *Sampler) resultFromRules(c *nl.Conn, f *Family, of flow) (result, error) {
	isPending, err := s.contains(c, f.pending, of)
	if err != nil || !isPending {
		return completed, err
	}

	wasReset, err := s.contains(c, f.flagged, of)
	if wasReset {
		return aborted, nil
	}
	return failed, err
}

// resultFromConntrack returns how a handshake ended, according to its conntrack entry. One that conntrack considers
// complete has still failed if the client's ACK never reached the target (see DetectLostACK).
func (s *Sampler) resultFromConntrack(c *nl.Conn, f *Family, of flow) (result, error) {
	entry, err := c.TCPEntry(of.client, of.port)
	switch {
	case errors.Is(err, unix.ENOENT): // This host dropped the SYN, or the answer was a reset.
		return failed, nil
	case err != nil:
		return failed, err
	case !entry.Assured && entry.Reset:
		return aborted, nil
	case !entry.Assured:
		return failed, nil
	}

	lostACK, err := s.contains(c, f.flagged, of)
	if lostACK {
		return failed, nil
	}
	return completed, err
}

// contains reports whether a sampled TCP handshake is in one of the nftables sets in which the rules record
// its progress. The Sampler derives from this whether the handshake completed.
func (s *Sampler) contains(c *nl.Conn, set *nft.Set, f flow) (bool, error) {
	key := nft.AppendPort(f.port.Addr().AsSlice(), f.port.Port())
	key = nft.AppendPort(append(key, f.client.Addr().AsSlice()...), f.client.Port())

	err := s.table.Element(c, set, key, func(nft.Element) {})
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}
