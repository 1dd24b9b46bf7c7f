package health

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/proxyproto"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxOnceTimeout limits the timeout of CheckOnce, whose caller waits for the result.
const maxOnceTimeout = 5 * time.Second

// CheckOnce runs a probe now, and does not record the result. It returns nil if the check passes, or if it is
// lenient and the target is running. A probe that the Checker also runs gets its fallback, so that both agree on
// a Node without a health port.
func (c *Checker) CheckOnce(p lb.Probe) error {
	var fallback *fallbackRun
	c.mu.Lock()
	if s := c.probes[p]; s != nil {
		fallback = c.planFallback(s, time.Now())
	}
	c.mu.Unlock()

	p.Check.Timeout = min(p.Check.Timeout, maxOnceTimeout)
	err := c.runWithFallback(p, fallback).err
	if isInconclusive(err) {
		return nil
	}
	return err
}

// runProbe runs one health check of a target on a new connection, and returns nil if it passes. A failure to
// connect wraps errConnecting, so that callers can tell it from a bad response.
func runProbe(p lb.Probe) error {
	deadline := time.Now().Add(p.Check.Timeout)
	address := netip.AddrPortFrom(p.Address, p.Check.Port)
	conn, err := dial(address, p.Check)
	if err != nil {
		return fmt.Errorf("%w: %w", errConnecting, simplifyError(err))
	}
	defer conn.Close()
	return probeConn(conn, address.String(), p.Check, deadline)
}

func connectTimeout(c lb.Check) time.Duration {
	if c.Lenient {
		return min(c.Timeout, lenientConnectTimeout)
	}
	return c.Timeout
}

// probeConn runs a health check on an established connection. A lenient check fails only for a timeout, a
// local error or a 5xx status. It passes with status 429, and its other errors are marked as inconclusive,
// which leaves the decision to the caller.
func probeConn(conn net.Conn, address string, c lb.Check, deadline time.Time) error {
	if c.Kind == lb.CheckTCP {
		return nil // Any data, even a PROXY header, would complete the handshake.
	}
	if err := conn.SetDeadline(deadline); err != nil {
		return fmt.Errorf("connecting: %w", simplifyError(err))
	}
	if v := c.ProxyProtocol; v != 0 {
		header, ok := proxyproto.LocalHeader(v)
		if !ok {
			return fmt.Errorf("unsupported PROXY protocol version %d", v)
		}
		if _, err := io.WriteString(conn, header); err != nil {
			return fmt.Errorf("sending the PROXY header: %w", simplifyError(err))
		}
	}
	err := probeProtocol(conn, address, c)
	if err == nil || !c.Lenient || IsLocalError(err) || errors.Is(err, errTimedOut) {
		return err
	}
	switch status := statusOf(err); {
	case status == http.StatusTooManyRequests:
		return nil // Removing a busy server would overload the others.
	case status >= http.StatusInternalServerError:
		return err
	}
	return inconclusiveError{err}
}

// lenientConnectTimeout caps the connect timeout of checks that set lb.Check.Lenient. Such a check
// may wait long for an HTTP response, but must still detect an unreachable target quickly.
const lenientConnectTimeout = time.Second

var (
	errTimedOut = errors.New("timed out")
	// errConnecting marks the errors of checks that got no connection.
	errConnecting = errors.New("connecting")
)

// statusError is an HTTP status code that fails the check.
type statusError uint64

func (s statusError) Error() string { return fmt.Sprintf("status %d", uint64(s)) }

// failedChecks returns the end of an error message that names the checks in an API server's response to
// /readyz that have failed, such as etcd or shutdown. It returns "" if there are none. The text appears in
// status, so it has only names, and few of them.
func failedChecks(response io.Reader) string {
	const maxResponse, maxListed = 16 << 10, 3
	text, _ := io.ReadAll(io.LimitReader(response, maxResponse)) // The part before an error is enough.

	var names []string
	for _, match := range failedCheck.FindAllSubmatch(text, maxListed) {
		names = append(names, string(match[1]))
	}
	if len(names) == 0 {
		return ""
	}
	return ", failed checks: " + strings.Join(names, ", ")
}

// failedCheck matches a line such as "[-]etcd failed: reason withheld".
var failedCheck = regexp.MustCompile(`(?m)^\[-\]([a-zA-Z0-9/-]{1,80}) failed`)

// statusOf returns the HTTP status code in err, or 0 if it has none.
func statusOf(err error) statusError {
	status, _ := errors.AsType[statusError](err)
	return status
}

// probeProtocol runs the HTTP or HTTPS part of a check.
func probeProtocol(conn net.Conn, address string, c lb.Check) error {
	switch c.Kind {
	case lb.CheckHTTP:
		return probeHTTP(conn, address, c)
	case lb.CheckHTTPS:
		// The proxy knows neither the target's server name nor its CA. Like the kubelet's probes, it
		// skips certificate verification.
		secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		if err := secure.Handshake(); err != nil {
			return fmt.Errorf("TLS handshake: %w", simplifyError(err))
		}
		return probeHTTP(secure, address, c)
	}
	return fmt.Errorf("unsupported health check type %q", c.Kind)
}

// probeHTTP sends the GET request of a health check, whose status line decides the result. Statuses 200 to 399 pass,
// as do the check's additional codes. The path is written into the request as it is, so it must not contain
// spaces or control characters, which could inject headers.
func probeHTTP(conn io.ReadWriter, host string, c lb.Check) error {
	path := c.Path
	if path == "" {
		path = "/"
	}
	if path[0] != '/' || strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return fmt.Errorf("invalid health check path %q", path)
	}
	request := "GET " + path + " HTTP/1.1\r\nHost: " + host + "\r\nUser-Agent: fairlead-health\r\nAccept: */*\r\nConnection: close\r\n\r\n"
	if _, err := io.WriteString(conn, request); err != nil {
		return fmt.Errorf("sending the request: %w", simplifyError(err))
	}
	response := bufio.NewReaderSize(conn, 256)
	line, err := response.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
		return fmt.Errorf("reading the response: %w", simplifyError(err))
	}
	version, rest, _ := strings.Cut(string(line), " ")
	code, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	status, err := strconv.ParseUint(code, 10, 31)
	if _, _, known := http.ParseHTTPVersion(version); err != nil || len(code) != 3 || !known {
		return errors.New("malformed HTTP response")
	}
	if status >= 200 && status <= 399 || containsCode(c.AdditionalStatusCodes, code) {
		return nil
	}
	if c.Lenient && status == http.StatusInternalServerError {
		return fmt.Errorf("%w%s", statusError(status), failedChecks(response))
	}
	return statusError(status)
}

// containsCode reports whether the comma-separated list contains code.
func containsCode(list, code string) bool {
	for one := range strings.SplitSeq(list, ",") {
		if one == code {
			return true
		}
	}
	return false
}

// IsLocalError reports whether err means that this host lacks a resource, such as file descriptors
// or ephemeral ports. Such an error says nothing about the target.
func IsLocalError(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && slices.Contains([]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.ENOSPC, syscall.EADDRNOTAVAIL, syscall.EADDRINUSE, syscall.EAGAIN,
	}, errno)
}

// simplifyError strips the address and system call from err, because reports already identify the
// target and the check.
func simplifyError(err error) error {
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() && !IsLocalError(err) {
		return errTimedOut
	}
	var errno syscall.Errno
	if errors.As(err, &errno) {
		return errno
	}
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err
	}
	return err
}
