package stream

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/coder/websocket"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

// ErrNotInstalled means that a cluster lacks the Service or the permissions of an Endpoint.
var ErrNotInstalled = errors.New("this cluster does not serve traffic data")

// Client opens streams to an Endpoint.
type Client struct {
	endpoint Endpoint
	core     corev1client.CoreV1Interface
	// proxied has the caller's credentials for the API server. direct has none.
	proxied, direct *http.Client
}

// NewClient returns a Client for the streams of traffic counters and access logs that a manager or agent
// serves in the cluster of cfg. The Client can connect through the API server's Service proxy, or directly and
// without cfg's credentials. NewClient makes no requests.
func NewClient(cfg *rest.Config, endpoint Endpoint) (*Client, error) {
	core, err := corev1client.NewForConfig(apiretry.WithRetryAfter(cfg))
	if err != nil {
		return nil, err
	}
	upgradable := rest.CopyConfig(cfg)
	upgradable.NextProtos = []string{"http/1.1"}
	transport, err := rest.TransportFor(upgradable)
	if err != nil {
		return nil, err
	}

	// The server's certificate is self-signed. The API server's Service proxy does not verify it either.
	unverified := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, Proxy: cfg.Proxy}
	if cfg.Proxy == nil {
		unverified.Proxy = http.ProxyFromEnvironment
	}
	return &Client{
		endpoint: endpoint,
		core:     core,
		proxied:  &http.Client{Transport: transport, CheckRedirect: refuseRedirect},
		direct:   &http.Client{Transport: unverified, CheckRedirect: refuseRedirect},
	}, nil
}

// refuseRedirect keeps a server from directing the caller's credentials elsewhere.
func refuseRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Rates calls receive about once a second, until ctx is done or the stream fails. limit is the
// largest number of objects, or 0 for all.
func (c *Client) Rates(ctx context.Context, selector telemetry.Selector, limit int, receive func(telemetry.Snapshot)) error {
	return c.Run(ctx, Request{Type: TypeRates, Selector: selector, Limit: limit}, func(_ *Conn, m Message) error {
		if m.Snapshot != nil {
			receive(*m.Snapshot)
		}
		return nil
	})
}

// Logs calls receive with the access logs of one object, until ctx is done or the stream fails. The
// first call confirms the request. receive must not block; see telemetry.LogBuffer.
func (c *Client) Logs(ctx context.Context, object telemetry.Selector, filter telemetry.LogFilter, receive func(telemetry.LogBatch)) error {
	return c.Run(ctx, Request{Type: TypeLogs, Selector: object, Filter: filter}, func(_ *Conn, m Message) error {
		if m.Logs != nil {
			receive(*m.Logs)
		}
		return nil
	})
}

// Run opens a stream, and calls handle for each message until ctx is done or an error occurs. It
// never returns nil.
func (c *Client) Run(ctx context.Context, request Request, handle func(*Conn, Message) error) error {
	started := time.Now()
	conn, audience, err := c.open(ctx, request)
	if err != nil {
		return &openError{error: err, elapsed: time.Since(started)}
	}
	defer conn.socket.CloseNow()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go conn.sendHeartbeats(ctx)
	go c.renewTokens(ctx, conn, audience)

	for {
		m, err := conn.receive(ctx, peerTimeout, decodeFromServer)
		if err != nil {
			return err
		}
		if err := handle(conn, m); err != nil {
			return err
		}
	}
}

// openError is a failure before the server has received the request.
type openError struct {
	error
	elapsed time.Duration
}

func (e *openError) Unwrap() error { return e.error }

// IsUnavailable reports whether a stream could not be opened, for a reason that may be temporary.
func IsUnavailable(err error) bool {
	_, notOpened := errors.AsType[*openError](err)
	return notOpened && !IsRefused(err) && !errors.Is(err, ErrNotInstalled) && !apierrors.IsUnauthorized(err)
}

// open connects and authorizes a stream. It reads the server's nonce, gets a token whose audience names the
// requested data and that nonce, and sends it with the request. It returns the audience for renewing the token.
func (c *Client) open(ctx context.Context, request Request) (_ *Conn, audience string, err error) {
	access, err := c.endpoint.accessFor(request)
	if err != nil {
		return nil, "", err
	}
	conn, err := c.dial(ctx, dialAttempts(request.Type))
	if err != nil {
		return nil, "", err
	}
	defer func() {
		if err != nil {
			_ = conn.socket.CloseNow() // The first error matters.
		}
	}()

	greeting, err := conn.receive(ctx, handshakeTimeout, decodeFromServer)
	if err != nil {
		return nil, "", err
	}
	audience = access.audienceWith(greeting.Nonce)
	token, err := c.requestToken(ctx, audience)
	if err != nil {
		return nil, "", err
	}
	if err := conn.Send(ctx, Message{Request: &request, Token: token}); err != nil {
		return nil, "", err
	}
	return conn, audience, nil
}

// renewTokens keeps a long stream authorized by sending fresh tokens. It tries twice within the lifetime of a token.
// If both attempts fail, the server ends the stream.
func (c *Client) renewTokens(ctx context.Context, conn *Conn, audience string) {
	for backoff.Sleep(ctx, backoff.Jitter(tokenLifetime, 0.35, 0.45)) {
		token, err := c.requestToken(ctx, audience)
		if err != nil {
			continue
		}
		if conn.Send(ctx, Message{Token: token}) != nil {
			return
		}
	}
}

