package nft

import (
	"encoding/binary"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Attributes and constants of nf_tables that x/sys does not have.
const (
	attrSetUserdata     = 13
	attrSetExpr         = 17
	attrSetDescConcat   = 2
	attrElemUserdata    = 6
	attrElemKeyEnd      = 10
	attrElemExpressions = 11
	setFlagConcat       = 0x80
)

// Data type IDs that `nft list` uses to format set elements.
const (
	TypeInteger   = 4
	TypeIPv4      = 7
	TypeIPv6      = 8
	TypeEthernet  = 9
	TypeProtocol  = 12
	TypePort      = 13
	TypeMark      = 19
	TypeInterface = 20
)

// Concat returns the ID of a type that has several fields.
func Concat(types ...uint32) (id uint32) {
	const bitsPerType = 6
	for _, t := range types {
		id = id<<bitsPerType | t
	}
	return id
}

// ByteOrder tells nft how to print a key or value.
type ByteOrder uint32

// Byte orders. The fields of a concatenation have the order of their types.
const (
	OrderOfFields ByteOrder = iota
	HostOrder
	NetworkOrder
)

// KeyOrder returns the Userdata of a set.
func KeyOrder(key ByteOrder) []byte { return append([]byte{0, 4}, Host32(uint32(key))...) }

// ByteOrders returns the Userdata of a map.
func ByteOrders(key, value ByteOrder) []byte {
	return slices.Concat(KeyOrder(key), []byte{1, 4}, Host32(uint32(value)))
}

// AnonymousSet is the Name of a constant set that belongs to one rule. The batch that adds the set must also
// add its elements and the rule, which refers to it by its ID.
const AnonymousSet = "__set%d"

// Set describes a set, or a map if DataType is set. Lengths are in bytes, and each field of a
// concatenation is padded to a multiple of 4.
type Set struct {
	Name              string
	KeyType, KeyLen   uint32
	DataType, DataLen uint32
	// ID must be unique among the sets that one batch adds.
	ID uint32
	// Interval holds the field lengths of the key, for sets that match ranges on several fields.
	Interval []uint32
	// Counter gives each element a packet counter.
	Counter  bool
	Userdata []byte
	// Timeout is the lifetime of elements. Rules can change a set only if it has one, or RuleTimeouts.
	Timeout time.Duration
	// RuleTimeouts means that each rule states the lifetime of the elements that it adds.
	RuleTimeouts bool
	// Size limits the number of elements. If it is 0, rules can add 65,535.
	Size uint32
}

func (t Table) setAttrs(s *Set) (a nl.Attrs) {
	a.String(unix.NFTA_SET_TABLE, t.Name)
	a.String(unix.NFTA_SET_NAME, s.Name)
	return a
}

// isDynamic reports whether the set changes without transactions.
func (s *Set) isDynamic() bool { return s.Timeout > 0 || s.RuleTimeouts }

func (s *Set) flags() (flags uint32) {
	if s.Name == AnonymousSet {
		flags |= unix.NFT_SET_ANONYMOUS | unix.NFT_SET_CONSTANT
	}
	if s.DataType != 0 {
		flags |= unix.NFT_SET_MAP
	}
	if s.Interval != nil {
		flags |= unix.NFT_SET_INTERVAL | setFlagConcat
	}
	if s.isDynamic() {
		flags |= unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL
	}
	return flags
}

// AddSet creates an empty set.
func (t Table) AddSet(b *nl.Batch, s *Set) {
	a := t.setAttrs(s)
	if s.Timeout > 0 {
		a.Bytes(unix.NFTA_SET_TIMEOUT, encodeDuration(s.Timeout))
	}
	a.U32(unix.NFTA_SET_FLAGS, s.flags())
	a.U32(unix.NFTA_SET_KEY_TYPE, s.KeyType)
	a.U32(unix.NFTA_SET_KEY_LEN, s.KeyLen)
	if s.DataType != 0 {
		a.U32(unix.NFTA_SET_DATA_TYPE, s.DataType)
		a.U32(unix.NFTA_SET_DATA_LEN, s.DataLen)
	}
	a.U32(unix.NFTA_SET_ID, s.ID)
	s.appendDescription(&a)
	if s.Userdata != nil {
		a.Bytes(attrSetUserdata, s.Userdata)
	}
	if s.Counter {
		counter := a.Begin(attrSetExpr)
		a.String(unix.NFTA_EXPR_NAME, "counter")
		a.End(a.Begin(unix.NFTA_EXPR_DATA))
		a.End(counter)
	}
	b.Add(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, t.Family, a)
}

// appendDescription adds the set's maximum size and, for a set of ranges, the lengths of its key's fields to
// the netlink message that creates the set.
func (s *Set) appendDescription(a *nl.Attrs) {
	if s.Interval == nil && s.Size == 0 {
		return
	}

	description := a.Begin(unix.NFTA_SET_DESC)
	if s.Size > 0 {
		a.U32(unix.NFTA_SET_DESC_SIZE, s.Size)
	}
	if s.Interval != nil {
		fields := a.Begin(attrSetDescConcat)
		for _, length := range s.Interval {
			field := a.Begin(unix.NFTA_LIST_ELEM)
			a.U32(1, length)
			a.End(field)
		}
		a.End(fields)
	}
	a.End(description)
}

// DeleteSet deletes a set that no rule uses.
func (t Table) DeleteSet(b *nl.Batch, s *Set) { b.Add(unix.NFT_MSG_DELSET, 0, t.Family, t.setAttrs(s)) }

// Element is an element of a set or map.
type Element struct {
	// Last is the end of a range that starts at Key.
	Key, Last, Value []byte
	// Jump and Goto name the chain in an element of a verdict map. After reading, Value holds the name.
	Jump, Goto string
	Comment    string
	// Expires is the remaining lifetime. When adding an element, zero selects the set's timeout.
	Expires time.Duration
	// Packets and Bytes are the values of the element's counter. The set must have Counter.
	Packets, Bytes uint64
}

func (t Table) elementListAttrs(s *Set) (a nl.Attrs) {
	a.String(unix.NFTA_SET_ELEM_LIST_TABLE, t.Name)
	a.String(unix.NFTA_SET_ELEM_LIST_SET, s.Name)
	if s.Name == AnonymousSet {
		a.U32(unix.NFTA_SET_ELEM_LIST_SET_ID, s.ID)
	}
	return a
}

// Position locates an element in a batch. It can be compared with an nl.BatchError.
type Position struct{ Message, Offset int }

// AddElements adds elements that the set does not have yet, and returns their positions.
func (t Table) AddElements(b *nl.Batch, s *Set, elements []Element) []Position {
	return t.writeElements(b, unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE|unix.NLM_F_EXCL, s, elements)
}

// EnsureElements is like AddElements, but the set may already have them.
func (t Table) EnsureElements(b *nl.Batch, s *Set, elements []Element) {
	t.writeElements(b, unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE, s, elements)
}

// DeleteElements deletes existing elements, given by Key and Last, and returns their positions.
func (t Table) DeleteElements(b *nl.Batch, s *Set, elements []Element) []Position {
	return t.writeElements(b, unix.NFT_MSG_DELSETELEM, 0, s, elements)
}

// FlushSet deletes all elements.
func (t Table) FlushSet(b *nl.Batch, s *Set) {
	b.Add(unix.NFT_MSG_DELSETELEM, 0, t.Family, t.elementListAttrs(s))
}

// writeElements adds messages to the batch that add or delete elements of s, depending on kind. It splits the
// elements across messages, to stay within the size limit of an attribute. The returned positions let a caller
// find the element to which an nl.BatchError refers.
func (t Table) writeElements(b *nl.Batch, kind, flags uint16, s *Set, elements []Element) []Position {
	positions := make([]Position, 0, len(elements))
	for len(elements) > 0 {
		first := len(positions)
		a := t.elementListAttrs(s)
		list := a.Begin(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
		for len(elements) > 0 && len(a) < nl.MaxList {
			positions = append(positions, Position{Offset: len(a)})
			elements[0].encode(&a)
			elements = elements[1:]
		}
		a.End(list)

		message := b.Add(kind, flags, t.Family, a)
		for i := first; i < len(positions); i++ {
			positions[i].Message = message
		}
	}
	return positions
}

// encode appends e to a netlink list of set elements.
func (e *Element) encode(a *nl.Attrs) {
	element := a.Begin(unix.NFTA_LIST_ELEM)
	appendValue(a, unix.NFTA_SET_ELEM_KEY, e.Key)
	if e.Last != nil {
		appendValue(a, attrElemKeyEnd, e.Last)
	}

	switch {
	case e.Value != nil:
		appendValue(a, unix.NFTA_SET_ELEM_DATA, e.Value)
	case e.Jump != "":
		appendVerdict(a, unix.NFT_JUMP, e.Jump)
	case e.Goto != "":
		appendVerdict(a, unix.NFT_GOTO, e.Goto)
	}

	if e.Expires > 0 {
		a.Bytes(unix.NFTA_SET_ELEM_TIMEOUT, encodeDuration(e.Expires))
	}
	if e.Comment != "" {
		a.Bytes(attrElemUserdata, encodeComment(e.Comment))
	}
	if e.Packets > 0 {
		e.encodeCounter(a)
	}
	a.End(element)
}

func (e *Element) encodeCounter(a *nl.Attrs) {
	counter := a.Begin(unix.NFTA_SET_ELEM_EXPR)
	a.String(unix.NFTA_EXPR_NAME, "counter")
	data := a.Begin(unix.NFTA_EXPR_DATA)
	a.Bytes(attrCounterBytes, binary.BigEndian.AppendUint64(nil, e.Bytes))
	a.Bytes(attrCounterPackets, binary.BigEndian.AppendUint64(nil, e.Packets))
	a.End(data)
	a.End(counter)
}

func appendValue(a *nl.Attrs, kind uint16, value []byte) {
	data := a.Begin(kind)
	a.Bytes(unix.NFTA_DATA_VALUE, value)
	a.End(data)
}

func appendVerdict(a *nl.Attrs, code int32, chain string) {
	data := a.Begin(unix.NFTA_SET_ELEM_DATA)
	verdict := a.Begin(unix.NFTA_DATA_VERDICT)
	a.U32(unix.NFTA_VERDICT_CODE, uint32(code))
	a.String(unix.NFTA_VERDICT_CHAIN, chain)
	a.End(verdict)
	a.End(data)
}

func encodeDuration(d time.Duration) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(d.Milliseconds()))
}

