package stream

import (
	"bufio"
	"context"
	"net"
	"net/http"

	"golang.org/x/time/rate"
)

// clientBytesPerSecond limits what the server reads from a client that is not an authorized proxy. Such a
// client sends only heartbeats and tokens. A limit on messages would miss pongs and empty fragments.
const clientBytesPerSecond = 1 << 10

// throttledWriter limits the rate of reads from the connection that a WebSocket takes over.
type throttledWriter struct {
	http.ResponseWriter
	ctx     context.Context
	limiter *rate.Limiter
}

// Hijack implements http.Hijacker.
func (w throttledWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	return throttledConn{Conn: conn, ctx: w.ctx, limiter: w.limiter}, buffers, nil
}

type throttledConn struct {
	net.Conn
	ctx     context.Context
	limiter *rate.Limiter
}

// Read delays after each read to keep the client within its byte rate, so that it cannot keep the server busy with a
// flood of WebSocket frames.
func (c throttledConn) Read(p []byte) (int, error) {
	if c.limiter.Limit() == rate.Inf {
		return c.Conn.Read(p)
	}

	n, err := c.Conn.Read(p[:min(len(p), clientBytesPerSecond)])
	if err != nil {
		return n, err
	}
	return n, c.limiter.WaitN(c.ctx, n)
}
