package nl

import (
	"encoding/binary"
	"iter"
	"strings"

	"golang.org/x/sys/unix"
)

// typeMask removes the flag bits from an attribute type.
const typeMask = ^uint16(unix.NLA_F_NESTED | unix.NLA_F_NET_BYTEORDER)

// MaxList is a safe size limit in bytes for a nested attribute, whose length field has 16 bits.
const MaxList = 60_000

// Attrs is a sequence of encoded netlink attributes.
type Attrs []byte

func align(n int) int { return (n + 3) &^ 3 }

func (a *Attrs) header(t uint16, n int) {
	*a = binary.NativeEndian.AppendUint16(*a, uint16(n+4))
	*a = binary.NativeEndian.AppendUint16(*a, t)
}

// Bytes appends an attribute of type t with value b.
func (a *Attrs) Bytes(t uint16, b []byte) {
	a.header(t, len(b))
	*a = append(*a, b...)
	*a = append(*a, make([]byte, align(len(b))-len(b))...)
}

// String appends a NUL-terminated string attribute.
func (a *Attrs) String(t uint16, s string) {
	a.header(t, len(s)+1)
	*a = append(*a, s...)
	*a = append(*a, make([]byte, align(len(s)+1)-len(s))...)
}

// U8 appends a one-byte attribute.
func (a *Attrs) U8(t uint16, v uint8) { a.Bytes(t, []byte{v}) }

// U32 appends a 32-bit attribute in network byte order, as nfnetlink requires.
func (a *Attrs) U32(t uint16, v uint32) {
	a.header(t, 4)
	*a = binary.BigEndian.AppendUint32(*a, v)
}

// Begin starts a nested attribute and returns the offset to pass to End.
func (a *Attrs) Begin(t uint16) int {
	at := len(*a)
	a.header(t|unix.NLA_F_NESTED, 0)
	return at
}

// End completes the nested attribute that starts at the given offset.
func (a *Attrs) End(at int) {
	binary.NativeEndian.PutUint16((*a)[at:], uint16(len(*a)-at))
}

// All yields the type, without flags, and the value of each attribute. It stops at the first
// malformed attribute.
func (a Attrs) All() iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(a) >= 4 {
			n := int(binary.NativeEndian.Uint16(a))
			if n < 4 || n > len(a) {
				return
			}
			if !yield(binary.NativeEndian.Uint16(a[2:])&typeMask, a[4:n]) {
				return
			}
			if align(n) >= len(a) {
				return
			}
			a = a[align(n):]
		}
	}
}

// Find returns the value of the first attribute of type t, or nil.
func (a Attrs) Find(t uint16) Attrs {
	for kind, value := range a.All() {
		if kind == t {
			return value
		}
	}
	return nil
}

// FindString is like Find for a NUL-terminated string.
func (a Attrs) FindString(t uint16) string { return strings.TrimRight(string(a.Find(t)), "\x00") }