func (c *Client) requestToken(ctx context.Context, audience string) (string, error) {
	token, err := createToken(ctx, c.core, c.endpoint, audience)
	if apierrors.IsForbidden(err) {
		return "", Refuse("permission denied: %s", policyMessage(err))
	}
	return token, err
}

// policyMessage removes the names of the admission policy from its denial.
func policyMessage(err error) string {
	if _, message, found := strings.Cut(err.Error(), "denied request: "); found {
		return message
	}
	return err.Error()
}

// createToken requests a short-lived token of the endpoint's ServiceAccount. This is the authorization check: an
// admission policy refuses the request unless the caller may read the data that audience names.
func createToken(ctx context.Context, core corev1client.CoreV1Interface, endpoint Endpoint, audience string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()

	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		Audiences:         []string{audience},
		ExpirationSeconds: new(int64(tokenLifetime.Seconds())),
	}}
	response, err := core.ServiceAccounts(v1alpha1.SystemNamespace).CreateToken(ctx, string(endpoint), request, metav1.CreateOptions{})
	if err != nil {
		return "", fmt.Errorf("requesting a token for traffic data: %w", err)
	}
	return response.Status.Token, nil
}

// dialAttempts returns how many replicas a client tries at once. The Service proxy picks a random one
// each time, and only the leading manager accepts streams.
func dialAttempts(t Type) int {
	if t == TypeCounters {
		return 4 // Every agent keeps retrying during an election, and each attempt costs the hub a TLS handshake.
	}
	return 40
}

// dial opens a WebSocket to the Endpoint. A manager that is not the leader answers 421, and dial then tries again,
// up to attempts times, because the Service proxy picks a random replica each time.
func (c *Client) dial(ctx context.Context, attempts int) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	url, httpClient, err := c.locate(ctx)
	if err != nil {
		return nil, err
	}

	for range attempts {
		socket, response, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: httpClient})
		if err == nil {
			socket.SetReadLimit(maxMessageBytes)
			return &Conn{socket: socket}, nil
		}
		if response == nil || response.StatusCode != http.StatusMisdirectedRequest {
			return nil, fmt.Errorf("connecting to Service %s/%s: %w", v1alpha1.SystemNamespace, c.endpoint, describeFailure(response, err))
		}
	}
	return nil, fmt.Errorf("none of %d attempts reached the leading manager", attempts)
}

// describeFailure prefers the API server's explanation to the error of the WebSocket handshake.
func describeFailure(response *http.Response, err error) error {
	if response == nil || response.Body == nil {
		return err
	}
	var status metav1.Status
	if json.NewDecoder(response.Body).Decode(&status) != nil || status.Message == "" {
		return err
	}
	return fmt.Errorf("%q; check that its Pods are ready, and that the API server can reach them", status.Message)
}

// locate returns the URL of the Endpoint. The Service proxy does not support ExternalName Services,
// which describe a server outside the cluster, so clients connect to those directly.
func (c *Client) locate(ctx context.Context) (string, *http.Client, error) {
	service, err := c.core.Services(v1alpha1.SystemNamespace).Get(ctx, string(c.endpoint), metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return "", nil, fmt.Errorf("%w: %w", ErrNotInstalled, err)
	}
	if err != nil {
		return "", nil, err
	}

	if service.Spec.Type == corev1.ServiceTypeExternalName && len(service.Spec.Ports) > 0 {
		address := net.JoinHostPort(service.Spec.ExternalName, strconv.Itoa(int(service.Spec.Ports[0].Port)))
		return "https://" + address + path, c.direct, nil
	}
	url := c.core.RESTClient().Get().
		Namespace(v1alpha1.SystemNamespace).
		Resource("services").
		Name(utilnet.JoinSchemeNamePort("https", service.Name, portName)).
		SubResource("proxy").
		Suffix(path).
		URL()
	return url.String(), c.proxied, nil
}

// KeepOpen calls run until ctx is done. It pauses for a growing, random time after each failure, so
// that a fleet does not reconnect at once, and logs the first failure of each outage.
func KeepOpen(ctx context.Context, log *slog.Logger, run func(context.Context) error) {
	const (
		minPause = time.Second
		maxPause = 20 * time.Second
		// A slow failure means that the hub is overloaded, and its other work matters more than metrics.
		latencyFactor    = 6
		maxOverloadPause = time.Minute
	)
	for failures := 0; ; failures++ {
		started := time.Now()
		err := run(ctx)

		var overloadPause time.Duration
		if failed, ok := errors.AsType[*openError](err); ok {
			overloadPause = min(latencyFactor*failed.elapsed, maxOverloadPause)
		} else if time.Since(started) > maxPause {
			failures = 0
		}
		if failures == 0 && ctx.Err() == nil {
			log.Info("failed to exchange traffic metrics with the manager; retrying", "err", err)
		}

		pause := max(backoff.Exponential(minPause, maxPause, failures), overloadPause)
		if !backoff.Sleep(ctx, backoff.Jitter(pause, 0.5, 1.5)) {
			return
		}
	}
}
