package nl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	nlmsgHeaderLen = unix.NLMSG_HDRLEN
	// receiveTimeout limits the wait for a reply. The kernel normally replies immediately.
	receiveTimeout = 30 * time.Second
)

// Conn is a netlink socket. It is safe for concurrent use and runs one request at a time.
type Conn struct {
	mu  sync.Mutex
	fd  int
	seq uint32
	in  []byte
}

// Dial opens a socket of a netlink family (unix.NETLINK_NETFILTER, …) in the network namespace of the calling thread.
// A netfilter socket gets buffers for large batches, which requires CAP_NET_ADMIN outside of user namespaces.
func Dial(family int) (*Conn, error) {
	c, err := open(family)
	if err != nil || family != unix.NETLINK_NETFILTER {
		return c, err
	}
	if err := c.growBuffers(); err != nil {
		c.Close()
		return nil, fmt.Errorf("configuring a netlink socket: %w", err)
	}
	return c, nil
}

// DialNetfilterWithAnyBuffers is like Dial, but keeps the default buffers if it may not enlarge them.
func DialNetfilterWithAnyBuffers() (*Conn, error) {
	c, err := open(unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	_ = c.growBuffers() // Small batches still work.
	return c, nil
}

func open(family int) (*Conn, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, family)
	if err != nil {
		return nil, fmt.Errorf("opening a netlink socket: %w", err)
	}
	c := &Conn{fd: fd, in: make([]byte, 32<<10)}
	if family == unix.NETLINK_NETFILTER {
		c.in = make([]byte, 256<<10)
	}
	if err := c.prepare(); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("configuring a netlink socket: %w", err)
	}
	return c, nil
}

// prepare binds a new netlink socket, and limits the wait for replies. It asks the kernel for detailed errors
// that do not repeat the whole request.
func (c *Conn) prepare() error {
	if err := unix.Bind(c.fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	for _, option := range []int{unix.NETLINK_EXT_ACK, unix.NETLINK_CAP_ACK} {
		if err := unix.SetsockoptInt(c.fd, unix.SOL_NETLINK, option, 1); err != nil {
			return err
		}
	}
	t := unix.NsecToTimeval(receiveTimeout.Nanoseconds())
	return unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &t)
}

// growBuffers makes room for a batch, which is sent as a single datagram, and for all its replies.
func (c *Conn) growBuffers() error {
	if err := unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 256<<20); err != nil {
		return fmt.Errorf("increasing the send buffer size (requires CAP_NET_ADMIN): %w", err)
	}
	return unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20)
}

// FilterDumps makes the kernel use the header of a dump request as a filter.
func (c *Conn) FilterDumps() error {
	return unix.SetsockoptInt(c.fd, unix.SOL_NETLINK, unix.NETLINK_GET_STRICT_CHK, 1)
}

// Close closes the socket.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd < 0 {
		return nil
	}
	fd := c.fd
	c.fd = -1
	return unix.Close(fd)
}

// message is a netlink message received from the kernel.
type message struct {
	kind, flags uint16
	seq         uint32
	body        []byte
}

