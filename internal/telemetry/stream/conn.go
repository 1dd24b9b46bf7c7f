package stream

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
)

const (
	heartbeatInterval = 15 * time.Second
	// peerTimeout ends a stream whose other side neither sends nor reads.
	peerTimeout      = 3 * heartbeatInterval
	handshakeTimeout = 10 * time.Second

	maxRequestBytes = 16 << 10
	maxMessageBytes = 64 << 20
)

// Conn is one side of an open stream. It is safe for concurrent use.
type Conn struct {
	socket *websocket.Conn
}

// Send writes a message. After an error, the stream is closed.
func (c *Conn) Send(ctx context.Context, m Message) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return wsjson.Write(ctx, c.socket, m)
}

// Shutdown waits a few seconds for the other side to read all messages, and closes the stream.
func (c *Conn) Shutdown() error { return c.socket.Close(websocket.StatusNormalClosure, "") }

// SendLogs sends what is added to buffer, until ctx is done or the stream fails.
func (c *Conn) SendLogs(ctx context.Context, buffer *telemetry.LogBuffer) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-buffer.Ready():
		}
		batch := buffer.Take()
		if err := c.Send(ctx, Message{Logs: &batch}); err != nil {
			return err
		}
	}
}

func (c *Conn) receive(ctx context.Context, timeout time.Duration, decode decoder) (Message, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, data, err := c.socket.Read(ctx)
	if err != nil {
		return Message{}, fmt.Errorf("the connection was lost: %w", err)
	}
	return decode(data)
}

func (c *Conn) sendHeartbeats(ctx context.Context) {
	for backoff.Sleep(ctx, heartbeatInterval) {
		if c.Send(ctx, Message{}) != nil {
			return
		}
	}
}
