package nftables

import "testing"

func TestRefSetKeepsElementUntilLastReferenceIsDropped(t *testing.T) {
	s := newRefSet[uint16]()
	s.ref(80, 2, 0)
	s.markCommitted()

	s.ref(80, -1, 0)
	s.markCommitted()
	if !s.matches(map[uint16]bool{80: true}) {
		t.Error("an element with one remaining reference is not expected in the kernel")
	}

	s.ref(80, -1, 0)
	s.markCommitted()
	if len(s.elements)+len(s.dirty) > 0 {
		t.Errorf("got the elements %v and the dirty ones %v, want none", s.elements, s.dirty)
	}
}

func TestRefSetDetectsChangesInKernel(t *testing.T) {
	s := newRefSet[uint16]()
	s.load(map[uint16]bool{80: true}, true)
	for name, inKernel := range map[string]map[uint16]bool{
		"deleted":  {},
		"added":    {80: true, 443: true},
		"replaced": {443: true},
	} {
		if s.matches(inKernel) {
			t.Errorf("%s element was not detected", name)
		}
	}
}
