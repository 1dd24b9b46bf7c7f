package builtin

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// idleListeners waits for the clients of many TCP listeners in one goroutine, because a goroutine
// for each would cost more memory than the rest of its state. It is safe for concurrent use.
type idleListeners struct {
	epoll *os.File
	raw   syscall.RawConn

	mu sync.Mutex
	// byFD holds the waiting listeners by their file descriptor.
	byFD map[int32]*acceptor
}

// newIdleListeners creates an empty epoll set, in which one goroutine waits for the clients of all TCP
// listeners that are quiet at the moment. That saves the memory of a goroutine for each listener. The
// descriptor is non-blocking, so that Go's poller can wait on it.
func newIdleListeners() (*idleListeners, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}

	epoll := os.NewFile(uintptr(fd), "idle listeners")
	raw, err := epoll.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, epoll.Close())
	}
	return &idleListeners{epoll: epoll, raw: raw, byFD: map[int32]*acceptor{}}, nil
}

// run waits with epoll for a client on any idle listener, which is a TCP listener that currently has no
// goroutine of its own, to save memory. It removes such a listener from the set, and passes it to wake, which
// starts to accept. It returns after close.
func (s *idleListeners) run(wake func(*acceptor)) {
	events := make([]unix.EpollEvent, 64)
	s.raw.Read(func(epoll uintptr) (done bool) {
		for {
			n, err := unix.EpollWait(int(epoll), events, 0)
			if err == unix.EINTR {
				continue
			}
			if n <= 0 {
				return false
			}
			for _, event := range events[:n] {
				if a := s.take(event.Fd); a != nil {
					wake(a)
				}
			}
		}
	})
}

// add waits for the next client of a, which may have connected already. It fails if a is closed.
func (s *idleListeners) add(a *acceptor) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.control(unix.EPOLL_CTL_ADD, a); err != nil {
		return err
	}
	s.byFD[a.fd] = a
	return nil
}

// take removes the listener with a file descriptor from the set that waits for clients, because one has arrived
// and the listener gets its own goroutine. It returns nil if the listener has been closed and forgotten.
func (s *idleListeners) take(fd int32) *acceptor {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.byFD[fd]
	if a != nil {
		delete(s.byFD, fd)
		_ = s.control(unix.EPOLL_CTL_DEL, a) // This fails only if a is closed, which also removes it.
	}
	return a
}

// forget drops a closed listener, whose file descriptor another one may have by now.
func (s *idleListeners) forget(a *acceptor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byFD[a.fd] == a {
		delete(s.byFD, a.fd)
	}
}

// control calls epoll_ctl while neither file can be closed.
func (s *idleListeners) control(operation int, a *acceptor) error {
	var listenerErr, controlErr error
	event := &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLONESHOT, Fd: a.fd}
	epollErr := s.raw.Control(func(epoll uintptr) {
		listenerErr = a.raw.Control(func(fd uintptr) { controlErr = unix.EpollCtl(int(epoll), operation, int(fd), event) })
	})
	return errors.Join(epollErr, listenerErr, controlErr)
}

func (s *idleListeners) close() { s.epoll.Close() }
