package nftables

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// owner is the object that an nftables set element was generated from. It is used to trace a kernel
// error to a tenant. At most one field is set.
type owner struct {
	socket    *socket
	slotTable *slotTable
}

// elementList holds the elements of one set, and the owner of each.
type elementList struct {
	elements []nft.Element
	owners   []owner
}

func (l *elementList) append(e nft.Element, o owner) {
	l.elements = append(l.elements, e)
	l.owners = append(l.owners, o)
}

// change lists the set elements to delete and add in one atomic transaction.
type change struct {
	layout *layout
	// createTable creates the table before adding elements. If deleteTable is also set, the existing
	// table is deleted first.
	createTable         bool
	deleteTable         bool
	deletes, adds       []elementList
	numDeletes, numAdds int
	// timeouts holds the idle timeouts whose chains the added elements need.
	timeouts map[idleTimeout]bool
}

func newChange(l *layout) *change {
	return &change{layout: l, timeouts: map[idleTimeout]bool{}, deletes: make([]elementList, len(l.sets)+1), adds: make([]elementList, len(l.sets)+1)}
}

func (c *change) empty() bool { return !c.createTable && c.numDeletes+c.numAdds == 0 }

func (c *change) delete(s *nft.Set, o owner, key []byte) {
	c.deletes[s.ID].append(nft.Element{Key: key}, o)
	c.numDeletes++
}

func (c *change) deleteRange(s *nft.Set, o owner, first, last []byte) {
	c.deletes[s.ID].append(nft.Element{Key: first, Last: last}, o)
	c.numDeletes++
}

func (c *change) add(s *nft.Set, o owner, key, value []byte, comment string) {
	c.adds[s.ID].append(nft.Element{Key: key, Value: value, Comment: comment}, o)
	c.numAdds++
}

func (c *change) addRange(s *nft.Set, o owner, first, last []byte) {
	c.adds[s.ID].append(nft.Element{Key: first, Last: last}, o)
	c.numAdds++
}

func (c *change) addIdleTimeout(s *nft.Set, o owner, key []byte, t idleTimeout) {
	c.adds[s.ID].append(nft.Element{Key: key, Jump: t.chain()}, o)
	c.timeouts[t] = true
	c.numAdds++
}

// update adds key to set s or removes it. have says whether s contains the key, and want whether it
// should.
func (c *change) update(s *nft.Set, key []byte, have, want bool) {
	switch {
	case want && !have:
		c.add(s, owner{}, key, nil, "")
	case have && !want:
		c.delete(s, owner{}, key)
	}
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
			c.layout.table.Delete(b)
		}
		c.layout.addTo(b, c.layout.version)
	}
	for t := range c.timeouts {
		t.addTo(b, c.layout.table)
	}

	// owners[i] is the owner of the element at positions[i].
	var positions []nft.Position
	var owners []owner
	for _, s := range c.layout.sets {
		positions = append(positions, c.layout.table.DeleteElements(b, s, c.deletes[s.ID].elements)...)
		owners = append(owners, c.deletes[s.ID].owners...)
	}
	for _, s := range c.layout.sets {
		positions = append(positions, c.layout.table.AddElements(b, s, c.adds[s.ID].elements)...)
		owners = append(owners, c.adds[s.ID].owners...)
	}

	err := conn.Commit(b)
	var r *nl.BatchError
	if !errors.As(err, &r) {
		return err
	}
	out := &rejectedError{err: fmt.Errorf("kernel rejected a transaction that deletes %d and adds %d set elements: %w", c.numDeletes, c.numAdds, err)}
	for i, p := range positions {
		if p.Message == r.Message && (p.Offset <= r.Offset || out.owner == owner{}) {
			out.owner = owners[i]
		}
	}
	return out
}
