package slowpeer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sync/errgroup"
)

const (
	// warmUpBytes is how much a transfer moves before it stalls. The kernel enlarges its buffers meanwhile.
	warmUpBytes = 8 << 20
	// chunkedBytes is a little less than the proxy buffers of a body without a length.
	chunkedBytes = 2<<20 - 1024
	// endless is more than any transfer moves.
	endless = 1 << 40
	// streamsPerConnection is Fairlead's limit for HTTP/2.
	streamsPerConnection = 128
	// defaultParallelClients is the default of Attack.ParallelClients.
	defaultParallelClients = 16
	// clientAddresses is the number of source addresses, which keeps each one below the limit for a client.
	clientAddresses = 8
	// patience is how long a client waits for each step.
	patience = 20 * time.Second
)

// Target is a host of a proxy whose backend is a Backend.
type Target struct {
	Plain, TLS netip.AddrPort
	Host       string
}

// Attack is a way to make a proxy hold memory.
type Attack struct {
	Name string
	// IsBurst is true if the attack fills memory as fast as Envoy can copy, which needs a limit of 1 GiB to absorb.
	IsBurst bool
	// ParallelClients is the number of connections that start at the same time. The default is 16.
	ParallelClients int
	// bytesPerConnection is about what one connection makes an Envoy without limits hold.
	bytesPerConnection int64
	open               func(ctx context.Context, c net.Conn, host string) error
	usesTLS            bool
}

// Downloads returns the Attack of clients that read fast at first, and then not at all.
func Downloads() Attack {
	return Attack{Name: "downloads", bytesPerConnection: 3 << 20, open: stallDownload}
}

// Uploads returns the Attack of clients whose backend reads fast at first, and then not at all.
func Uploads() Attack {
	return Attack{Name: "uploads", bytesPerConnection: 3 << 20, open: stallUpload}
}

// Streams returns the Attack of HTTP/2 clients that read none of their many responses.
func Streams() Attack {
	return Attack{Name: "streams", IsBurst: true, bytesPerConnection: 48 << 20, open: stallStreams(endless, ""), usesTLS: true}
}

// HangingRequests returns the Attack of HTTP/2 clients whose requests the Backend never answers. Each request
// has the given number of further headers with 4 KB, which HPACK compresses to one byte.
func HangingRequests(largeHeaders int) Attack {
	open := func(_ context.Context, c net.Conn, host string) error {
		large := hpack.HeaderField{Name: "x-padding", Value: strings.Repeat("x", 4000)}
		_, err := openStreams(c, host, "/stall", slices.Repeat([]hpack.HeaderField{large}, largeHeaders)...)
		return err
	}
	return Attack{Name: "hanging requests", IsBurst: true, bytesPerConnection: 12 << 20, open: open, usesTLS: true}
}

// SmallPieces returns the Attack of clients that send chunked bodies so slowly that the proxy reads each 512 bytes
// separately. It takes about 40 seconds.
func SmallPieces() Attack {
	const pieces, pieceBytes, clients = 2800, 512, 24
	open := func(_ context.Context, c net.Conn, host string) error {
		_ = c.SetDeadline(time.Time{})
		fmt.Fprintf(c, "POST /upload HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n", host)
		for range pieces {
			if _, err := fmt.Fprintf(c, "%x\r\n%s\r\n", pieceBytes, make([]byte, pieceBytes)); err != nil {
				return err
			}
			time.Sleep(15 * time.Millisecond)
		}
		return nil
	}
	return Attack{Name: "small pieces", ParallelClients: clients, bytesPerConnection: pieces * (16 << 10), open: open}
}

// StreamsWithDecoys is like Streams on the plain port, but most requests of each connection are for another host. Those
// are uploads that never start.
func StreamsWithDecoys(otherHost string) Attack {
	const downloads, decoys = 48, 64
	open := func(_ context.Context, c net.Conn, host string) error {
		frames, err := startHTTP2(c)
		if err != nil {
			return err
		}

		var block bytes.Buffer
		encoder := hpack.NewEncoder(&block)
		for i := range uint32(downloads + decoys) {
			method, authority, path := http.MethodGet, host, fmt.Sprint("/download?bytes=", endless)
			if i >= downloads {
				method, authority, path = http.MethodPost, otherHost, "/"
			}
			block.Reset()
			for _, h := range [][2]string{{":method", method}, {":scheme", "http"}, {":authority", authority}, {":path", path}} {
				_ = encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}) // A bytes.Buffer accepts everything.
			}

			request := http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: i < downloads}
			if err := frames.WriteHeaders(request); err != nil {
				return err
			}
		}
		time.Sleep(300 * time.Millisecond)
		return nil
	}
	return Attack{Name: "streams with decoys", ParallelClients: 1, bytesPerConnection: 18 << 20, open: open}
}

// Attacks returns each Attack that fills buffers or connections. The Target must compress text with zstd if a client
// asks for that, and must buffer chunked request bodies.
func Attacks() []Attack {
	return []Attack{
		Downloads(),
		Uploads(),
		{Name: "chunked uploads", IsBurst: true, bytesPerConnection: chunkedBytes, open: stallChunkedUpload},
		Streams(),
		{Name: "complete responses", IsBurst: true, bytesPerConnection: 7 << 20, open: stallStreams(48<<10, ""), usesTLS: true},
		{Name: "compressed responses", IsBurst: true, bytesPerConnection: 48 << 20, open: stallStreams(endless, "zstd"), usesTLS: true},
		{Name: "idle connections", bytesPerConnection: 40 << 10, open: idle, usesTLS: true},
	}
}

