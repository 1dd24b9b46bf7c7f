package lan

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The ports of a Site's Pods.
const (
	// HTTPPort answers HTTP and UDP in the format of package traffic.
	HTTPPort = 8080
	// EchoPort returns what it receives over TCP and UDP.
	EchoPort = 8081
	// FirstPodPort answers HTTP, but only on the first Pod.
	FirstPodPort = 8082
	// CountedPort answers HTTP, and counts its connections.
	CountedPort = 8083
	// PrivatePort answers HTTP. Tests do not publish it.
	PrivatePort = 9090
)

// A Site's Pods treat the paths with these suffixes specially.
const (
	// EndlessSuffix gets a body that never ends, as fast as the client reads it.
	EndlessSuffix = "/endless"
	// StreamSuffix gets the usual response as a line, again and again, once per StreamInterval.
	StreamSuffix   = "/stream"
	StreamInterval = 500 * time.Millisecond
)

// Pod is a Pod of a Site. Its servers run in this process.
type Pod struct {
	traffic.Identity
	// Address6 is set only with SiteOptions.DualStack.
	Address, Address6 string
	// Connections counts those to the CountedPort.
	Connections atomic.Int64
}

func (s *Site) startPods(ctx context.Context) error {
	node := readyNode(siteNodeName, netip.MustParseAddr("192.168.0.2"))
	if s.Node != nil {
		node = readyNode(siteNodeName, lanAddress(s.nodeNumber(), false), lanAddress(s.nodeNumber(), true))
	}
	podCIDR, podCIDR6 := s.podCIDRs()
	node.Spec.PodCIDRs = []string{podCIDR}
	if s.options.DualStack {
		node.Spec.PodCIDRs = append(node.Spec.PodCIDRs, podCIDR6)
	}
	node.Spec.PodCIDR = podCIDR
	if err := s.API.Create(ctx, node); err != nil {
		return err
	}

	prefix, prefix6 := s.podPrefixes(1)
	for i := range 2 {
		p := &Pod{
			Identity: traffic.Identity{Cluster: s.Name, Namespace: "default", Pod: fmt.Sprint("web-", i), Node: node.Name},
			Address:  fmt.Sprint(prefix, 2+i),
		}
		s.Pods = append(s.Pods, p)
		s.PodHost.Address("eth0", p.Address+"/24")
		if s.options.DualStack {
			p.Address6 = fmt.Sprint(prefix6, 2+i)
			s.PodHost.Address("eth0", p.Address6+"/64")
		}
		err := errors.Join(
			s.serveTCP(p, HTTPPort, p.answerHTTP),
			s.serveTCP(p, PrivatePort, p.answerHTTP),
			s.serveTCP(p, CountedPort, p.countAndAnswer),
			s.serveTCP(p, EchoPort, func(conn net.Conn) { io.Copy(conn, conn) }),
			s.serveUDP(p, HTTPPort, func(data []byte) []byte { return p.response("", string(data)) }),
			s.serveUDP(p, EchoPort, func(data []byte) []byte { return data }),
			s.createPod(ctx, p),
		)
		if err != nil {
			return err
		}
	}
	return s.serveTCP(s.Pods[0], FirstPodPort, s.Pods[0].answerHTTP)
}

func (s *Site) createPod(ctx context.Context, p *Pod) error {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Pod, Labels: map[string]string{"app": "web"}},
		Spec:       corev1.PodSpec{NodeName: p.Node, Containers: []corev1.Container{{Name: "web", Image: "web"}}},
	}
	if err := s.API.Create(ctx, pod); err != nil {
		return err
	}

	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIP = p.Address
	for _, address := range p.addresses() {
		pod.Status.PodIPs = append(pod.Status.PodIPs, corev1.PodIP{IP: address})
	}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	return s.API.Status().Update(ctx, pod)
}

// SetReady changes the readiness of a Pod. Its servers keep running.
func (s *Site) SetReady(ctx context.Context, p *Pod, status corev1.ConditionStatus) error {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Pod}}
	patch := fmt.Appendf(nil, `{"status": {"conditions": [{"type": "Ready", "status": %q}]}}`, status)
	return s.API.Status().Patch(ctx, pod, client.RawPatch(types.MergePatchType, patch))
}

func (p *Pod) addresses() []string {
	if p.Address6 == "" {
		return []string{p.Address}
	}
	return []string{p.Address, p.Address6}
}

func (s *Site) serveTCP(p *Pod, port int, handle func(net.Conn)) (err error) {
	for _, address := range p.addresses() {
		err = errors.Join(err, s.lab.serve(s.PodHost, "tcp", net.JoinHostPort(address, strconv.Itoa(port)), handle))
	}
	return err
}

func (s *Site) serveUDP(p *Pod, port int, answer func([]byte) []byte) (err error) {
	for _, address := range p.addresses() {
		err = errors.Join(err, s.listenUDP(net.JoinHostPort(address, strconv.Itoa(port)), answer))
	}
	return err
}

// serve handles each connection to an address of a host in this process, and then closes it.
func (l *Lab) serve(host *netns.Namespace, network, address string, handle func(net.Conn)) error {
	listener, err := host.Listen(network, address)
	if err != nil {
		return err
	}
	l.OnStop(listener.Close)

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				handle(conn)
			}()
		}
	}()
	return nil
}

func (s *Site) listenUDP(address string, answer func([]byte) []byte) error {
	conn, err := s.PodHost.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	s.lab.OnStop(conn.Close)

	go func() {
		buffer := make([]byte, 1<<16)
		for {
			n, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			conn.WriteTo(answer(buffer[:n]), from)
		}
	}()
	return nil
}

func (p *Pod) countAndAnswer(conn net.Conn) {
	p.Connections.Add(1)
	p.answerHTTP(conn)
}

// answerHTTP reports the client of a PROXY protocol version 1 header, or else that of X-Forwarded-For.
func (p *Pod) answerHTTP(conn net.Conn) {
	reader := bufio.NewReader(conn)
	var client string
	if start, _ := reader.Peek(len("PROXY")); string(start) == "PROXY" {
		header, _ := reader.ReadString('\n')
		if fields := strings.Fields(header); len(fields) > 2 {
			client = fields[2]
		}
	}

	for {
		request, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		path := request.URL.Path
		body := p.response(cmp.Or(client, request.Header.Get("X-Forwarded-For")), path)
		switch {
		case strings.HasSuffix(path, EndlessSuffix):
			sendEndlessResponse(conn)
			return
		case strings.HasSuffix(path, StreamSuffix):
			sendStream(conn, body)
			return
		case request.Header.Get("Upgrade") != "": // See traffic.Hold.
			fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n%s\n", body)
			io.Copy(conn, reader)
			return
		}

		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		if request.Close {
			return
		}
	}
}

func sendStream(conn net.Conn, line []byte) {
	_, err := fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
	for err == nil {
		_, err = fmt.Fprintf(conn, "%s\n", line)
		time.Sleep(StreamInterval)
	}
}

func sendEndlessResponse(conn net.Conn) {
	// The kernel has one limit for the TCP memory of all network namespaces, so this socket stays small.
	const bufferBytes = 64 << 10
	err := conn.(*net.TCPConn).SetWriteBuffer(bufferBytes)
	fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
	for data := make([]byte, bufferBytes); err == nil; {
		_, err = conn.Write(data)
	}
}

func (p *Pod) response(client, path string) []byte {
	body, _ := json.Marshal(traffic.Response{Identity: p.Identity, Client: client, Path: path}) // It has only strings.
	return body
}
