package builtin

// session is a TCP connection or a UDP flow.
type session interface {
	// abort terminates the session immediately.
	abort()
	// isClosed reports whether the session was aborted or has ended.
	isClosed() bool
	// frontend returns the frontend that accepted the session.
	frontend() *frontend
}

// link is an element of a sessionList. It is stored inside the session, so tracking a session needs
// no allocation or hashing.
type link struct {
	session    session
	prev, next *link
}

// sessionList is an intrusive doubly linked list. It is not safe for concurrent use.
type sessionList struct {
	first *link
	n     int
}

func (l *sessionList) add(t *link) {
	t.prev, t.next = nil, l.first
	if l.first != nil {
		l.first.prev = t
	}
	l.first = t
	l.n++
}

func (l *sessionList) remove(t *link) {
	if t.prev != nil {
		t.prev.next = t.next
	} else {
		l.first = t.next
	}
	if t.next != nil {
		t.next.prev = t.prev
	}
	t.prev, t.next = nil, nil
	l.n--
}

// all returns a copy of the list, which stays safe to use after the lock that guards l is released.
func (l *sessionList) all() []session {
	out := make([]session, 0, l.n)
	for t := l.first; t != nil; t = t.next {
		out = append(out, t.session)
	}
	return out
}
