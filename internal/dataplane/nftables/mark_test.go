package nftables

import "testing"

func TestMarkAllocatorDelaysReuse(t *testing.T) {
	m := newMarks()
	a, b := m.take(markKeep), m.take(markIP)
	if a != markBase|markKeep|1 || b != markBase|markIP|2 {
		t.Errorf("got marks %#x and %#x, want IDs 1 and 2 with the requested flags", a, b)
	}
	m.free(a)
	if c := m.take(0); c == markBase|1 {
		t.Error("freed mark was reused immediately")
	}
	m.claim(markBase | markIDs - 1)
	if c := m.take(0); c != markBase|1 {
		t.Errorf("mark after wraparound = %#x, want the first free ID", c)
	}
	for m.take(0) != 0 {
	}
	if n := len(m.used); n != int(markIDs)-1 {
		t.Errorf("%d marks are in use, want %d", n, markIDs-1)
	}
}

func TestMarkBits(t *testing.T) {
	m := markBase | markKeep | 7
	if c := m | markCut | markTold; !c.ours() || !c.cut() || c.spread() != m {
		t.Errorf("mark %#x decoded incorrectly: Fairlead=%v, terminated=%v, slot table=%#x", c, c.ours(), c.cut(), c.spread())
	}
	if mark(0x1a000007).ours() {
		t.Error("another program's mark was recognized as Fairlead's")
	}
}
