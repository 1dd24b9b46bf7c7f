package wire

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// MaxFiles is the maximum number of file descriptors per message. The kernel's limit is 253.
	MaxFiles = 200
	// maxMessage bounds what a peer can make this process allocate.
	maxMessage = 64 << 20
)

// ErrWrongUser is returned when the peer is neither root nor the current user.
var ErrWrongUser = errors.New("the process on the other end of the socket runs as a different user")

// Conn exchanges JSON messages and file descriptors over a Unix socket. Send, Receive and Close may
// run concurrently with each other.
type Conn struct {
	c *net.UnixConn
	// in buffers bytes that have not been decoded yet.
	in []byte

	mu sync.Mutex
	// files holds received descriptors that Receive has not returned yet.
	files  []int
	closed bool
}

// Listener accepts Conns.
type Listener struct{ l *net.UnixListener }

// Listen creates the named socket in dir with mode 0600, replacing any existing one.
func Listen(dir, name string) (*Listener, error) {
	var out *Listener
	err := withShortPath(dir, func(shortDir string) error {
		path := filepath.Join(shortDir, name)
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			return err
		}
		// Do not remove the socket file on Close: by then the /proc path is invalid, and a new process
		// may be listening under the same name.
		l.SetUnlinkOnClose(false)
		if err := os.Chmod(path, 0o600); err != nil {
			l.Close()
			return err
		}
		out = &Listener{l}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listening on %s: %w", filepath.Join(dir, name), err)
	}
	return out, nil
}

// withShortPath calls f with a /proc alias for dir, because socket paths are limited to 107 bytes.
func withShortPath(dir string, f func(shortDir string) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	raw, err := d.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = f("/proc/self/fd/" + strconv.Itoa(int(fd))) }); err != nil {
		return err
	}
	return failed
}

// Accept returns the next connection from root or the current user. It closes all others.
func (l *Listener) Accept() (*Conn, error) {
	for {
		c, err := l.l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if checkPeerUser(c) == nil {
			return &Conn{c: c}, nil
		}
		c.Close()
	}
}

// Close stops listening. It does not remove the socket file.
func (l *Listener) Close() error { return l.l.Close() }

// Dial connects to the Unix socket with the given name in dir.
func Dial(ctx context.Context, dir, name string) (*Conn, error) {
	var out *Conn
	err := withShortPath(dir, func(shortDir string) error {
		var d net.Dialer
		c, err := d.DialContext(ctx, "unix", filepath.Join(shortDir, name))
		if err != nil {
			return err
		}
		u := c.(*net.UnixConn)
		if err := checkPeerUser(u); err != nil {
			u.Close()
			return err
		}
		out = &Conn{c: u}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", filepath.Join(dir, name), err)
	}
	return out, nil
}

func checkPeerUser(c *net.UnixConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	var failed error
	if err := raw.Control(func(fd uintptr) {
		peer, failed = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	if peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		return fmt.Errorf("%w (UID %d); run this command as that user", ErrWrongUser, peer.Uid)
	}
	return nil
}

// SetDeadline sets the read and write deadline. The zero time means no deadline.
func (c *Conn) SetDeadline(t time.Time) error { return c.c.SetDeadline(t) }

// Close closes the connection and any descriptors that Receive has not returned.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, fd := range c.files {
		unix.Close(fd)
	}
	c.files = nil
	return c.c.Close()
}

// Send sends a message with up to MaxFiles descriptors. The caller still has to close them.
func (c *Conn) Send(message any, files ...int) error {
	body, err := json.Marshal(message)
	if err != nil {
		return fmt.Errorf("encoding a hot restart message: %w", err)
	}
	b := append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	var oob []byte
	if len(files) > 0 {
		oob = unix.UnixRights(files...)
	}
	n, _, err := c.c.WriteMsgUnix(b, oob, nil)
	if err == nil && n < len(b) {
		_, err = c.c.Write(b[n:])
	}
	if err != nil {
		return fmt.Errorf("sending: %w", err)
	}
	return nil
}

// Receive decodes the next message and returns the file descriptors sent with it, which the caller
// must close. It calls the files function after decoding to learn how many descriptors to expect.
func (c *Conn) Receive(message any, files func() int) ([]int, error) {
	if err := c.fill(4); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(c.in))
	if size > maxMessage {
		return nil, fmt.Errorf("received message is too large (%d bytes)", size)
	}
	if err := c.fill(4 + size); err != nil {
		return nil, err
	}
	err := json.Unmarshal(c.in[4:4+size], message)
	c.in = append([]byte(nil), c.in[4+size:]...)
	if err != nil {
		return nil, fmt.Errorf("decoding a hot restart message: %w", err)
	}
	n := files()
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > len(c.files) {
		return nil, fmt.Errorf("received %d file descriptors, want %d", len(c.files), n)
	}
	out := c.files[:n:n]
	c.files = c.files[n:]
	return out, nil
}

// fill reads from the socket until c.in holds at least n bytes.
func (c *Conn) fill(n int) error {
	oob := make([]byte, unix.CmsgSpace(MaxFiles*4))
	buffer := make([]byte, 64<<10)
	for len(c.in) < n {
		got, oobn, _, _, err := c.c.ReadMsgUnix(buffer, oob)
		if oobn > 0 {
			if err := c.storeFiles(oob[:oobn]); err != nil {
				return err
			}
		}
		if err != nil {
			return fmt.Errorf("receiving: %w", err)
		}
		if got == 0 {
			return fmt.Errorf("receiving: %w", net.ErrClosed)
		}
		c.in = append(c.in, buffer[:got]...)
	}
	return nil
}

func (c *Conn) storeFiles(oob []byte) error {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return fmt.Errorf("receiving files: %w", err)
	}
	for i := range messages {
		fds, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			return fmt.Errorf("receiving files: %w", err)
		}
		c.mu.Lock()
		c.files = append(c.files, fds...) // ReadMsgUnix has already set close-on-exec.
		closed := c.closed
		c.mu.Unlock()
		if closed { // Do not leak descriptors that arrive during Close.
			c.Close()
		}
	}
	return nil
}
