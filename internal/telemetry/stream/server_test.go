package stream

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"github.com/coder/websocket"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/test/bufconn"
)

type idleHandler struct{}

func (idleHandler) Serve(ctx context.Context, _ *Session) error {
	<-ctx.Done()
	return ctx.Err()
}

// startServer returns a function that opens a stream in memory. The server accepts only the token "valid".
func startServer(t *testing.T) (open func(namespace string) *Conn) {
	s := &Server{endpoint: Agent, handler: idleHandler{}, reviews: semaphore.NewWeighted(1), streams: map[string]int{}}
	s.checkPolicy = func(context.Context) error { return nil }
	s.verify = func(_ context.Context, token, _ string) error {
		if token != "valid" {
			return errors.New("invalid token")
		}
		return nil
	}
	listener := bufconn.Listen(1 << 16)
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, s.HTTPHandler(t.Context(), func() bool { return true }))

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}}}
	return func(namespace string) *Conn {
		socket, _, err := websocket.Dial(t.Context(), "http://agent"+path, options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { socket.CloseNow() })

		// Wait for the nonce, as a real client does. If data arrives while the server hijacks the connection,
		// bufconn can apply a read deadline that net/http has already cleared.
		conn := &Conn{socket: socket}
		if _, err := conn.receive(t.Context(), handshakeTimeout, decodeFromServer); err != nil {
			t.Fatal(err)
		}

		request := &Request{Type: TypeRates, Selector: telemetry.Selector{Namespace: namespace}}
		if err := conn.Send(t.Context(), Message{Request: request, Token: "valid"}); err != nil {
			t.Fatal(err)
		}
		go conn.sendHeartbeats(t.Context())
		synctest.Wait()
		return conn
	}
}

func expectEnd(t *testing.T, conn *Conn, want string) {
	t.Helper()
	var err error
	for err == nil {
		_, err = conn.receive(t.Context(), peerTimeout, decodeFromServer)
	}
	if !strings.Contains(err.Error(), want) {
		t.Errorf("the stream ended with %q, want %q", err, want)
	}
}

func TestSmallMessagesCannotAllocateLongLists(t *testing.T) {
	data := []byte(`{"report":{"samples":[` + strings.Repeat("{},", MaxSamples) + `{}],"samples":[]}}`)
	if m, err := decodeFromClient(data); err != nil || m.Report != nil {
		t.Errorf("a client's report was not ignored; got error %v", err)
	}
	if _, err := decodeFromProxy(data); !IsRefused(err) {
		t.Errorf("got %v for a proxy's report, want a refusal", err)
	}
}

func TestOnlyValidTokenExtendsStream(t *testing.T) {
	const renewal = 4 * time.Minute
	for token, want := range map[string]time.Duration{"valid": renewal + tokenLifetime, "revoked": tokenLifetime} {
		synctest.Test(t, func(t *testing.T) {
			started := time.Now()
			conn := startServer(t)("shop")
			time.AfterFunc(renewal, func() { conn.Send(t.Context(), Message{Token: token}) })
			expectEnd(t, conn, "expired")
			if got := time.Since(started); got != want {
				t.Errorf("with a %s token, the stream lasted %s, want %s", token, got, want)
			}
		})
	}
}

func TestClientCannotFloodServerWithEmptyFragments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fragmentBytes = 6
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		message, err := startServer(t)("shop").socket.Writer(ctx, websocket.MessageText)
		if err != nil {
			t.Fatal(err)
		}

		for range (1 << 20) / fragmentBytes {
			if _, err := message.Write(nil); err != nil {
				return
			}
		}
		t.Error("the server read 1 MiB of empty fragments within five seconds")
	})
}

func TestNamespaceCannotUseAllStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := startServer(t)
		for range maxStreamsPerNamespace {
			open("shop")
		}
		expectEnd(t, open("shop"), "limit")
		expectEnd(t, open("billing"), "expired")
		synctest.Wait()
		expectEnd(t, open("shop"), "expired")
	})
}

func TestPublicServiceOfAgentOpensNoStream(t *testing.T) {
	selector := telemetry.Selector{Kind: "Service", Namespace: "fairlead-system", Name: string(Agent)}
	if _, err := Agent.accessFor(Request{Type: TypeRates, Selector: selector}); !IsRefused(err) {
		t.Errorf("got %v, want a refusal", err)
	}
}
