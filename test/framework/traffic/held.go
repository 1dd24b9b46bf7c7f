package traffic

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// pingInterval is the interval between pings on a long-lived connection.
const pingInterval = time.Second

// ping is the payload that the backend must echo.
const ping = "ping\n"

// HeldConns is a set of long-lived connections, each checked with one ping per second.
type HeldConns struct {
	count  int
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	lost []string
}

// Hold opens s.Held long-lived connections, spread over the Service's routes, and waits for the
// first response on each. It fails if any connection cannot be opened.
func Hold(ctx context.Context, s Service) (*HeldConns, error) {
	ctx, cancel := context.WithCancel(ctx)
	h := &HeldConns{count: s.Held, cancel: cancel}
	errs := make(chan error, s.Held)
	for i := range s.Held {
		route := s.Routes[i%len(s.Routes)]
		h.wg.Go(func() {
			conn, r, responder, err := h.open(ctx, s, route)
			errs <- err
			if err == nil {
				h.pingLoop(ctx, conn, r, fmt.Sprintf("Pod %s on %s through %s", responder.Pod, responder.Node, route.Name), i)
			}
		})
	}
	for range s.Held {
		if err := <-errs; err != nil {
			h.Close()
			return nil, fmt.Errorf("opening %d long-lived connections to %s: %w", s.Held, s.Name, err)
		}
	}
	return h, nil
}

func (h *HeldConns) open(ctx context.Context, s Service, route Route) (net.Conn, *bufio.Reader, Response, error) {
	opening, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, r, resp, err := open(opening, s.dial(route), route.Address, "/hold", "Connection: Upgrade\r\nUpgrade: websocket\r\n")
	if err != nil {
		return nil, nil, Response{}, err
	}
	responder, err := func() (Response, error) {
		if resp.StatusCode != http.StatusSwitchingProtocols {
			return Response{}, &failureError{FailureInvalidResponse, fmt.Errorf("status %s", resp.Status)}
		}
		line, err := r.ReadBytes('\n')
		if err != nil {
			return Response{}, err
		}
		responder, err := parse(line)
		if err == nil && s.Allow != nil {
			if problem := s.Allow(responder.Identity, time.Now()); problem != "" {
				err = &failureError{FailureWrongPod, fmt.Errorf("%s", problem)}
			}
		}
		return responder, err
	}()
	if err != nil {
		conn.Close()
		readers.Put(r)
		return nil, nil, Response{}, err
	}
	return conn, r, responder, nil
}

// pingLoop pings until ctx ends or the connection fails.
func (h *HeldConns) pingLoop(ctx context.Context, conn net.Conn, r *bufio.Reader, name string, number int) {
	defer readers.Put(r)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer conn.Close()
	defer stop()
	// Stagger the pings of different connections.
	timer := time.NewTimer(pingInterval * time.Duration(number) / time.Duration(h.count))
	defer timer.Stop()
	opened, back := time.Now(), make([]byte, len(ping))
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		err := conn.SetDeadline(time.Now().Add(Timeout))
		if err == nil {
			_, err = io.WriteString(conn, ping)
		}
		if err == nil {
			_, err = io.ReadFull(r, back)
		}
		if err == nil && string(back) != ping {
			err = &failureError{FailureInvalidResponse, fmt.Errorf("unexpected ping reply %q", back)}
		}
		if err != nil {
			if ctx.Err() == nil {
				h.mu.Lock()
				h.lost = append(h.lost, fmt.Sprintf("%s after %s: %s", name, time.Since(opened).Round(time.Millisecond), err))
				h.mu.Unlock()
			}
			return
		}
		timer.Reset(pingInterval)
	}
}

// Lost returns a description of each connection that has failed.
func (h *HeldConns) Lost() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]string{}, h.lost...)
}

// Close closes the connections without counting them as lost.
func (h *HeldConns) Close() {
	h.cancel()
	h.wg.Wait()
}
