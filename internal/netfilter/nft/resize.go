package nft

import (
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// AllElements is like Elements, but visits no element twice, and returns nl.ErrInterrupted if it may
// have skipped some because the kernel was resizing the set. The kernel does that in the background
// after a large write. A set with timeouts may never be at rest, so it is exempt from this error.
func (t Table) AllElements(c *nl.Conn, s *Set, visit func(Element)) error {
	return visitOnce(s, func(visit func(Element)) error { return t.Elements(c, s, visit) }, visit)
}

// elementDump reads a set once.
type elementDump func(visit func(Element)) error

// visitOnce runs a dump of a set, and skips repeated elements. If the kernel resizes the set during the dump, the
// order changes, and the dump repeats an element for each one that it misses. Duplicates therefore cause
// nl.ErrInterrupted, except in a set with timeouts.
func visitOnce(s *Set, dump elementDump, visit func(Element)) error {
	seen := map[string]bool{}
	repeated := false
	err := dump(func(e Element) {
		key := string(e.Key) + string(e.Last)
		if seen[key] {
			repeated = true
			return
		}
		seen[key] = true
		visit(e)
	})
	if err == nil && repeated && !s.isDynamic() {
		return nl.ErrInterrupted
	}
	return err
}

// collect repeats a dump until no resize disturbs it, for about a second.
func collect(s *Set, dump elementDump) ([]Element, error) {
	for delay := time.Millisecond; ; delay *= 2 {
		var elements []Element
		err := visitOnce(s, dump, func(e Element) { elements = append(elements, e) })
		if !errors.Is(err, nl.ErrInterrupted) || delay > time.Second {
			return elements, err
		}
		time.Sleep(delay)
	}
}
