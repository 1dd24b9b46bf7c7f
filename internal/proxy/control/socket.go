package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Timeout is the default limit for sending or receiving a message.
const Timeout = 10 * time.Second

// acceptRetryDelay is the pause after accepting has failed, for example for lack of file descriptors.
const acceptRetryDelay = 100 * time.Millisecond

// ErrWrongUser is returned when the peer is neither root nor the current user.
var ErrWrongUser = errors.New("the process on the other end of the socket runs as a different user")

// Step is the type of a Message.
type Step string

// The client sends StepDecommission. The proxy replies with StepRejected, or with any number of
// StepConnections followed by StepDecommissioned.
const (
	StepDecommission   Step = "decommission"
	StepRejected       Step = "rejected"
	StepConnections    Step = "connections"
	StepDecommissioned Step = "decommissioned"
)

// Message is one line of JSON on the socket. Step determines which fields are set.
type Message struct {
	Step Step `json:"step"`
	// Proxy, Timeout and Force are the options of StepDecommission.
	Proxy   string        `json:"proxy,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"`
	Force   bool          `json:"force,omitempty"`
	// Count is the number of open connections in StepConnections.
	Count int64 `json:"count,omitempty"`
	// Reason is the error message in StepRejected and StepDecommissioned.
	Reason string `json:"reason,omitempty"`
}

// Conn exchanges Messages. Close may run concurrently with the other methods.
type Conn struct {
	socket  *net.UnixConn
	decoder *json.Decoder
}

// newConn takes ownership of socket. It fails unless the peer is root or the current user.
func newConn(socket *net.UnixConn) (*Conn, error) {
	if err := checkPeerUser(socket); err != nil {
		socket.Close()
		return nil, err
	}
	return &Conn{socket: socket, decoder: json.NewDecoder(socket)}, nil
}

// Send writes m within Timeout.
func (c *Conn) Send(m Message) error {
	if err := c.socket.SetWriteDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	return json.NewEncoder(c.socket).Encode(m)
}

// Receive waits up to timeout for the next message.
func (c *Conn) Receive(timeout time.Duration) (Message, error) {
	if err := c.socket.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return Message{}, err
	}
	var m Message
	err := c.decoder.Decode(&m)
	return m, err
}

// Close closes the connection.
func (c *Conn) Close() error { return c.socket.Close() }

// Dial connects to the running process of a proxy.
func Dial(ctx context.Context, dir, proxy string) (*Conn, error) {
	var conn *Conn
	err := withSocketPath(dir, proxy, func(path string) error {
		var dialer net.Dialer
		socket, err := dialer.DialContext(ctx, "unix", path)
		if err != nil {
			return err
		}
		conn, err = newConn(socket.(*net.UnixConn))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", socketPath(dir, proxy), err)
	}
	return conn, nil
}

// Listener accepts connections from root and the current user. A nil Listener accepts none.
type Listener struct {
	socket *net.UnixListener
	conns  chan *Conn
	closed chan struct{}
}

// Listen creates the proxy's socket with mode 0600, replacing any existing one. The caller must hold
// the lock.
func Listen(dir, proxy string) (*Listener, error) {
	l := &Listener{conns: make(chan *Conn), closed: make(chan struct{})}
	if err := withSocketPath(dir, proxy, l.bind); err != nil {
		return nil, fmt.Errorf("listening on %s: %w", socketPath(dir, proxy), err)
	}
	go l.accept()
	return l, nil
}

// bind creates the Unix socket on which a running proxy receives decommission requests, with access only for
// its user. It removes any socket that an earlier process left, so the caller must hold the lock file; see
// Lock.
func (l *Listener) bind(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return err
	}
	socket.SetUnlinkOnClose(false) // The path is invalid by then.

	if err := os.Chmod(path, 0o600); err != nil {
		socket.Close()
		return err
	}
	l.socket = socket
	return nil
}

// accept passes the connections on the control socket, which carry decommission requests, to l.conns until the
// Listener is closed. It drops those of users other than root and the proxy's own.
func (l *Listener) accept() {
	for {
		socket, err := l.socket.AcceptUnix()
		if err != nil {
			select {
			case <-l.closed:
				return
			case <-time.After(acceptRetryDelay):
				continue
			}
		}
		conn, err := newConn(socket)
		if err != nil {
			continue
		}

		select {
		case l.conns <- conn:
		case <-l.closed:
			conn.Close()
			return
		}
	}
}

// Conns returns the channel of accepted connections.
func (l *Listener) Conns() <-chan *Conn {
	if l == nil {
		return nil
	}
	return l.conns
}

// Close stops accepting connections. It does not remove the socket file.
func (l *Listener) Close() {
	if l != nil {
		close(l.closed)
		l.socket.Close()
	}
}

func socketPath(dir, proxy string) string { return filepath.Join(dir, proxy+".sock") }

// withSocketPath calls use with an alias in /proc for the path of the proxy's socket, because socket
// paths are limited to 107 bytes. The alias is valid until use returns.
func withSocketPath(dir, proxy string, use func(path string) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return use(socketPath(fmt.Sprintf("/proc/self/fd/%d", d.Fd()), proxy))
}

// checkPeerUser returns an error unless the process at the other end of the control socket runs as root or as
// the current user. A request on that socket can decommission the proxy.
func checkPeerUser(socket *net.UnixConn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	var peer *unix.Ucred
	var peerErr error
	err = raw.Control(func(fd uintptr) {
		peer, peerErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err != nil || peerErr != nil {
		return errors.Join(err, peerErr)
	}

	if peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		return fmt.Errorf("%w (UID %d); run this command as that user", ErrWrongUser, peer.Uid)
	}
	return nil
}