// Elements calls visit for each element of a set. The element's slices are valid only during the call.
// If the set changes or is resized meanwhile, elements can be skipped or repeated, with or without
// nl.ErrInterrupted. See AllElements.
func (t Table) Elements(c *nl.Conn, s *Set, visit func(Element)) error {
	request := t.elementListAttrs(s)
	return c.Dump(nl.Tables<<8|unix.NFT_MSG_GETSETELEM, nl.Header(t.Family, 0), request, nl.HeaderLen, func(_ []byte, a nl.Attrs) error {
		visitElements(a, visit)
		return nil
	})
}

// Element is like Elements for a single key. It returns unix.ENOENT if the set does not have it.
func (t Table) Element(c *nl.Conn, s *Set, key []byte, visit func(Element)) error {
	request := t.elementListAttrs(s)
	list := request.Begin(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
	wanted := Element{Key: key}
	wanted.encode(&request)
	request.End(list)

	return c.Get(nl.Tables<<8|unix.NFT_MSG_GETSETELEM, nl.Header(t.Family, 0), request, nl.HeaderLen, func(_ []byte, a nl.Attrs) {
		visitElements(a, visit)
	})
}

func visitElements(a nl.Attrs, visit func(Element)) {
	for kind, list := range a.All() {
		if kind != unix.NFTA_SET_ELEM_LIST_ELEMENTS {
			continue
		}
		for _, element := range nl.Attrs(list).All() {
			visit(decodeElement(element))
		}
	}
}

// decodeElement parses a set element from the kernel. The slices of the result point into a.
func decodeElement(a nl.Attrs) (e Element) {
	for kind, value := range a.All() {
		switch kind {
		case unix.NFTA_SET_ELEM_KEY:
			e.Key = decodeValue(value)
		case attrElemKeyEnd:
			e.Last = decodeValue(value)
		case unix.NFTA_SET_ELEM_DATA:
			e.Value = decodeValue(value)
		case unix.NFTA_SET_ELEM_EXPIRATION:
			e.Expires = time.Duration(binary.BigEndian.Uint64(value)) * time.Millisecond
		case attrElemUserdata:
			e.Comment = DecodeComment(value)
		case unix.NFTA_SET_ELEM_EXPR:
			e.Packets, e.Bytes = decodeCounterExpr(value)
		case attrElemExpressions:
			for _, expression := range nl.Attrs(value).All() {
				e.Packets, e.Bytes = decodeCounterExpr(expression)
			}
		}
	}
	return e
}

// decodeValue returns a value, or the chain name of a verdict.
func decodeValue(a nl.Attrs) []byte {
	for kind, value := range a.All() {
		if kind == unix.NFTA_DATA_VALUE {
			return value
		}
		for kind, name := range nl.Attrs(value).All() {
			if kind == unix.NFTA_VERDICT_CHAIN {
				return name
			}
		}
	}
	return nil
}

func decodeCounterExpr(a nl.Attrs) (packets, bytes uint64) {
	for kind, value := range a.All() {
		if kind == unix.NFTA_EXPR_DATA {
			packets, bytes = decodeCounter(value)
		}
	}
	return packets, bytes
}
