//go:build e2e || long

package cluster_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const appDomain = ".apps.example.com"

type appHeaders map[string]string

// appCall is a request to `testpod apps`, and its expected result.
type appCall struct {
	// url has a host without appDomain. An empty host stands for the load balancer's address.
	url string
	// method defaults to GET, or to POST if the request has a body.
	method  string
	header  appHeaders
	http2   bool
	upload  int
	chunked bool
	// upgrade and grpc open a stream, which must then carry data in both directions.
	upgrade string
	grpc    bool

	// status defaults to 200, or to 101 for an upgrade.
	status int
	// certificate is the common name of the server's certificate. It defaults to site-tls.
	certificate string
	// gets holds a part of each response header.
	gets appHeaders

	// service must receive the request. It is empty if the load balancer must respond.
	service string
	// uri is the path and query at the backend. By default, they must arrive unchanged.
	uri string
	// host and proto are checked at the backend if they are set.
	host, proto string
	// sees holds request headers at the backend. An empty value means that the header is absent.
	sees appHeaders
}

// appReport is a backend's description of a request.
type appReport struct {
	Service, Pod, Method, Host, URI, Proto string
	Header                                 http.Header
	Size                                   int
}

type appResult struct {
	status  int
	cookies []*http.Cookie
	pod     string
}

// appClient sends each call on a new connection to a load balancer's IP address.
type appClient struct{ address string }

// do returns an error that shows the response unless the call has its expected result.
func (c appClient) do(ctx context.Context, call appCall) (appResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	request, err := c.newRequest(ctx, call)
	if err != nil {
		return appResult{}, err
	}
	var stream io.WriteCloser
	if call.grpc {
		reader, writer := io.Pipe()
		context.AfterFunc(ctx, func() { writer.Close() })
		request.Body, stream = reader, writer
	}
	what := fmt.Sprintf("%s %.150s (upgrade %q, %d bytes, headers %v)", request.Method, request.URL, call.upgrade, call.upload, call.header)

	transport := c.newTransport(call.http2 || call.grpc)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return appResult{}, fmt.Errorf("%s: %w", what, err)
	}
	defer response.Body.Close()
	if upgraded, ok := response.Body.(io.WriteCloser); ok && response.StatusCode == http.StatusSwitchingProtocols {
		// The transport no longer watches the context of an upgraded connection.
		context.AfterFunc(ctx, func() { upgraded.Close() })
		stream = upgraded
	}

	// A response without a report fails the checks below if it needs one.
	body := bufio.NewReader(response.Body)
	line, readErr := body.ReadBytes('\n')
	var report appReport
	_ = json.Unmarshal(line, &report)

	err = call.checkResponse(response)
	if err == nil {
		err = call.checkReport(request, report)
	}
	if err == nil && stream != nil {
		err = checkAppEcho(stream, body)
	}
	if err == nil && call.grpc {
		err = checkAppTrailer(stream, body, response)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\nstatus: %s\nheaders: %.300q\nbody: %.1500s\nread error: %v", what, err, response.Status, response.Header, line, readErr)
	}
	return appResult{status: response.StatusCode, cookies: response.Cookies(), pod: report.Pod}, err
}

func (c appClient) newRequest(ctx context.Context, call appCall) (*http.Request, error) {
	method := http.MethodGet
	if call.upload > 0 || call.grpc {
		method = http.MethodPost
	}
	var body io.Reader
	if call.upload > 0 {
		body = bytes.NewReader(make([]byte, call.upload))
	}
	request, err := http.NewRequestWithContext(ctx, cmp.Or(call.method, method), call.url, body)
	if err != nil {
		return nil, err
	}

	if request.URL.Host == "" {
		request.URL.Host = c.address
	} else {
		request.URL.Host += appDomain
	}
	request.Host = request.URL.Host

	for name, value := range call.header {
		request.Header.Set(name, value)
	}
	if call.chunked {
		request.ContentLength = -1
	}
	if call.upgrade != "" {
		request.Header.Set("Connection", "Upgrade")
		request.Header.Set("Upgrade", call.upgrade)
	}
	if call.grpc {
		request.Header.Set("Content-Type", "application/grpc")
		request.Header.Set("TE", "trailers")
	}
	return request, nil
}

func (c appClient) newTransport(http2 bool) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetHTTP2(http2)
	return &http.Transport{
		Protocols: protocols,
		// checkResponse identifies the certificate.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			_, port, err := net.SplitHostPort(address)
			if err != nil {
				return nil, err
			}
			return client.Dial(ctx, "tcp", net.JoinHostPort(c.address, port))
		},
	}
}

