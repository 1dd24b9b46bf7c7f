package nftables

// refSet owns the reference-counted elements of one nftables set: load balancer addresses, target
// addresses or target ports. Dataplane.mu guards it.
type refSet[K comparable] struct {
	elements map[K]*refElement
	// dirty holds the elements whose desired state may differ from the kernel's.
	dirty map[K]*refElement
}

type refElement struct {
	// refs counts the uses that need the element in its nftables set. hostRefs counts those that need
	// a load balancer address on the host's loopback interface.
	refs, hostRefs int
	// have is true if the kernel has the element.
	have bool
}

func newRefSet[K comparable]() *refSet[K] {
	return &refSet[K]{elements: map[K]*refElement{}, dirty: map[K]*refElement{}}
}

// touch returns the element for key, creating it if necessary, and includes it in the next commit.
func (s *refSet[K]) touch(key K) *refElement {
	e := s.elements[key]
	if e == nil {
		e = &refElement{}
		s.elements[key] = e
	}
	s.dirty[key] = e
	return e
}

// ref adds to the two reference counts of key.
func (s *refSet[K]) ref(key K, refs, hostRefs int) {
	e := s.touch(key)
	e.refs += refs
	e.hostRefs += hostRefs
}

// resetDesired drops all references. It keeps the cached kernel state.
func (s *refSet[K]) resetDesired() {
	for key, e := range s.elements {
		e.refs, e.hostRefs = 0, 0
		s.dirty[key] = e
	}
}

// load replaces the cached kernel state. kept is false if the next commit replaces the whole table,
// so that the elements in the kernel must be written again.
func (s *refSet[K]) load(inKernel map[K]bool, kept bool) {
	for _, e := range s.elements {
		e.have = false
	}
	for key := range inKernel {
		s.touch(key).have = kept
	}
}

// matches reports whether the kernel has exactly the elements in the cached kernel state.
func (s *refSet[K]) matches(inKernel map[K]bool) bool {
	expected := 0
	for key, e := range s.elements {
		if !e.have {
			continue
		}
		if !inKernel[key] {
			return false
		}
		expected++
	}
	return expected == len(inKernel)
}

// markCommitted records that the kernel has the desired state, and forgets the unused elements.
func (s *refSet[K]) markCommitted() {
	for key, e := range s.dirty {
		e.have = e.refs > 0
		if !e.have && e.hostRefs == 0 {
			delete(s.elements, key)
		}
	}
	s.dirty = map[K]*refElement{}
}
