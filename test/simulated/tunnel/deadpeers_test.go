//go:build long

package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
)

// deadPeerLimit is the promise in docs/reference/http-limits.md.
const deadPeerLimit = 90 * time.Second

// TestDeadPeersEndStreams opens a WebSocket and an HTTP/2 stream for each way to reach a Pod, and for each event. Every
// stream has a Service with a port of its own, so that all events can happen at the same time.
func TestDeadPeersEndStreams(t *testing.T) {
	f := start(t, nil, "tunneled")
	defer f.dumpIfFailed(t)
	tunneled := f.sites[0]
	routed, err := f.AddSiteWith(t.Context(), lan.SiteOptions{Name: "routed", TargetType: v1alpha1.TargetTypeNodePort, Classes: []string{"layer2"}})
	kubetest.Must(t, err)

	paths := []streamPath{
		{name: "Pod", site: routed, targetType: v1alpha1.TargetTypePod, vanishes: routed.PodHost},
		{name: "Node", site: routed, targetType: v1alpha1.TargetTypeNodePort, vanishes: routed.Node},
		{name: "tunnel", site: tunneled, targetType: v1alpha1.TargetTypePod, vanishes: tunneled.PodHost},
	}
	events := map[string]func(*stream) error{
		"the backend vanishes":                  func(s *stream) error { return s.loseBackend(false) },
		"the backend vanishes, and gets data":   func(s *stream) error { return s.loseBackend(true) },
		"the client vanishes":                   func(s *stream) error { return s.loseClient(false) },
		"the client vanishes, and gets data":    func(s *stream) error { return s.loseClient(true) },
		"both sides are quiet":                  (*stream).stayQuiet,
		"both sides stop reading, and continue": (*stream).pauseReading,
	}

	var streams []*stream
	for _, path := range paths {
		for _, protocol := range []string{"WebSocket", "HTTP/2"} {
			for event := range events {
				s := &stream{t: t, streamPath: path, remote: f.Remote, event: event, protocol: protocol, port: 10000 + len(streams)}
				s.serve()
				streams = append(streams, s)
			}
		}
	}
	for _, s := range streams {
		kubetest.Must(t, lan.Wait(t.Context(), s.String(), s.open))
	}

	var running sync.WaitGroup
	for _, s := range streams {
		running.Go(func() {
			if err := events[s.event](s); err != nil {
				t.Errorf("%v: %v", s, err)
			}
		})
	}
	running.Wait()
}

// streamPath is a way from the proxies to a Pod.
type streamPath struct {
	name       string
	site       *lan.Site
	targetType v1alpha1.TargetType
	// vanishes is the host that drops the packets of a lost backend.
	vanishes *netns.Namespace
}

type stream struct {
	t *testing.T
	streamPath
	remote          *netns.Namespace
	event, protocol string
	// port is the port of the Pods.
	port     int
	accepted chan io.ReadWriter

	client, server io.ReadWriter
	clientPort     uint16
}

type duplex struct {
	io.Reader
	io.Writer
}

func (s *stream) String() string { return fmt.Sprintf("%s, %s: %s", s.name, s.protocol, s.event) }

func (s *stream) objectName() string { return fmt.Sprint("stream-", s.port) }

func (s *stream) service(app string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s, namespace: default}, `+
		`spec: {selector: {app: %s}, ports: [{port: 80, targetPort: %d}]}}`+"\n", s.objectName(), app, s.port)
}

// serve starts the server in the Pods, and publishes it.
func (s *stream) serve() {
	listener, err := s.site.PodHost.Listen("tcp", fmt.Sprint(":", s.port))
	kubetest.Must(s.t, err)
	s.accepted = make(chan io.ReadWriter, 1)
	server := &http.Server{Handler: http.HandlerFunc(s.accept), Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { server.Close() })

	backendProtocol := "HTTP"
	if s.protocol == "HTTP/2" {
		backendProtocol = "GRPC"
	}
	ingress := fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %[1]s, namespace: default, `+
		`annotations: {fairlead.dev/target-type: %[2]s, nginx.ingress.kubernetes.io/backend-protocol: %[3]s}}, `+
		`spec: {ingressClassName: fairlead, rules: [{http: {paths: [{path: /%[1]s, pathType: Prefix, `+
		`backend: {service: {name: %[1]s, port: {number: 80}}}}]}}]}}`, s.objectName(), s.targetType, backendProtocol)
	kubetest.Must(s.t, s.site.Apply(s.t.Context(), s.service("web")+ingress))
}

const acceptedHeader = "X-Accepted"

