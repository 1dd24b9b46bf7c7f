package nftables

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// kernelState holds the contents of the table as read from the kernel.
type kernelState struct {
	// exists is true if the table exists. current is true if it has the sets and rules that this
	// Fairlead version creates.
	exists, current   bool
	sockets           map[lb.Socket]*kernelSocket
	slotTables        map[mark]*kernelSlotTable
	vips, targetAddrs map[netip.Addr]bool
	targetPorts       map[uint16]bool
	// sources holds the first and last address of each range of each source list.
	sources map[sourceListKey][]string
}

type kernelSocket struct {
	mark                               mark
	port                               uint16
	inFrontends, inRestrictedFrontends bool
	hasPort                            bool
	sources                            sourceListKey
	idle                               idleTimeout
	comment                            string
	counters                           counterElements
	localNode                          netip.Addr
	buckets                            []bucket
}

// bucket returns the bucket for the hash at the end of an element's key.
func (s *kernelSocket) bucket(key []byte) *bucket {
	if s.buckets == nil {
		s.buckets = make([]bucket, slots)
	}
	return &s.buckets[binary.NativeEndian.Uint32(key[len(key)-4:])%slots]
}

type kernelSlotTable struct {
	comment string
	listed  bool
	slots   []netip.Addr
}

func (r *kernelState) socket(s lb.Socket) *kernelSocket {
	out := r.sockets[s]
	if out == nil {
		out = &kernelSocket{}
		r.sockets[s] = out
	}
	return out
}

func (r *kernelState) slotTable(m mark) *kernelSlotTable {
	out := r.slotTables[m]
	if out == nil {
		out = &kernelSlotTable{}
		r.slotTables[m] = out
	}
	return out
}

// errForeign means that another program created an nftables table with the name that the proxy is
// configured to use.
var errForeign = errors.New("was not created by Fairlead; delete it or use another table name")

// readPurpose says whether the caller wants to keep the table.
type readPurpose int

const (
	forUpdate readPurpose = iota
	// forReplacement treats the table like that of another Fairlead version.
	forReplacement
)

// read returns a consistent snapshot of the table. It retries if the table changes during the read.
func (l *layout) read(c *nl.Conn, purpose readPurpose) (*kernelState, error) {
	var err error
	for range 5 {
		var r *kernelState
		r, err = l.readOnce(c, purpose)
		if !errors.Is(err, nl.ErrInterrupted) {
			return r, err
		}
	}
	return nil, err
}

// readOnce makes one attempt to read the table's elements. It returns errForeign if another program created the
// table, and nl.ErrInterrupted if the result may be incomplete.
func (l *layout) readOnce(c *nl.Conn, purpose readPurpose) (*kernelState, error) {
	r := &kernelState{
		sockets:     map[lb.Socket]*kernelSocket{},
		slotTables:  map[mark]*kernelSlotTable{},
		vips:        map[netip.Addr]bool{},
		targetAddrs: map[netip.Addr]bool{},
		targetPorts: map[uint16]bool{},
		sources:     map[sourceListKey][]string{},
	}
	comment, exists, err := l.table.Comment(c)
	if err != nil {
		return nil, fmt.Errorf("listing nftables tables: %w", err)
	}
	if exists && !strings.HasPrefix(comment, commentPrefix) {
		return nil, fmt.Errorf("nftables table inet %s %w", l.table.Name, errForeign)
	}
	r.exists = exists
	r.current = purpose == forUpdate && comment == commentPrefix+l.version
	if !r.exists {
		return r, nil
	}
	// A table from another Fairlead version is going to be replaced. Read only its conntrack marks
	// and addresses, which open connections may still use.
	sets := l.sets
	if !r.current {
		sets = []*nft.Set{l.marks, l.v4.vips, l.v6.vips}
	}
	for _, s := range sets {
		if slices.Contains(l.handshakes.Sets(), s) {
			continue // They can be large, and are not part of the configuration.
		}
		if err := l.table.AllElements(c, s, r.recorder(l, s)); err != nil {
			if !r.current && errors.Is(err, unix.ENOENT) {
				continue
			}
			return nil, fmt.Errorf("reading nftables set %s: %w", s.Name, err)
		}
	}
	return r, nil
}

