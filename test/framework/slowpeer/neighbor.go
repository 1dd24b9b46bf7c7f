package slowpeer

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Result counts the requests of a neighbor.
type Result struct {
	Sent, Failed int
	// FirstError is nil if no request has failed.
	FirstError error
}

// client connects to the target, whatever the URL's host. It uses HTTP/2 with TLS.
func (t Target) client(keepAlive bool) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives:  !keepAlive,
		DisableCompression: true,
		ForceAttemptHTTP2:  true,
		TLSClientConfig:    &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			to := t.Plain
			if strings.HasSuffix(address, ":443") {
				to = t.TLS
			}
			return (&net.Dialer{}).DialContext(ctx, network, to.String())
		},
	}}
}

// transfer sends a request, and returns the size of the response's body. A request with a body is a POST,
// which net/http does not repeat.
func transfer(ctx context.Context, c *http.Client, url string, body io.Reader) (int64, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return 0, err
	}
	response, err := c.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()

	size, err := io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK {
		return size, fmt.Errorf("%s: status %s", url, response.Status)
	}
	return size, err
}

// SendDuring plays the clients of a well-behaved tenant while f runs, and then until they have sent count
// requests. They use new and reused connections, with and without TLS. One more client pauses a download for
// the whole time, which must continue afterward.
func (t Target) SendDuring(ctx context.Context, count int, f func()) Result {
	var (
		mu     sync.Mutex
		result Result
		ended  atomic.Bool
	)
	// record returns false when no more requests are needed.
	record := func(err error) bool {
		mu.Lock()
		defer mu.Unlock()
		result.Sent++
		if err != nil {
			result.Failed++
		}
		if result.FirstError == nil {
			result.FirstError = err
		}
		return ctx.Err() == nil && (!ended.Load() || result.Sent < count)
	}

	// A few requests are spread out, so that they leave a slow machine time for f.
	interval := max(4*time.Second/time.Duration(count), 2*time.Millisecond)
	var clients sync.WaitGroup
	for _, scheme := range []string{"http", "https"} {
		for _, keepAlive := range []bool{false, true} {
			clients.Go(func() {
				c := t.client(keepAlive)
				c.Timeout = patience
				defer c.CloseIdleConnections()

				pace := time.NewTicker(interval)
				if !keepAlive {
					pace.Reset(10 * interval)
				}
				defer pace.Stop()
				for range pace.C {
					if _, err := transfer(ctx, c, scheme+"://"+t.Host+"/upload", strings.NewReader("x")); !record(err) {
						return
					}
				}
			})
		}
	}

	record(t.pauseDownload(ctx, f))
	ended.Store(true)
	clients.Wait()
	return result
}

// pauseDownload calls f in the middle of a download.
func (t Target) pauseDownload(ctx context.Context, f func()) error {
	url := fmt.Sprintf("http://%s/download?bytes=%d", t.Host, 64<<20)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := t.client(false).Do(request)
	f()
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return fmt.Errorf("continuing a paused download: %w", err)
	}
	return nil
}

// Download returns the rate of one HTTP/1.1 download of the given size, in bytes per second.
func (t Target) Download(ctx context.Context, size int64) (float64, error) {
	start := time.Now()
	_, err := transfer(ctx, t.client(false), fmt.Sprintf("http://%s/download?bytes=%d", t.Host, size), nil)
	return float64(size) / time.Since(start).Seconds(), err
}

// Upload is like Download.
func (t Target) Upload(ctx context.Context, size int64) (float64, error) {
	start := time.Now()
	_, err := transfer(ctx, t.client(false), "http://"+t.Host+"/upload", io.LimitReader(anyBytes{}, size))
	return float64(size) / time.Since(start).Seconds(), err
}

// anyBytes is an endless Reader that leaves the buffer as it is.
type anyBytes struct{}

func (anyBytes) Read(p []byte) (int, error) { return len(p), nil }
