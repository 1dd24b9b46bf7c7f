package builtin

import (
	"net/netip"
	"sync"
)

// session is a TCP connection or a UDP flow.
type session interface {
	// abort terminates the session immediately.
	abort()
	// isClosed reports whether the session was aborted or has ended.
	isClosed() bool
	// frontend returns the frontend that accepted the session.
	frontend() *frontend
	clientAddr() netip.Addr
}

func anySession(session) bool { return true }

func isFlow(c session) bool {
	_, ok := c.(*flow)
	return ok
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

// remove unlinks a TCP connection or UDP flow from the open sessions of a frontend or target, so that a drain
// no longer waits for it. t must be in l.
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

// abortIf aborts the sessions that match. mu guards l, and the caller must not hold it.
func (l *sessionList) abortIf(mu *sync.Mutex, match func(session) bool) {
	mu.Lock()
	sessions := l.all()
	mu.Unlock()
	for _, c := range sessions {
		if match(c) {
			c.abort()
		}
	}
}

// all returns a copy of the list, which stays safe to use after the lock that guards l is released.
func (l *sessionList) all() []session {
	out := make([]session, 0, l.n)
	for t := l.first; t != nil; t = t.next {
		out = append(out, t.session)
	}
	return out
}