func decodeString(b []byte) string { return strings.TrimRight(string(b), "\x00") }

// recorder returns a callback that stores in r each element that is read from the nftables set s.
func (r *kernelState) recorder(l *layout, s *nft.Set) func(nft.Element) {
	if s == l.marks {
		return func(e nft.Element) {
			g := r.slotTable(markOf(e.Key))
			g.listed, g.comment = true, e.Comment
		}
	}
	if s == l.targetPorts {
		return func(e nft.Element) {
			if len(e.Key) == 8 {
				r.targetPorts[binary.BigEndian.Uint16(e.Key[4:])] = true
			}
		}
	}
	for _, f := range l.families() {
		if record := r.familyRecorder(f, s); record != nil {
			return record
		}
	}
	return func(nft.Element) {}
}

// familyRecorder is the part of recorder for the sets of one IP family. Its callback decodes an element into the
// port, slot table or address that it describes. It returns nil for a set of the other family, or one that r does not
// store.
func (r *kernelState) familyRecorder(f *family, set *nft.Set) func(nft.Element) {
	withSocket := func(e nft.Element, record func(*kernelSocket)) {
		if at, ok := nft.DecodeSocket(e.Key); ok {
			record(r.socket(at))
		}
	}
	address := func(to map[netip.Addr]bool) func(nft.Element) {
		return func(e nft.Element) {
			if a, ok := netip.AddrFromSlice(e.Key); ok {
				to[a] = true
			}
		}
	}
	if kind := slices.Index(f.counters, set); kind >= 0 {
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) { s.counters.record(portcount.Kind(kind), e) })
		}
	}
	switch set {
	case f.sources:
		return func(e nft.Element) {
			if len(e.Key) == int(set.KeyLen) {
				k := sourceListKey{f, binary.BigEndian.Uint32(e.Key)}
				r.sources[k] = append(r.sources[k], string(e.Key[4:])+cmp.Or(string(e.Last), string(e.Key))[4:])
			}
		}
	case f.idleTimeouts:
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) { s.idle = parseIdleChain(decodeString(e.Value)) })
		}
	case f.frontends, f.restrictedFrontends:
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) {
				s.mark, s.comment = markOf(e.Value), e.Comment
				s.inFrontends = s.inFrontends || set == f.frontends
				s.inRestrictedFrontends = s.inRestrictedFrontends || set == f.restrictedFrontends
			})
		}
	case f.localNodes:
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) { s.localNode, _ = netip.AddrFromSlice(e.Value) })
		}
	case f.ports:
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) {
				if len(e.Value) >= 2 {
					s.port, s.hasPort = binary.BigEndian.Uint16(e.Value), true
				}
			})
		}
	case f.splitMarks, f.splitPorts:
		return func(e nft.Element) {
			withSocket(nft.Element{Key: e.Key[:max(len(e.Key)-4, 0)]}, func(s *kernelSocket) {
				b := s.bucket(e.Key)
				if set == f.splitMarks {
					b.mark = markOf(e.Value)
				} else if len(e.Value) >= 2 {
					b.port = binary.BigEndian.Uint16(e.Value)
				}
			})
		}
	case f.restricted:
		return func(e nft.Element) {
			withSocket(e, func(s *kernelSocket) { s.sources = sourceListKey{f, uint32(markOf(e.Value))} })
		}
	case f.slots:
		return func(e nft.Element) {
			a, ok := netip.AddrFromSlice(e.Value)
			if !ok || len(e.Key) != 8 {
				return
			}
			g, i := r.slotTable(markOf(e.Key)), int(binary.NativeEndian.Uint32(e.Key[4:]))
			for i >= len(g.slots) {
				g.slots = append(g.slots, make([]netip.Addr, max(slots, i+1)-len(g.slots))...)
			}
			g.slots[i] = a
		}
	case f.vips:
		return address(r.vips)
	case f.targetAddrs:
		return address(r.targetAddrs)
	}
	return nil
}

func markOf(b []byte) mark {
	if len(b) < 4 {
		return 0
	}
	return mark(binary.NativeEndian.Uint32(b))
}
