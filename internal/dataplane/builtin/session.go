package builtin

// session is a TCP connection or a UDP flow.
type carried interface {
	// abort terminates the session immediately.
	cut()
	// isClosed reports whether the session was aborted or has ended.
	over() bool
	// frontend returns the frontend that accepted the session.
	through() *frontend
}

// link is an element of a sessionList. It is stored inside the session, so tracking a session needs
// no allocation or hashing.
type tie struct {
	of         carried
	prev, next *tie
}

// sessionList is an intrusive doubly linked list. It is not safe for concurrent use.
type ties struct {
	first *tie
	n     int
}

func (l *ties) add(t *tie) {
	t.prev, t.next = nil, l.first
	if l.first != nil {
		l.first.prev = t
	}
	l.first = t
	l.n++
}

func (l *ties) remove(t *tie) {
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

// all returns a copy of the list that the caller can use after releasing its lock.
func (l *ties) all() []carried {
	out := make([]carried, 0, l.n)
	for t := l.first; t != nil; t = t.next {
		out = append(out, t.of)
	}
	return out
}
