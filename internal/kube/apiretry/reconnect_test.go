package apiretry

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/rest"
)

func get(ctx context.Context, t *testing.T, address, query string) (*http.Response, error) {
	t.Helper()
	client, err := rest.HTTPClientFor(WithReconnect(&rest.Config{Host: "http://" + address}))
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/api/v1/pods?"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := client.Do(r)
	if err == nil {
		t.Cleanup(func() { res.Body.Close() })
	}
	return res, err
}

// closedAddress returns an address that refuses connections until the test listens on it. A socket that
// is bound but does not listen keeps the kernel from giving the port to another test.
func closedAddress(t *testing.T) string {
	t.Helper()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(socket) })

	if err := syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}

	bound, err := syscall.Getsockname(socket)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
}

// serveAfter starts a server after the delay d and returns its request counter. The server is ready,
// but rejects the given number of requests with 403, and then responds with 200.
func serveAfter(t *testing.T, address string, d time.Duration, rejections int32) *atomic.Int32 {
	t.Helper()
	requests := &atomic.Int32{}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" && requests.Add(1) <= rejections {
			w.WriteHeader(http.StatusForbidden)
		}
	})}
	timer := time.AfterFunc(d, func() {
		if l, err := net.Listen("tcp", address); err == nil {
			_ = s.Serve(l)
		}
	})
	t.Cleanup(func() { timer.Stop(); s.Close() })
	return requests
}

func TestWatchRetriesUnreachableServer(t *testing.T) {
	t.Parallel()
	address := closedAddress(t)
	serveAfter(t, address, 300*time.Millisecond, 0)
	res, err := get(t.Context(), t, address, "watch=true")
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", res, err)
	}
}

func TestWatchWaitsForAServerBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	closed := make(chan error, 1)
	go func() { // Close the first three connections, like a load balancer without backends.
		for range 3 {
			c, err := l.Accept()
			if err == nil {
				// Read the whole request so that closing does not send a TCP reset.
				_, err = http.ReadRequest(bufio.NewReader(c))
				err = errors.Join(err, c.Close())
			}
			if err != nil {
				closed <- err
				return
			}
		}
		s := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		closed <- nil
		_ = s.Serve(l) // Serve returns when the test closes the listener.
	}()
	res, err := get(t.Context(), t, l.Addr().String(), "watch=true")
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", res, err)
	}
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
}

func TestForbiddenIsRetriedAfterOutage(t *testing.T) {
	t.Parallel()
	address := closedAddress(t)
	requests := serveAfter(t, address, 200*time.Millisecond, 2)
	res, err := get(t.Context(), t, address, "resourceVersion=7")
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", res, err)
	}
	if n := requests.Load(); n != 3 {
		t.Errorf("got %d requests, want 3", n)
	}
}

func TestForbiddenIsNotRetriedWithoutOutage(t *testing.T) {
	t.Parallel()
	requests := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests++
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s.Close()
	res, err := get(t.Context(), t, s.Listener.Addr().String(), "watch=true")
	if err != nil || res.StatusCode != http.StatusForbidden {
		t.Fatalf("%v, %v", res, err)
	}
	if requests != 1 {
		t.Errorf("got %d requests, want 1", requests)
	}
}

func TestConsistentListOfInformerIsRetried(t *testing.T) {
	t.Parallel()
	address := closedAddress(t)
	serveAfter(t, address, 300*time.Millisecond, 0)
	if _, err := get(ForInformer(t.Context()), t, address, ""); err != nil {
		t.Error(err)
	}
}

func TestOtherReadsAreNotRetried(t *testing.T) {
	t.Parallel()
	if _, err := get(t.Context(), t, closedAddress(t), ""); err == nil {
		t.Error("request to a closed port succeeded, want an error")
	}
}

func TestReconnectStopsWhenContextEnds(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := get(ctx, t, closedAddress(t), "watch=true"); err == nil {
		t.Error("request to a closed port succeeded, want an error")
	}
}

// downHost fails all requests before a time.
type downHost struct {
	until    time.Time
	failures atomic.Int32
}

