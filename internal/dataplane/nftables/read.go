package nftables

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

// kernelState holds the contents of the table as read from the kernel.
type kernelState struct {
	// exists is true if the table exists. current is true if it has the sets and rules that this
	// Fairlead version creates.
	exists, current             bool
	sockets                     map[lb.Socket]*kernelSocket
	slotTables                  map[mark]*kernelSlotTable
	vips, assigned, targetAddrs map[netip.Addr]bool
	targetPorts                 map[uint16]bool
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
	accepts                            uint64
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

// read returns a consistent snapshot of the table. It retries if the table changes during the read.
func (l *layout) read(c *nl.Conn) (*kernelState, error) {
	var err error
	for range 5 {
		var r *kernelState
		if r, err = l.readOnce(c); !errors.Is(err, nl.ErrInterrupted) {
			return r, err
		}
	}
	return nil, err
}

func (l *layout) readOnce(c *nl.Conn) (*kernelState, error) {
	r := &kernelState{sockets: map[lb.Socket]*kernelSocket{}, slotTables: map[mark]*kernelSlotTable{}, vips: map[netip.Addr]bool{}, assigned: map[netip.Addr]bool{}, targetAddrs: map[netip.Addr]bool{}, targetPorts: map[uint16]bool{}}
	r.sources = map[sourceListKey][]string{}
	var foreign bool
	err := c.Dump(nl.Tables<<8|unix.NFT_MSG_GETTABLE, nl.Header(unix.NFPROTO_INET, 0), nil, nl.HeaderLen, func(_ []byte, a nl.Attrs) error {
		var name, note string
		for t, v := range a.All() {
			switch t {
			case unix.NFTA_TABLE_NAME:
				name = decodeString(v)
			case nftaTableUserdata:
				note = decodeComment(v)
			}
		}
		if name == l.table {
			r.exists = true
			foreign = !strings.HasPrefix(note, commentPrefix)
			r.current = note == commentPrefix+l.version
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing nftables tables: %w", err)
	}
	if foreign {
		return nil, fmt.Errorf("nftables table inet %s %w", l.table, errForeign)
	}
	if !r.exists {
		return r, nil
	}
	// A table from another Fairlead version is going to be replaced. Read only its conntrack marks
	// and addresses, which open connections may still use.
	sets := l.sets
	if !r.current {
		sets = []*set{l.marks, l.v4.vips, l.v6.vips}
	}
	for _, s := range sets {
		if err := l.elements(c, s, r.recorder(l, s)); err != nil {
			if !r.current && errors.Is(err, unix.ENOENT) {
				continue
			}
			return nil, fmt.Errorf("reading nftables set %s: %w", s.name, err)
		}
	}
	return r, nil
}

func decodeString(b []byte) string { return strings.TrimRight(string(b), "\x00") }

// dumpedElement is a set element read from the kernel. Its slices are valid only during the dump
// callback.
type dumpedElement struct {
	key, last, value []byte
	comment          string
	packets          uint64
	expires          time.Duration
}

func (l *layout) elements(c *nl.Conn, s *set, each func(dumpedElement)) error {
	var a nl.Attrs
	a.String(unix.NFTA_SET_ELEM_LIST_TABLE, l.table)
	a.String(unix.NFTA_SET_ELEM_LIST_SET, s.name)
	return c.Dump(nl.Tables<<8|unix.NFT_MSG_GETSETELEM, nl.Header(unix.NFPROTO_INET, 0), a, nl.HeaderLen, func(_ []byte, a nl.Attrs) error {
		for t, list := range a.All() {
			if t != unix.NFTA_SET_ELEM_LIST_ELEMENTS {
				continue
			}
			for _, e := range nl.Attrs(list).All() {
				each(decode(e))
			}
		}
		return nil
	})
}

func decode(e []byte) (out dumpedElement) {
	for t, v := range nl.Attrs(e).All() {
		switch t {
		case unix.NFTA_SET_ELEM_KEY:
			out.key = decodeValue(v)
		case nftaElemKeyEnd:
			out.last = decodeValue(v)
		case unix.NFTA_SET_ELEM_DATA:
			out.value = decodeValue(v)
		case unix.NFTA_SET_ELEM_EXPIRATION:
			out.expires = time.Duration(binary.BigEndian.Uint64(v)) * time.Millisecond
		case nftaElemUserdata:
			out.comment = decodeComment(v)
		case unix.NFTA_SET_ELEM_EXPR:
			out.packets = decodeCounterExpr(v)
		case nftaElemExpressions:
			for _, x := range nl.Attrs(v).All() {
				out.packets = decodeCounterExpr(x)
			}
		}
	}
	return out
}

// decodeValue returns a value, or the chain name of a verdict.
func decodeValue(v []byte) []byte {
	for t, b := range nl.Attrs(v).All() {
		if t == unix.NFTA_DATA_VALUE {
			return b
		}
		for t, name := range nl.Attrs(b).All() {
			if t == unix.NFTA_VERDICT_CHAIN {
				return name
			}
		}
	}
	return nil
}

// decodeCounterExpr returns the packet count of a counter expression.
func decodeCounterExpr(v []byte) (n uint64) {
	for t, b := range nl.Attrs(v).All() {
		if t == unix.NFTA_EXPR_DATA {
			n = decodeCounter(b)
		}
	}
	return n
}

func decodeCounter(v []byte) (n uint64) {
	for t, b := range nl.Attrs(v).All() {
		if t == nftaCounterPackets && len(b) == 8 {
			n = binary.BigEndian.Uint64(b)
		}
	}
	return n
}

// recorder returns a callback that stores in r each element that is read from the nftables set s.
func (r *kernelState) recorder(l *layout, s *set) func(dumpedElement) {
	if s == l.marks {
		return func(e dumpedElement) {
			g := r.slotTable(markOf(e.key))
			g.listed, g.comment = true, e.comment
		}
	}
	if s == l.targetPorts {
		return func(e dumpedElement) {
			if len(e.key) == 8 {
				r.targetPorts[binary.BigEndian.Uint16(e.key[4:])] = true
			}
		}
	}
	for _, f := range l.families() {
		if record := r.familyRecorder(f, s); record != nil {
			return record
		}
	}
	return func(dumpedElement) {}
}

func (r *kernelState) familyRecorder(f *family, set *set) func(dumpedElement) {
	withSocket := func(e dumpedElement, record func(*kernelSocket)) {
		if at, ok := socketOf(e.key); ok {
			record(r.socket(at))
		}
	}
	address := func(to map[netip.Addr]bool) func(dumpedElement) {
		return func(e dumpedElement) {
			if a, ok := netip.AddrFromSlice(e.key); ok {
				to[a] = true
			}
		}
	}
	switch set {
	case f.sources:
		return func(e dumpedElement) {
			if len(e.key) == int(set.keyLen) {
				k := sourceListKey{f, binary.BigEndian.Uint32(e.key)}
				r.sources[k] = append(r.sources[k], string(e.key[4:])+cmp.Or(string(e.last), string(e.key))[4:])
			}
		}
	case f.idleTimeouts:
		return func(e dumpedElement) {
			withSocket(e, func(s *kernelSocket) { s.idle = parseIdleChain(decodeString(e.value)) })
		}
	case f.frontends, f.restrictedFrontends:
		return func(e dumpedElement) {
			withSocket(e, func(s *kernelSocket) {
				s.mark, s.comment, s.accepts = markOf(e.value), e.comment, e.packets
				s.inFrontends, s.inRestrictedFrontends = s.inFrontends || set == f.frontends, s.inRestrictedFrontends || set == f.restrictedFrontends
			})
		}
	case f.ports:
		return func(e dumpedElement) {
			withSocket(e, func(s *kernelSocket) {
				if len(e.value) >= 2 {
					s.port, s.hasPort = binary.BigEndian.Uint16(e.value), true
				}
			})
		}
	case f.splitMarks, f.splitPorts:
		return func(e dumpedElement) {
			withSocket(dumpedElement{key: e.key[:max(len(e.key)-4, 0)]}, func(s *kernelSocket) {
				if b := s.bucket(e.key); set == f.splitMarks {
					b.mark = markOf(e.value)
				} else if len(e.value) >= 2 {
					b.port = binary.BigEndian.Uint16(e.value)
				}
			})
		}
	case f.restricted:
		return func(e dumpedElement) {
			withSocket(e, func(s *kernelSocket) { s.sources = sourceListKey{f, uint32(markOf(e.value))} })
		}
	case f.slots:
		return func(e dumpedElement) {
			a, ok := netip.AddrFromSlice(e.value)
			if !ok || len(e.key) != 8 {
				return
			}
			g, i := r.slotTable(markOf(e.key)), int(binary.NativeEndian.Uint32(e.key[4:]))
			for i >= len(g.slots) {
				g.slots = append(g.slots, make([]netip.Addr, max(slots, i+1)-len(g.slots))...)
			}
			g.slots[i] = a
		}
	case f.vips:
		return address(r.vips)
	case f.assigned:
		return address(r.assigned)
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
