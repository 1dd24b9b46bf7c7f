package slowpeer

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Backend is the server behind the proxy. The query parameter "bytes" has the size of a transfer.
//
//	GET /download   sends that many bytes of text
//	POST /upload    reads the whole body
//	POST /stall     reads that many bytes, and then nothing until the Backend is closed or released
//
// All other requests get an empty response.
type Backend struct {
	server   *http.Server
	listener net.Listener
	text     []byte
	release  chan struct{}
}

// StartBackend listens on a TCP address.
func StartBackend(address string) (*Backend, error) {
	config := net.ListenConfig{Control: limitUnsent}
	listener, err := config.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}

	b := &Backend{listener: listener, text: randomText(64 << 10), release: make(chan struct{})}
	b.server = &http.Server{Handler: http.HandlerFunc(b.serve), ReadHeaderTimeout: time.Minute}
	go func() { _ = b.server.Serve(listener) }() // It ends with Close.
	return b, nil
}

// limitUnsent keeps the sockets of these peers small. The kernel has one limit for the TCP memory of all
// network namespaces, and near that limit, it would stop enlarging the buffers of the proxy.
func limitUnsent(_, _ string, socket syscall.RawConn) error {
	var optionErr error
	if err := socket.Control(func(fd uintptr) {
		optionErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 128<<10)
	}); err != nil {
		return err
	}
	return optionErr
}

// randomText returns letters, which a compressor can hardly shorten.
func randomText(size int) []byte {
	text := make([]byte, size)
	for i := range text {
		text[i] = byte('0' + rand.N(64))
	}
	return text
}

// Address returns the address that the Backend listens on.
func (b *Backend) Address() *net.TCPAddr { return b.listener.Addr().(*net.TCPAddr) }

// Release ends the requests for /stall that are waiting. A server does not notice the end of a connection
// from which it does not read.
func (b *Backend) Release() {
	for {
		select {
		case b.release <- struct{}{}:
		default:
			return
		}
	}
}

// Close stops the Backend and closes its connections.
func (b *Backend) Close() error {
	close(b.release)
	return b.server.Close()
}

func (b *Backend) serve(w http.ResponseWriter, r *http.Request) {
	size, _ := strconv.Atoi(r.URL.Query().Get("bytes")) // The other requests have none.
	switch r.URL.Path {
	case "/download":
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("Content-Length", fmt.Sprint(size))
		for ; size > 0; size -= len(b.text) {
			if _, err := w.Write(b.text[:min(size, len(b.text))]); err != nil {
				return
			}
		}
	case "/upload":
		_, _ = io.Copy(io.Discard, r.Body) // The client sees a failure.
	case "/stall":
		if _, err := io.CopyN(io.Discard, r.Body, int64(size)); err == nil {
			<-b.release
		}
		panic(http.ErrAbortHandler)
	}
}