func (h *downHost) RoundTrip(*http.Request) (*http.Response, error) {
	if time.Now().Before(h.until) {
		h.failures.Add(1)
		return nil, syscall.EHOSTUNREACH
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestWatchesShareRetriesDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &downHost{until: time.Now().Add(time.Minute)}
		transport := WithReconnect(&rest.Config{}).WrapTransport(host)

		var watches sync.WaitGroup
		for range 10 {
			watches.Go(func() {
				if _, err := transport.RoundTrip(httptest.NewRequest(http.MethodGet, "/pods?watch=true", nil)); err != nil {
					t.Error(err)
				}
			})
		}
		watches.Wait()

		if late := time.Since(host.until); late > maxDelay {
			t.Errorf("the watches resumed %s after the outage, want at most %s", late, maxDelay)
		}
		if n := host.failures.Load(); n > 140 {
			t.Errorf("got %d attempts in a minute, want at most 140", n)
		}
	})
}

// startingServer refuses connections until listening, and fails its health check until ready.
type startingServer struct {
	listening, ready time.Time
	status           int
	latency          time.Duration
	// isOverloaded makes the probes after the first one time out.
	isOverloaded bool
	probes       atomic.Int32
}

func (s *startingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(s.listening) {
		return nil, syscall.ECONNREFUSED
	}
	if r.URL.Path == "/clusters/hub/livez" && time.Now().Before(s.ready) {
		count := s.probes.Add(1)
		time.Sleep(s.latency)
		if s.isOverloaded && count > 1 {
			return nil, syscall.ETIMEDOUT
		}
		return &http.Response{StatusCode: s.status, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestWatchesWaitUntilServerIsReady(t *testing.T) {
	for name, test := range map[string]struct {
		status                     int
		startup, latency, wantWait time.Duration
	}{
		"slow start":   {status: http.StatusInternalServerError, startup: 20 * time.Second, wantWait: 20 * time.Second},
		"never ready":  {status: http.StatusInternalServerError, startup: time.Hour, wantWait: startupTimeout},
		"forbidden":    {status: http.StatusForbidden, startup: time.Hour, wantWait: 5 * time.Second},
		"overloaded":   {status: http.StatusUnauthorized, latency: 5 * time.Second, startup: time.Minute, wantWait: time.Minute},
		"unknown path": {status: http.StatusNotFound, startup: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listening := time.Now().Add(time.Minute)
				server := &startingServer{listening: listening, ready: listening.Add(test.startup), status: test.status, latency: test.latency}
				transport := WithReconnect(&rest.Config{Host: "https://hub.example/clusters/hub"}).WrapTransport(server)

				var watches sync.WaitGroup
				for range 10 {
					watches.Go(func() {
						_, err := transport.RoundTrip(httptest.NewRequest(http.MethodGet, "/pods?watch=true", nil))
						waited := time.Since(listening)
						if err != nil || waited < test.wantWait || waited > test.wantWait+test.latency+maxDelay+maxStartupDelay {
							t.Errorf("the watch resumed after %s with error %v, want about %s", waited, err, test.wantWait)
						}
					})
				}
				watches.Wait()

				if n := server.probes.Load(); n > 36 {
					t.Errorf("got %d failed probes, want at most 36", n)
				}
			})
		})
	}
}

func TestWriteWaitsWhileServerIsStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &startingServer{
			listening:    time.Now().Add(time.Second),
			ready:        time.Now().Add(time.Minute),
			status:       http.StatusInternalServerError,
			isOverloaded: true,
		}
		config := &rest.Config{Host: "https://hub.example/clusters/hub"}
		prober := NewProber(config)
		send := func(method, target string) {
			transport := prober.WithReconnect(config).WrapTransport(server)
			if _, err := transport.RoundTrip(httptest.NewRequest(method, target, nil)); err != nil {
				t.Error(err)
			}
		}
		go send(http.MethodGet, "/pods?watch=true")
		time.Sleep(5 * time.Second)

		send(http.MethodPost, "/pods")

		if early := time.Until(server.ready); early > 0 {
			t.Errorf("the write was sent %s before the server was ready", early)
		}
	})
}
