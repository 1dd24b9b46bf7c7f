package noisy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// Request is a kind of request to the shared plain port.
type Request struct {
	Description, Host string
	// Path returns a new path for each request.
	Path func() string
}

// PlainRequest returns an ordinary request for the tenant's Ingress.
func (t *Tenant) PlainRequest() Request {
	return Request{Description: "a plain request", Host: t.Hostname, Path: func() string { return "/" }}
}

func dialerFrom(address string) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
}

// Send sends a request on a new connection, so that all of Envoy's workers get some, and returns the status.
func (t *Tenant) Send(ctx context.Context, r Request) (status int, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+t.Plain.String()+r.Path(), nil)
	if err != nil {
		return 0, err
	}
	request.Host = r.Host

	transport := &http.Transport{DisableKeepAlives: true, DialContext: dialerFrom(busyClient).DialContext}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response.StatusCode, err
}

// Idle is a set of connections that send no request. The zero value is empty. It is not safe for
// concurrent use.
type Idle struct{ held []*net.TCPConn }

// HoldPlain tries to add count connections to the shared plain port, where they have no tenant.
func (t *Tenant) HoldPlain(ctx context.Context, idle *Idle, count int) {
	for range count {
		idle.dial(ctx, t.Plain)
	}
}

// HoldTLS tries to add count connections whose server name selects the tenant's host.
func (t *Tenant) HoldTLS(ctx context.Context, idle *Idle, count int) {
	for range count {
		if c := idle.dial(ctx, t.TLS); c != nil {
			// Open finds the connections that were refused.
			_ = tls.Client(c, &tls.Config{ServerName: t.Hostname, InsecureSkipVerify: true}).HandshakeContext(ctx)
		}
	}
}

// dial returns nil if the connection fails.
func (i *Idle) dial(ctx context.Context, to netip.AddrPort) net.Conn {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := dialerFrom(idleClient).DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil
	}
	i.held = append(i.held, c.(*net.TCPConn))
	return c
}

// Open releases the connections that the proxy has closed, and returns the number of the others.
func (i *Idle) Open() int {
	i.held = slices.DeleteFunc(i.held, func(c *net.TCPConn) bool {
		if isOpen(c) {
			return false
		}
		c.Close()
		return true
	})
	return len(i.held)
}

// isOpen discards what has arrived, such as session tickets, without waiting for more.
func isOpen(c *net.TCPConn) (open bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		buffer := make([]byte, 4096)
		for {
			n, err := syscall.Read(int(fd), buffer)
			if n <= 0 {
				open = errors.Is(err, syscall.EAGAIN)
				return
			}
		}
	})
	return err == nil && open
}

// Close closes all connections.
func (i *Idle) Close() {
	for _, c := range i.held {
		c.Close()
	}
	i.held = nil
}
