package nftables

import "testing"

func TestMarkAllocatorDelaysReuse(t *testing.T) {
	m := newMarkAllocator()
	a, b := m.allocate(markPreserveSource), m.allocate(markHashClientIP)
	if a != markBase|markPreserveSource|1 || b != markBase|markHashClientIP|2 {
		t.Errorf("got marks %#x and %#x, want IDs 1 and 2 with the requested flags", a, b)
	}
	m.free(a)
	if c := m.allocate(0); c == markBase|1 {
		t.Error("freed mark was reused immediately")
	}
	m.claim(markBase | markIDs - 1)
	if c := m.allocate(0); c != markBase|1 {
		t.Errorf("mark after wraparound = %#x, want the first free ID", c)
	}
	for m.allocate(0) != 0 {
	}
	if n := len(m.used); n != int(markIDs)-1 {
		t.Errorf("%d marks are in use, want %d", n, markIDs-1)
	}
}

func TestMarkBits(t *testing.T) {
	m := markBase | markPreserveSource | 7
	if c := m | markTerminated | markClientReset; !c.isFairlead() || !c.isTerminated() || c.withoutState() != m {
		t.Errorf("mark %#x decoded incorrectly: Fairlead=%v, terminated=%v, slot table=%#x", c, c.isFairlead(), c.isTerminated(), c.withoutState())
	}
	if mark(0x1a000007).isFairlead() {
		t.Error("another program's mark was recognized as Fairlead's")
	}
}
