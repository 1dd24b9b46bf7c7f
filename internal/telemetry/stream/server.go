package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/coder/websocket"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
	"k8s.io/client-go/rest"
)

// maxConcurrentReviews bounds the load that clients with invalid tokens can cause in the API server.
const maxConcurrentReviews = 4

// failureDelay is how long a failed handshake counts toward its client's limit.
const failureDelay = 500 * time.Millisecond

var errBusy = errors.New("too many clients are connecting; try again later")

// Handler provides the data of an Endpoint.
type Handler interface {
	// Serve sends messages for a valid and authorized request, until ctx is done. The client gets its error.
	Serve(ctx context.Context, session *Session) error
}

// Session is the server's side of a stream.
type Session struct {
	*Conn
	Request Request
	// Incoming has the client's messages in a stream of TypeProxy.
	Incoming <-chan Message
}

// Server authorizes streams and passes them to a Handler.
type Server struct {
	endpoint    Endpoint
	handler     Handler
	verify      func(ctx context.Context, token, audience string) error
	checkPolicy func(context.Context) error
	reviews     *semaphore.Weighted
	handshakes  handshakes

	mu      sync.Mutex
	streams map[string]int // by access.quota
}

// NewServer returns a Server that verifies tokens with the API server of cfg.
func NewServer(cfg *rest.Config, endpoint Endpoint, handler Handler) (*Server, error) {
	verifier, err := newVerifier(cfg, endpoint)
	if err != nil {
		return nil, fmt.Errorf("creating the clients that authorize traffic streams: %w", err)
	}
	return &Server{
		endpoint:    endpoint,
		handler:     handler,
		verify:      verifier.verify,
		checkPolicy: verifier.checkPolicy,
		reviews:     semaphore.NewWeighted(maxConcurrentReviews),
		streams:     map[string]int{},
	}, nil
}

// HTTPHandler returns the handler that accepts WebSocket streams of traffic counters and access logs. The
// streams end when ctx is done. While active returns false, as it does on a manager that is not the leader,
// the handler answers 421, which makes clients try another replica.
func (s *Server) HTTPHandler(ctx context.Context, active func() bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		if !active() {
			http.Error(w, "this replica is not the leader", http.StatusMisdirectedRequest)
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		// Pings bypass the limit on messages.
		delayPing := func(context.Context, []byte) bool {
			backoff.Sleep(ctx, failureDelay)
			return true
		}
		reads := rate.NewLimiter(clientBytesPerSecond, 2*maxRequestBytes)
		throttled := throttledWriter{ResponseWriter: w, ctx: ctx, limiter: reads}
		socket, err := websocket.Accept(throttled, r, &websocket.AcceptOptions{OnPingReceived: delayPing})
		if err != nil {
			return // Accept has answered the client.
		}
		defer socket.CloseNow()
		socket.SetReadLimit(maxRequestBytes)

		conn := &Conn{socket: socket}
		err = s.serve(ctx, conn, r, reads)
		// This fails if the client has left.
		_ = conn.Send(ctx, Message{Error: &Error{Message: err.Error(), Refused: IsRefused(err)}})
	})
	return mux
}

// serve runs one stream: it authorizes the client, applies the limit on concurrent streams, and calls the Handler
// until either side stops or the token expires. It returns the reason why the stream ended. reads limits the bytes
// from the client; the limit is lifted for an authorized proxy, which uploads traffic data.
func (s *Server) serve(ctx context.Context, conn *Conn, upgrade *http.Request, reads *rate.Limiter) error {
	nonce := rand.Text()
	request, access, err := s.handshake(ctx, conn, upgrade, nonce)
	if err != nil {
		return err
	}
	release, err := s.reserve(access)
	if err != nil {
		return err
	}
	defer release()

	// Canceling a read closes the socket, so the reader uses ctx, which lasts until the error is sent.
	handlerCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	expiry := time.AfterFunc(tokenLifetime, func() { stop(errors.New("the token has expired")) })
	defer expiry.Stop()

	reader := &sessionReader{server: s, conn: conn, audience: access.audienceWith(nonce), decode: decodeFromClient, expiry: expiry}
	if request.Type == TypeProxy {
		reads.SetLimit(rate.Inf)
		conn.socket.SetReadLimit(maxMessageBytes)
		reader.decode = decodeFromProxy
		reader.incoming = make(chan Message)
	}
	go conn.sendHeartbeats(ctx)
	go func() { stop(reader.run(ctx)) }()

	stop(s.handler.Serve(handlerCtx, &Session{Conn: conn, Request: request, Incoming: reader.incoming}))
	return context.Cause(handlerCtx)
}

