package traffic

import (
	"context"
	"fmt"
	"net"
)

// Flow is a UDP flow with a fixed source port.
type Flow struct{ conn net.Conn }

// OpenFlow opens a UDP flow on this route without sending anything.
func (w *Route) OpenFlow(ctx context.Context) (*Flow, error) {
	conn, err := w.dial()(ctx, "udp", w.Address.String())
	if err != nil {
		return nil, fmt.Errorf("opening a flow to %s: %w", w.Address, err)
	}
	return &Flow{conn}, nil
}

// Request sends one datagram and waits up to Timeout for the matching reply. It does not retry.
func (f *Flow) Request(ctx context.Context, text string) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	if err := f.conn.SetDeadline(deadline); err != nil {
		return Response{}, err
	}
	if _, err := f.conn.Write([]byte(text)); err != nil {
		return Response{}, err
	}
	b := make([]byte, maxResponseBytes)
	for {
		n, err := f.conn.Read(b)
		if err != nil {
			return Response{}, err
		}
		a, err := parse(b[:n])
		if err == nil && a.Path != text {
			continue // Skip a late reply to an earlier datagram.
		}
		return a, err
	}
}

// Close closes the flow's socket.
func (f *Flow) Close() { f.conn.Close() }