func (s *stream) accept(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	if s.protocol == "HTTP/2" {
		w.Header().Set(acceptedHeader, "true")
		_ = control.Flush()
		s.accepted <- duplex{r.Body, flushingWriter{w}}
		<-s.t.Context().Done()
		return
	}

	if c, _, err := control.Hijack(); err == nil {
		s.t.Cleanup(func() { c.Close() })
		fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n%s: true\r\n\r\n", acceptedHeader)
		s.accepted <- c
	}
}

type flushingWriter struct{ http.ResponseWriter }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	return n, errors.Join(err, http.NewResponseController(w.ResponseWriter).Flush())
}

// open connects from the remote client. It fails until the Ingress is served.
func (s *stream) open() error {
	route, err := s.site.IngressRoute(s.t.Context(), s.objectName())
	if err != nil {
		return err
	}
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := s.remote.Dial(ctx, net.Dialer{}, network, address)
		if err == nil {
			s.t.Cleanup(func() { c.Close() })
			s.clientPort = netip.MustParseAddrPort(c.LocalAddr().String()).Port()
		}
		return c, err
	}

	request, _ := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%s/%s", route.Address, s.objectName()), nil)
	body, writer := io.Pipe()
	if s.protocol == "HTTP/2" {
		transport.Protocols.SetUnencryptedHTTP2(true)
		request.Method, request.Body = http.MethodPost, body
	} else {
		transport.Protocols.SetHTTP1(true)
		request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	if response.Header.Get(acceptedHeader) == "" {
		response.Body.Close()
		return fmt.Errorf("got status %d", response.StatusCode)
	}

	s.server, s.client = <-s.accepted, duplex{response.Body, writer}
	if upgraded, ok := response.Body.(io.ReadWriter); ok {
		s.client = upgraded
	}
	return s.exchange(1)
}

// exchange sends some bytes in both directions.
func (s *stream) exchange(size int) error { return s.exchangeAfter(size, 0) }

// exchangeAfter is like exchange, but both sides wait before they read.
func (s *stream) exchangeAfter(size int, pause time.Duration) error {
	results := make(chan error, 2)
	for _, side := range []io.ReadWriter{s.client, s.server} {
		go func() { _, _ = side.Write(make([]byte, size)) }()
		go func() {
			time.Sleep(pause)
			_, err := io.CopyN(io.Discard, side, int64(size))
			results <- err
		}()
	}

	for range 2 {
		select {
		case err := <-results:
			if err != nil {
				return fmt.Errorf("the stream has ended: %w", err)
			}
		case <-time.After(pause + timeout):
			return errors.New("the stream carries no data")
		}
	}
	return nil
}

func (s *stream) stayQuiet() error {
	time.Sleep(deadPeerLimit + 10*time.Second)
	return s.exchange(1)
}

// pauseReading sends more than the buffers on the way can hold, so that the receivers' windows close.
func (s *stream) pauseReading() error { return s.exchangeAfter(32<<20, deadPeerLimit+10*time.Second) }

// loseBackend also removes the endpoints, as Kubernetes does after a while.
func (s *stream) loseBackend(getsData bool) error {
	if err := dropPort(s.vanishes, s.port); err != nil {
		return err
	}
	time.AfterFunc(10*time.Second, func() {
		if err := s.site.Apply(s.t.Context(), s.service("gone")); err != nil {
			s.t.Error(err)
		}
	})
	return s.expectEnd(s.client, getsData)
}

func (s *stream) loseClient(getsData bool) error {
	if err := dropPort(s.remote, int(s.clientPort)); err != nil {
		return err
	}
	return s.expectEnd(s.server, getsData)
}

// dropPort silently drops the TCP packets of a port on a host. It sees them after any destination NAT.
func dropPort(host *netns.Namespace, port int) error {
	_, err := lan.Shell(host, fmt.Sprintf(`nft 'table inet port%[1]d {
	chain incoming { type filter hook prerouting priority 0; tcp dport %[1]d drop; }
	chain outgoing { type filter hook postrouting priority 0; tcp sport %[1]d drop; }
}'`, port))
	return err
}

// expectEnd waits until the surviving side sees the end of the stream. Data that it sends stops the keepalives, so it
// sends that shortly before they would have ended the stream.
func (s *stream) expectEnd(survivor io.ReadWriter, sendsData bool) error {
	start := time.Now()
	if sendsData {
		time.AfterFunc(45*time.Second, func() { _, _ = survivor.Write([]byte("anybody there?")) })
	}

	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, survivor)
		close(ended)
	}()
	select {
	case <-ended:
		s.t.Logf("%v: ended after %v", s, time.Since(start).Round(time.Second))
		return nil
	case <-time.After(deadPeerLimit):
		return fmt.Errorf("the stream is still open after %v", deadPeerLimit)
	}
}