// handshake authorizes a new stream, within a limit on each client's pending attempts. A failed attempt keeps its
// place for failureDelay, so that one client cannot keep others from connecting.
func (s *Server) handshake(ctx context.Context, conn *Conn, upgrade *http.Request, nonce string) (Request, access, error) {
	// The Service proxy appends its client to X-Forwarded-For. Other peers can forge the header.
	peer, _, _ := net.SplitHostPort(upgrade.RemoteAddr)
	forwarded := upgrade.Header.Get("X-Forwarded-For")
	client := strings.TrimSpace(forwarded[strings.LastIndexByte(forwarded, ',')+1:])
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end, admitted := s.handshakes.begin(peer, client, cancel)
	if !admitted {
		return Request{}, access{}, errBusy
	}
	defer end()

	request, needed, err := s.authorize(ctx, conn, nonce)
	if err != nil {
		backoff.Sleep(ctx, failureDelay)
	}
	return request, needed, err
}

// authorize sends the nonce, reads the client's request and token, and has the API server verify that the token was
// issued for this data and nonce. It limits concurrent TokenReviews, because unauthenticated clients can trigger
// them.
func (s *Server) authorize(ctx context.Context, conn *Conn, nonce string) (Request, access, error) {
	if err := s.checkPolicy(ctx); err != nil {
		return Request{}, access{}, err
	}
	if err := conn.Send(ctx, Message{Nonce: nonce}); err != nil {
		return Request{}, access{}, err
	}

	first, err := conn.receive(ctx, handshakeTimeout, decodeFromClient)
	if err != nil {
		return Request{}, access{}, err
	}
	if first.Request == nil {
		return Request{}, access{}, Refuse("the first message has no request")
	}
	needed, err := s.endpoint.accessFor(*first.Request)
	if err != nil {
		return Request{}, access{}, err
	}

	waitCtx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := s.reviews.Acquire(waitCtx, 1); err != nil {
		return Request{}, access{}, errBusy
	}
	defer s.reviews.Release(1)
	return *first.Request, needed, s.verify(ctx, first.Token, needed.audienceWith(nonce))
}

// reserve counts a stream toward the limit of its namespace, tenant or proxy, and fails if that is reached. The
// caller must call release when the stream ends.
func (s *Server) reserve(a access) (release func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[a.quota] >= a.maxStreams {
		return nil, fmt.Errorf("%d other clients are reading this traffic, which is the limit; stop one of them", a.maxStreams)
	}
	s.streams[a.quota]++

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.streams[a.quota]--
		if s.streams[a.quota] == 0 {
			delete(s.streams, a.quota)
		}
	}, nil
}

// sessionReader reads a client's messages after its request.
type sessionReader struct {
	server   *Server
	conn     *Conn
	audience string
	decode   decoder
	expiry   *time.Timer
	// incoming is nil unless the client is a proxy. Other clients send only heartbeats and tokens.
	incoming chan Message
}

// run reads from the client until the stream fails. A valid new token extends the stream, and a proxy's other
// messages go to the Handler. Any other client may send only occasional heartbeats.
func (r *sessionReader) run(ctx context.Context) error {
	renewals := rate.NewLimiter(rate.Every(time.Minute), 1)
	heartbeats := rate.NewLimiter(rate.Every(time.Second), 10)
	for {
		m, err := r.conn.receive(ctx, peerTimeout, r.decode)
		if err != nil {
			return err
		}

		switch {
		case m.Token != "" && renewals.Allow():
			// After a failure, the client has another attempt before the stream expires.
			if r.server.verify(ctx, m.Token, r.audience) == nil {
				r.expiry.Reset(tokenLifetime)
			}
		case r.incoming != nil:
			select {
			case r.incoming <- m:
			case <-ctx.Done():
				return ctx.Err()
			}
		case !heartbeats.Allow():
			return Refuse("the client sent too many messages")
		}
	}
}