func (call appCall) checkResponse(response *http.Response) error {
	status := http.StatusOK
	if call.upgrade != "" {
		status = http.StatusSwitchingProtocols
	}
	if want := cmp.Or(call.status, status); response.StatusCode != want {
		return fmt.Errorf("got status %d, want %d", response.StatusCode, want)
	}

	if response.TLS != nil {
		got, want := response.TLS.PeerCertificates[0].Subject.CommonName, cmp.Or(call.certificate, "site-tls")
		if got != want {
			return fmt.Errorf("got the certificate %q, want %q", got, want)
		}
	}

	for name, want := range call.gets {
		values := response.Header.Values(name)
		if len(values) == 0 || !strings.Contains(strings.Join(values, ","), want) {
			return fmt.Errorf("the response has no header %s that contains %q", name, want)
		}
	}
	return nil
}

func (call appCall) checkReport(request *http.Request, report appReport) error {
	if report.Service != call.service {
		return fmt.Errorf("the request reached the Service %q, want %q", report.Service, call.service)
	}
	if call.service == "" {
		return nil
	}

	var errs []error
	compare := func(what, got, want string) {
		if got != want {
			errs = append(errs, fmt.Errorf("the backend got %s %.200q, want %.200q", what, got, want))
		}
	}
	compare("the method", report.Method, request.Method)
	compare("the URI", report.URI, cmp.Or(call.uri, request.URL.RequestURI()))
	compare("the host", report.Host, cmp.Or(call.host, report.Host))
	compare("the protocol", report.Proto, cmp.Or(call.proto, report.Proto))
	compare("the body size", strconv.Itoa(report.Size), strconv.Itoa(call.upload))
	for name, want := range call.sees {
		compare("the header "+name, strings.Join(report.Header.Values(name), ","), want)
	}
	return errors.Join(errs...)
}

func checkAppEcho(stream io.Writer, body *bufio.Reader) error {
	if _, err := io.WriteString(stream, "ping\n"); err != nil {
		return fmt.Errorf("writing to the stream: %w", err)
	}
	if echo, err := body.ReadString('\n'); echo != "ping\n" {
		return fmt.Errorf("the stream returned %q and the error %v, want ping", echo, err)
	}
	return nil
}

func checkAppTrailer(stream io.Closer, body io.Reader, response *http.Response) error {
	stream.Close()
	if _, err := io.Copy(io.Discard, body); err != nil {
		return fmt.Errorf("reading the end of the stream: %w", err)
	}
	if response.Trailer.Get("Grpc-Status") != "0" {
		return fmt.Errorf("got the trailers %v, want Grpc-Status 0", response.Trailer)
	}
	return nil
}

// limitsRate checks that requests get status 503 before they exceed the rate and its burst.
func limitsRate(url string, perSecond float64) func(context.Context, appClient) error {
	// The default burst is 5 seconds of requests. The rest allows for how the limit is refilled.
	const allowance = 7 * time.Second
	return func(ctx context.Context, c appClient) error {
		start := time.Now()
		for passed := 0.0; passed <= perSecond*(time.Since(start)+allowance).Seconds(); passed++ {
			result, err := c.do(ctx, appCall{url: url, service: "web"})
			if result.status == http.StatusServiceUnavailable {
				return nil
			}
			if err != nil {
				return fmt.Errorf("after %.0f requests: %w", passed, err)
			}
		}
		return fmt.Errorf("%s accepts more than %.0f requests per second", url, perSecond)
	}
}

// keepsPod checks that each session stays on one Pod, and that sessions reach both Pods. A session
// appends its number to the URL.
func keepsPod(url string, withCookies bool) func(context.Context, appClient) error {
	return func(ctx context.Context, c appClient) error {
		pods := map[string]bool{}
		for session := range 30 {
			call := appCall{url: url + strconv.Itoa(session), service: "web"}
			first, err := c.do(ctx, call)
			if err != nil {
				return err
			}

			if withCookies {
				if len(first.cookies) == 0 {
					return fmt.Errorf("%s sets no cookie", call.url)
				}
				call.header = appHeaders{"Cookie": first.cookies[0].Name + "=" + first.cookies[0].Value}
				// Only the cookie may select the Pod.
				call.url = url
			}
			for range 10 {
				next, err := c.do(ctx, call)
				if err != nil {
					return err
				}
				if next.pod != first.pod {
					return fmt.Errorf("%s with the headers %v moved from Pod %s to %s", call.url, call.header, first.pod, next.pod)
				}
			}

			pods[first.pod] = true
			if len(pods) > 1 {
				return nil
			}
		}
		return fmt.Errorf("all sessions reached one Pod: %v", pods)
	}
}
