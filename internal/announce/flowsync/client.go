package flowsync

import (
	"context"
	"crypto/ecdh"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	dialTimeout = time.Second
	// minPause is the time between two requests of a kind to a peer. It doubles up to maxPause while they fail.
	minPause, maxPause = 25 * time.Millisecond, 2 * time.Second
	// warnAfterFailures keeps the restart of a peer out of the log.
	warnAfterFailures = 10
)

// path is a way to connect to a peer. The source is fixed, because the peer accepts only the addresses that
// it knows.
type path struct {
	from netip.Addr
	to   netip.AddrPort
}

// pathsTo returns the paths within a subnet, or the routed ones if there are none.
func (c Config) pathsTo(p Peer) []path {
	var onLink, routed []path
	for _, own := range c.Addresses {
		for _, theirs := range p.Addresses {
			candidate := path{from: own.Addr(), to: netip.AddrPortFrom(theirs, c.Port)}
			if own.Contains(theirs) {
				onLink = append(onLink, candidate)
			} else if own.Addr().Is4() == theirs.Is4() {
				routed = append(routed, candidate)
			}
		}
	}

	if len(onLink) > 0 {
		return onLink
	}
	return routed
}

// call sends a request on a new connection, and returns the content of the reply.
func (p path) call(ctx context.Context, secret []byte, kind requestKind) ([]byte, error) {
	dialer := net.Dialer{Timeout: dialTimeout, LocalAddr: &net.TCPAddr{IP: p.from.AsSlice()}}
	conn, err := dialer.DialContext(ctx, "tcp", p.to.String())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	return sendRequest(conn, secret, kind)
}

type peerSettings struct {
	Peer
	Paths        []path
	FetchAtStart bool
}

// peer is the state of the exchange with another proxy.
type peer struct {
	peerSettings
	// sendSecret authenticates this proxy's requests, and receiveSecret those of the peer.
	sendSecret, receiveSecret []byte
	mustNotify, mustFetch     chan struct{}
	stop                      context.CancelFunc
	// handshakes and replies hold the incoming connections before and after their authentication.
	handshakes, replies connections
	// failing counts the kinds of requests whose last attempt failed.
	failing atomic.Int32
}

// startPeer starts exchanging displaced flows with another proxy. One goroutine notifies the peer when this
// proxy's list changes, and another fetches the peer's list. The caller must hold e.mu.
func (e *Exchange) startPeer(ctx context.Context, key *ecdh.PrivateKey, settings peerSettings) (*peer, error) {
	send, receive, err := membership.FlowSecrets(e.options.Name, key, settings.Name, settings.PublicKey)
	if err != nil {
		return nil, err
	}

	ctx, stop := context.WithCancel(ctx)
	p := &peer{
		peerSettings:  settings,
		sendSecret:    send,
		receiveSecret: receive,
		mustNotify:    make(chan struct{}, 1),
		mustFetch:     make(chan struct{}, 1),
		stop:          stop,
	}
	if e.hasShared {
		wake.Signal(p.mustNotify)
	}
	if settings.FetchAtStart {
		wake.Signal(p.mustFetch)
	}

	e.goroutines.Go(func() { e.repeat(ctx, p, "notify", p.mustNotify, e.notify) })
	e.goroutines.Go(func() { e.repeat(ctx, p, "fetch", p.mustFetch, e.fetch) })
	return p, nil
}

// repeat sends one kind of request about displaced flows (notify or fetch) to a peer whenever due is signaled.
// It retries a failed attempt with backoff on the next path, which is another pair of local and peer
// addresses.
func (e *Exchange) repeat(
	ctx context.Context, p *peer, operation string, due chan struct{}, attempt func(context.Context, *peer, path) error,
) {
	failures, pathIndex := 0, 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
		}

		err := attempt(ctx, p, p.Paths[pathIndex])
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			if failures > 0 {
				p.failing.Add(-1)
			}
			failures = 0
		} else {
			if failures == 0 {
				p.failing.Add(1)
			}
			failures++
			pathIndex = (pathIndex + 1) % len(p.Paths)
			e.options.Metrics.failures.WithLabelValues(operation).Inc()
			wake.Signal(due)
		}

		if failures == warnAfterFailures {
			e.options.Logger.Warn("cannot exchange displaced flows; if the peer is running, allow the TCP port between the hosts",
				"peer", p.Name, "port", p.Paths[pathIndex].to.Port(), "operation", operation, "err", err)
		}
		backoff.Sleep(ctx, backoff.Exponential(minPause, maxPause, failures))
	}
}

func (e *Exchange) notify(ctx context.Context, p *peer, via path) error {
	_, err := via.call(ctx, p.sendSecret, notifyRequest)
	return err
}

// fetch gets a peer's list of flows and passes it to the data plane. A refused connection also ends a
// starting proxy's wait for that peer, because no process is there to answer.
func (e *Exchange) fetch(ctx context.Context, p *peer, via path) error {
	list, err := via.call(ctx, p.sendSecret, fetchRequest)
	if err == nil {
		err = e.learn(ctx, p, list)
	}

	if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
		e.mu.Lock()
		e.answered[p.Name] = true
		e.mu.Unlock()
	}
	return err
}

// learn decodes a peer's list and passes it to the data plane, unless the exchange with p has been stopped.
func (e *Exchange) learn(ctx context.Context, p *peer, list []byte) error {
	e.learning.Lock()
	defer e.learning.Unlock()
	if err := ctx.Err(); err != nil {
		return err // The successor of p may have learned a newer list.
	}

	flows, err := decodeFlows(list)
	if err != nil {
		return err
	}
	if err := e.options.Flows.LearnFlows(p.Name, flows); err != nil {
		return err
	}
	e.options.Metrics.learned.WithLabelValues(p.Name).Set(float64(len(flows)))
	return nil
}