// Held is a set of connections that an Attack has left open.
type Held struct {
	mu          sync.Mutex
	connections []net.Conn
}

// Close closes the connections.
func (h *Held) Close() {
	for _, c := range h.connections {
		c.Close()
	}
}

// Run opens enough connections to make a proxy without limits hold the given number of bytes.
func (a Attack) Run(ctx context.Context, target Target, bytes int64) *Held {
	return a.Open(ctx, target, int((bytes+a.bytesPerConnection-1)/a.bytesPerConnection))
}

// Open opens connections from addresses in 127.0.66.0/24. It ignores those that the proxy refuses or resets.
func (a Attack) Open(ctx context.Context, target Target, connections int) *Held {
	held := &Held{}
	var clients errgroup.Group
	clients.SetLimit(cmp.Or(a.ParallelClients, defaultParallelClients))
	for i := range connections {
		clients.Go(func() error {
			c, err := a.connect(ctx, target, net.IPv4(127, 0, 66, byte(1+i%clientAddresses)))
			if err == nil {
				held.mu.Lock()
				defer held.mu.Unlock()
				held.connections = append(held.connections, c)
			}
			return nil
		})
	}
	_ = clients.Wait() // No client returns an error.
	return held
}

func (a Attack) connect(ctx context.Context, target Target, from net.IP) (net.Conn, error) {
	to := target.Plain
	if a.usesTLS {
		to = target.TLS
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Control: limitUnsent, Timeout: patience}
	c, err := dialer.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil, err
	}

	// Closing then leaves no socket with unsent data behind.
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.SetDeadline(time.Now().Add(patience))
	if err := a.open(ctx, c, target.Host); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func stallDownload(_ context.Context, c net.Conn, host string) error {
	fmt.Fprintf(c, "GET /download?bytes=%d HTTP/1.1\r\nHost: %s\r\n\r\n", endless, host)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	_, err = io.CopyN(io.Discard, response.Body, warmUpBytes)
	return err
}

// stallUpload sends until all buffers on the way are full.
func stallUpload(_ context.Context, c net.Conn, host string) error {
	fmt.Fprintf(c, "POST /stall?bytes=%d HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n", warmUpBytes, host, endless)
	chunk := make([]byte, 64<<10)
	for sent := 0; ; sent += len(chunk) {
		if sent >= warmUpBytes {
			_ = c.SetDeadline(time.Now().Add(300 * time.Millisecond))
		}
		_, err := c.Write(chunk)
		if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// stallChunkedUpload sends the start of a body, for whose end the proxy then waits.
func stallChunkedUpload(_ context.Context, c net.Conn, host string) error {
	fmt.Fprintf(c, "POST /upload HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", host, chunkedBytes)
	_, err := c.Write(make([]byte, chunkedBytes))
	return err
}

// stallStreams requests responses of the given size on HTTP/2 streams that have no window for a body.
func stallStreams(size int, encoding string) func(context.Context, net.Conn, string) error {
	return func(_ context.Context, c net.Conn, host string) error {
		frames, err := openStreams(c, host, fmt.Sprint("/download?bytes=", size), hpack.HeaderField{Name: "accept-encoding", Value: encoding})
		if err != nil {
			return err
		}
		for answered := 0; answered < streamsPerConnection; {
			frame, err := frames.ReadFrame()
			if err != nil {
				return err
			}
			if frame.Header().Type == http2.FrameHeaders {
				answered++
			}
		}
		return nil
	}
}

// startHTTP2 begins a connection whose streams have no window for a response body.
func startHTTP2(c net.Conn) (*http2.Framer, error) {
	fmt.Fprint(c, http2.ClientPreface)
	frames := http2.NewFramer(c, c)
	return frames, frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
}

// openStreams sends as many requests as one HTTP/2 connection can have.
func openStreams(c net.Conn, host, path string, headers ...hpack.HeaderField) (*http2.Framer, error) {
	secure := tls.Client(c, &tls.Config{ServerName: host, NextProtos: []string{"h2"}, InsecureSkipVerify: true})
	frames, err := startHTTP2(secure)
	if err != nil {
		return nil, err
	}

	headers = append([]hpack.HeaderField{
		{Name: ":method", Value: "GET"},
		{Name: ":scheme", Value: "https"},
		// Sensitive fields stay out of the connection's table, which has room for only one large header.
		{Name: ":authority", Value: host, Sensitive: true},
		{Name: ":path", Value: path, Sensitive: true},
	}, headers...)
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for i := range uint32(streamsPerConnection) {
		block.Reset()
		for _, h := range headers {
			if err := encoder.WriteField(h); err != nil {
				return nil, err
			}
		}
		request := http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: true}
		if err := frames.WriteHeaders(request); err != nil {
			return nil, err
		}
	}
	return frames, nil
}

// idle sends one request, after which only the long idle timeout applies.
func idle(_ context.Context, c net.Conn, host string) error {
	secure := tls.Client(c, &tls.Config{ServerName: host, InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	fmt.Fprintf(secure, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
	_, err := http.ReadResponse(bufio.NewReader(secure), nil)
	return err
}