func (c *Conn) send(b []byte) error {
	if c.fd < 0 {
		return unix.EBADF
	}
	for {
		err := unix.Sendto(c.fd, b, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// receive passes netlink messages to the callback until the callback returns true or an error.
func (c *Conn) receive(each func(message) (last bool, err error)) error {
	for {
		n, _, err := unix.Recvfrom(c.fd, c.in, unix.MSG_TRUNC)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return fmt.Errorf("receiving a netlink reply: %w", err)
		}
		if n > len(c.in) {
			return fmt.Errorf("netlink reply of %d bytes exceeds the buffer size of %d", n, len(c.in))
		}
		for b := c.in[:n]; len(b) >= nlmsgHeaderLen; {
			size := int(binary.NativeEndian.Uint32(b))
			if size < nlmsgHeaderLen || size > len(b) {
				return errors.New("malformed netlink reply")
			}
			last, err := each(message{
				kind: binary.NativeEndian.Uint16(b[4:]), flags: binary.NativeEndian.Uint16(b[6:]),
				seq: binary.NativeEndian.Uint32(b[8:]), body: b[nlmsgHeaderLen:size],
			})
			if err != nil || last {
				return err
			}
			b = b[min(align(size), len(b)):]
		}
	}
}

func appendHeader(b []byte, kind, flags uint16, seq uint32) []byte {
	b = binary.NativeEndian.AppendUint32(b, 0)
	b = binary.NativeEndian.AppendUint16(b, kind)
	b = binary.NativeEndian.AppendUint16(b, flags)
	b = binary.NativeEndian.AppendUint32(b, seq)
	return binary.NativeEndian.AppendUint32(b, 0)
}

func (c *Conn) request(kind, flags uint16, head, attrs []byte) (seq uint32, err error) {
	c.seq++
	b := appendHeader(nil, kind, flags|unix.NLM_F_REQUEST, c.seq)
	b = append(append(b, head...), attrs...)
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	return c.seq, c.send(b)
}

// errnoOf returns the error in an NLMSG_ERROR or NLMSG_DONE body, or nil if it reports success.
func errnoOf(body []byte) error {
	if len(body) < 4 {
		return errors.New("malformed netlink reply")
	}
	if n := int32(binary.NativeEndian.Uint32(body)); n != 0 {
		return unix.Errno(-n)
	}
	return nil
}

// Do sends a request and waits for its acknowledgment. head is the header specific to the netlink
// family.
func (c *Conn) Do(kind, flags uint16, head []byte, attrs Attrs) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	seq, err := c.request(kind, flags|unix.NLM_F_ACK, head, attrs)
	if err != nil {
		return err
	}
	return c.receive(func(m message) (bool, error) {
		if m.seq != seq || m.kind != unix.NLMSG_ERROR {
			return false, nil
		}
		return true, errnoOf(m.body)
	})
}

// Get requests a single object and passes the reply to the callback.
func (c *Conn) Get(kind uint16, head []byte, attrs Attrs, headLen int, each func(head []byte, attrs Attrs)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	seq, err := c.request(kind, 0, head, attrs)
	if err != nil {
		return err
	}
	return c.receive(func(m message) (bool, error) {
		switch {
		case m.seq != seq:
			return false, nil
		case m.kind == unix.NLMSG_ERROR:
			return true, errnoOf(m.body)
		case len(m.body) < headLen:
			return true, errors.New("malformed netlink reply")
		}
		each(m.body[:headLen], Attrs(m.body[headLen:]))
		return true, nil
	})
}

// Dump sends a netlink dump request and passes each entry's header (headLen bytes) and attributes
// to the callback, which must not retain them. If the callback fails, Dump discards the remaining
// entries and returns that error. ErrInterrupted means that entries may be missing, and that
// nothing else failed.
func (c *Conn) Dump(kind uint16, head []byte, attrs Attrs, headLen int, each func(head []byte, attrs Attrs) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	seq, err := c.request(kind, unix.NLM_F_DUMP, head, attrs)
	if err != nil {
		return err
	}
	var failed error
	interrupted := false
	err = c.receive(func(m message) (bool, error) {
		switch {
		case m.seq != seq:
			return false, nil
		case m.kind == unix.NLMSG_ERROR, m.kind == unix.NLMSG_DONE:
			return true, errnoOf(m.body)
		case len(m.body) < headLen:
			failed = errors.New("malformed netlink reply")
		case failed == nil:
			failed = each(m.body[:headLen], Attrs(m.body[headLen:]))
		}
		interrupted = interrupted || m.flags&unix.NLM_F_DUMP_INTR != 0
		return false, nil
	})
	err = errors.Join(err, failed)
	if err == nil && interrupted {
		return ErrInterrupted
	}
	return err
}

// ErrInterrupted means that the data changed during a dump. The caller should retry.
var ErrInterrupted = errors.New("netlink dump was interrupted by a concurrent change")

// IgnoreInterrupted returns nil for an error that says that a dump may have skipped entries.
func IgnoreInterrupted(err error) error {
	if errors.Is(err, ErrInterrupted) {
		return nil
	}
	return err
}
