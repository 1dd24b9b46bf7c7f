package traffic

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Timeout limits a whole request, from connecting to reading the end of the response.
const Timeout = 2 * time.Second

// maxResponseBytes limits how much of a response is read.
const maxResponseBytes = 64 << 10

// failureError is a request error with an explicit Failure kind.
type failureError struct {
	kind Failure
	err  error
}

func (e *failureError) Error() string { return string(e.kind) + ": " + e.err.Error() }
func (e *failureError) Unwrap() error { return e.err }

// KindOf classifies an error returned by Request or Hold. It returns "" for nil.
func KindOf(err error) Failure {
	var f *failureError
	if errors.As(err, &f) {
		return f.kind
	}
	var timeout net.Error
	switch {
	case err == nil:
		return ""
	case errors.Is(err, syscall.ECONNREFUSED):
		return FailureRefused
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return FailureTimeout
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return FailureReset
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return FailureClosed
	}
	return FailureOther
}

var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 2048) }}

// Request sends an HTTP/1.1 GET on a new connection and reads the response within Timeout. It does
// not retry.
func Request(ctx context.Context, to netip.AddrPort, path string) (Response, error) {
	return request(ctx, defaultDial, to, path)
}

func defaultDial(ctx context.Context, network, address string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, network, address)
}

func request(ctx context.Context, dial Dial, to netip.AddrPort, path string) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, r, resp, err := open(ctx, dial, to, path, "Connection: close\r\n")
	if err != nil {
		return Response{}, err
	}
	defer conn.Close()
	defer readers.Put(r)
	if resp.StatusCode != http.StatusOK {
		return Response{}, &failureError{FailureInvalidResponse, fmt.Errorf("status %s", resp.Status)}
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return Response{}, err
	}
	return parse(body)
}

// open connects, sends a GET request and reads the response headers. The caller must close the
// connection and return the reader to the readers pool.
func open(ctx context.Context, dial Dial, to netip.AddrPort, path, header string) (net.Conn, *bufio.Reader, *http.Response, error) {
	conn, err := dial(ctx, "tcp", to.String())
	if err != nil {
		return nil, nil, nil, err
	}
	r := readers.Get().(*bufio.Reader)
	r.Reset(conn)
	resp, err := func() (*http.Response, error) {
		deadline, _ := ctx.Deadline()
		if err := conn.SetDeadline(deadline); err != nil {
			return nil, err
		}
		host := to.String()
		if c, ok := conn.(*tls.Conn); ok {
			host = c.ConnectionState().ServerName
		}
		if _, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: "+host+"\r\n"+header+"\r\n"); err != nil {
			return nil, err
		}
		if _, err := r.Peek(1); err != nil {
			return nil, err
		}
		resp, err := http.ReadResponse(r, nil)
		if err != nil && KindOf(err) == FailureOther {
			return nil, &failureError{FailureInvalidResponse, err}
		}
		return resp, err
	}()
	if err != nil {
		conn.Close()
		readers.Put(r)
		return nil, nil, nil, err
	}
	return conn, r, resp, nil
}

func parse(body []byte) (Response, error) {
	a := Response{}
	if err := json.Unmarshal(body, &a); err != nil {
		return a, &failureError{FailureInvalidResponse, fmt.Errorf("%w in %.80q", err, body)}
	}
	if a.Pod == "" || a.Cluster == "" {
		return a, &failureError{FailureInvalidResponse, fmt.Errorf("the response does not name the Pod and cluster that served it: %.80q", body)}
	}
	return a, nil
}
