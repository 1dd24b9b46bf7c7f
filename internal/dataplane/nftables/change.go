package nftables

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"golang.org/x/sys/unix"
)

// owner is the object that an nftables set element was generated from. It is used to trace a kernel
// error to a tenant. At most one field is set.
type owner struct {
	socket    *socket
	slotTable *slotTable
}

type element struct {
	key, last, value []byte
	comment          string
	jump             string // the chain that an element of a verdict map jumps to
	owner            owner
}

// change lists the set elements to delete and add in one atomic transaction.
type change struct {
	layout *layout
	// createTable creates the table before adding elements. If deleteTable is also set, the existing
	// table is deleted first.
	createTable         bool
	deleteTable         bool
	deletes, adds       [][]element
	numDeletes, numAdds int
	// timeouts holds the idle timeouts whose chains the added elements need.
	timeouts map[idleTimeout]bool
}

func newChange(l *layout) *change {
	return &change{layout: l, timeouts: map[idleTimeout]bool{}, deletes: make([][]element, len(l.sets)+1), adds: make([][]element, len(l.sets)+1)}
}

func (c *change) empty() bool { return !c.createTable && c.numDeletes+c.numAdds == 0 }

func (c *change) delete(s *set, o owner, key []byte) {
	c.deletes[s.id] = append(c.deletes[s.id], element{key: key, owner: o})
	c.numDeletes++
}

func (c *change) deleteRange(s *set, o owner, first, last []byte) {
	c.deletes[s.id] = append(c.deletes[s.id], element{key: first, last: last, owner: o})
	c.numDeletes++
}

func (c *change) add(s *set, o owner, key, value []byte, comment string) {
	c.adds[s.id] = append(c.adds[s.id], element{key: key, value: value, comment: comment, owner: o})
	c.numAdds++
}

func (c *change) addRange(s *set, o owner, first, last []byte) {
	c.adds[s.id] = append(c.adds[s.id], element{key: first, last: last, owner: o})
	c.numAdds++
}

func (c *change) addIdleTimeout(s *set, o owner, key []byte, t idleTimeout) {
	c.adds[s.id] = append(c.adds[s.id], element{key: key, jump: t.chain(), owner: o})
	c.timeouts[t] = true
	c.numAdds++
}

// update adds key to set s or removes it. have says whether s contains the key, and want whether it
// should.
func (c *change) update(s *set, key []byte, have, want bool) {
	switch {
	case want && !have:
		c.add(s, owner{}, key, nil, "")
	case have && !want:
		c.delete(s, owner{}, key)
	}
}

// elementPosition locates an nftables set element in a netlink batch, so that a kernel error can be
// traced to the object that the element was generated from.
type elementPosition struct {
	message, offset int
	owner           owner
}

// rejectedError means that the kernel rejected a change. If the kernel named a set element as the
// cause, owner is the object that the element was generated from.
type rejectedError struct {
	owner owner
	err   error
}

func (r *rejectedError) Error() string { return r.err.Error() }
func (r *rejectedError) Unwrap() error { return r.err }

// commit sends the change to the kernel. If the kernel rejects it, commit returns a *rejectedError
// and the table is unchanged.
func (c *change) commit(conn *nl.Conn) error {
	b := &nl.Batch{}
	if c.createTable {
		if c.deleteTable {
			b.Add(unix.NFT_MSG_DELTABLE, 0, unix.NFPROTO_INET, tableAttrs(c.layout.table))
		}
		c.layout.addTo(b, c.layout.version)
	}
	for t := range c.timeouts {
		t.addTo(b, c.layout.table)
	}
	var positions []elementPosition
	for _, s := range c.layout.sets {
		positions = c.encode(b, positions, unix.NFT_MSG_DELSETELEM, 0, s, c.deletes[s.id])
	}
	for _, s := range c.layout.sets {
		positions = c.encode(b, positions, unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE|unix.NLM_F_EXCL, s, c.adds[s.id])
	}
	err := conn.Commit(b)
	var r *nl.BatchError
	if !errors.As(err, &r) {
		return err
	}
	out := &rejectedError{err: fmt.Errorf("kernel rejected a transaction that deletes %d and adds %d set elements: %w", c.numDeletes, c.numAdds, err)}
	for _, p := range positions {
		if p.message == r.Message && (p.offset <= r.Offset || out.owner == owner{}) {
			out.owner = p.owner
		}
	}
	return out
}

func tableAttrs(name string) (a nl.Attrs) {
	a.String(unix.NFTA_TABLE_NAME, name)
	return a
}

// encode adds elements to a batch, splitting them across messages to stay within the netlink
// attribute size limit.
func (c *change) encode(b *nl.Batch, positions []elementPosition, kind, flags uint16, s *set, elements []element) []elementPosition {
	for len(elements) > 0 {
		var a nl.Attrs
		a.String(unix.NFTA_SET_ELEM_LIST_TABLE, c.layout.table)
		a.String(unix.NFTA_SET_ELEM_LIST_SET, s.name)
		first := len(positions)
		list := a.Begin(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
		for len(elements) > 0 && len(a) < nl.MaxList {
			e := &elements[0]
			positions = append(positions, elementPosition{offset: len(a), owner: e.owner})
			e.encode(&a)
			elements = elements[1:]
		}
		a.End(list)
		message := b.Add(kind, flags, unix.NFPROTO_INET, a)
		for i := first; i < len(positions); i++ {
			positions[i].message = message
		}
	}
	return positions
}

func (e *element) encode(a *nl.Attrs) {
	at := a.Begin(unix.NFTA_LIST_ELEM)
	appendData(a, unix.NFTA_SET_ELEM_KEY, e.key)
	if e.last != nil {
		appendData(a, nftaElemKeyEnd, e.last)
	}
	if e.value != nil {
		appendData(a, unix.NFTA_SET_ELEM_DATA, e.value)
	}
	if e.jump != "" {
		data := a.Begin(unix.NFTA_SET_ELEM_DATA)
		jump := a.Begin(unix.NFTA_DATA_VERDICT)
		a.U32(unix.NFTA_VERDICT_CODE, unix.NFT_JUMP&0xffffffff)
		a.String(unix.NFTA_VERDICT_CHAIN, e.jump)
		a.End(jump)
		a.End(data)
	}
	if e.comment != "" {
		a.Bytes(nftaElemUserdata, encodeComment(e.comment))
	}
	a.End(at)
}

func appendData(a *nl.Attrs, t uint16, b []byte) {
	at := a.Begin(t)
	a.Bytes(unix.NFTA_DATA_VALUE, b)
	a.End(at)
}
