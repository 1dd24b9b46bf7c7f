package hollow

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"testing"

	v1 "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
)

// fixture is a nodeProxy and its Pods, without an API server.
type fixture struct {
	t     *testing.T
	proxy *nodeProxy
	pods  map[string]*pod

	nodePort, otherNodePort, healthCheckNodePort, healthzPort int32
}

func (w *fixture) podByIP(ip string) *pod { return w.pods[ip] }

func newFixture(t *testing.T, address string) *fixture {
	w := &fixture{t: t, pods: map[string]*pod{}}
	choosePorts(t, address, &w.nodePort, &w.otherNodePort, &w.healthCheckNodePort, &w.healthzPort)
	// The informer is never started, so this client sends no requests.
	none := kubernetes.NewForConfigOrDie(&rest.Config{})
	n := &node{
		spec:   NodeSpec{Name: "here", Address: netip.MustParseAddr(address), HealthzPort: uint16(w.healthzPort)},
		lister: informers.NewSharedInformerFactory(none, 0).Core().V1().Nodes().Lister(),
	}
	w.proxy = newNodeProxies(n, w, slog.New(slog.DiscardHandler))[0]
	t.Cleanup(w.proxy.closeAll)
	w.proxy.setNode(true, nil)
	w.sync()
	return w
}

// choosePorts sets each port to a different one that is free on the address. They lie below the
// ephemeral range, so that the kernel does not give them to another program.
func choosePorts(t *testing.T, address string, ports ...*int32) {
	t.Helper()
	var err error
	for port := int32(32767); port >= 1024 && len(ports) > 0; port-- {
		var l net.Listener
		l, err = net.Listen("tcp", fmt.Sprintf("%s:%d", address, port))
		if err != nil {
			continue
		}
		l.Close()
		*ports[0] = port
		ports = ports[1:]
	}
	if len(ports) > 0 {
		t.Fatalf("no port is free: %v", err)
	}
}

func (w *fixture) sync() {
	w.t.Helper()
	if !w.proxy.sync() {
		w.t.Fatal("sync failed to open a port")
	}
}

func (w *fixture) runPod(name, ip string) {
	obj := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
	obj.Spec.Containers = []v1.Container{{Ports: []v1.ContainerPort{{ContainerPort: 8080}, {ContainerPort: 8053, Protocol: v1.ProtocolUDP}}}}
	w.pods[ip] = startPod("test", obj, []netip.Addr{netip.MustParseAddr(ip)}, &podNode{name: "here"})
	w.t.Cleanup(w.pods[ip].kill)
}

func (w *fixture) url(port int32) string {
	return "http://" + netip.AddrPortFrom(w.proxy.address, uint16(port)).String() + "/"
}

// request returns the name of the Pod that responds on a node port, or "refused" or "reset".
func (w *fixture) request(port int32) string {
	w.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(w.url(port))
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF):
		return "reset"
	case err != nil:
		w.t.Fatal(err)
	}
	defer res.Body.Close()
	var a Response
	if err := json.NewDecoder(res.Body).Decode(&a); err != nil {
		w.t.Fatal(err)
	}
	return a.Pod
}

func (w *fixture) want(port int32, pod string) {
	w.t.Helper()
	if got := w.request(port); got != pod {
		w.t.Errorf("port %d: got %s, want %s", port, got, pod)
	}
}

func (w *fixture) status(port int32) int {
	w.t.Helper()
	res, err := http.Get(w.url(port) + "healthz")
	if err != nil {
		w.t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode
}

func newService(name string, nodePort int32) *v1.Service {
	s := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
	s.Spec.Type = v1.ServiceTypeLoadBalancer
	s.Spec.ClusterIP, s.Spec.ClusterIPs = "10.96.0.1", []string{"10.96.0.1"}
	s.Spec.IPFamilies = []v1.IPFamily{v1.IPv4Protocol}
	s.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyCluster
	s.Spec.Ports = []v1.ServicePort{{Name: "http", Protocol: v1.ProtocolTCP, Port: 80, NodePort: nodePort}}
	return s
}

// newSlice builds an EndpointSlice. Each endpoint has the form "IP node", or "IP node terminating"
// if it is terminating but still serving.
func newSlice(service string, endpoints ...string) *discovery.EndpointSlice {
	s := &discovery.EndpointSlice{AddressType: discovery.AddressTypeIPv4}
	s.Namespace, s.Name = "default", service+"-1"
	s.Labels = map[string]string{discovery.LabelServiceName: service}
	s.Ports = []discovery.EndpointPort{{Name: ptr.To("http"), Protocol: ptr.To(v1.ProtocolTCP), Port: ptr.To[int32](8080)}}
	for _, w := range endpoints {
		var ip, node, state string
		_, _ = fmt.Sscan(w, &ip, &node, &state) // The state is optional.
		s.Endpoints = append(s.Endpoints, discovery.Endpoint{
			Addresses: []string{ip}, NodeName: &node,
			Conditions: discovery.EndpointConditions{
				Ready: ptr.To(state == ""), Serving: ptr.To(true), Terminating: ptr.To(state == "terminating"),
			},
		})
	}
	return s
}

func TestNodePortFollowsServiceAndEndpoints(t *testing.T) {
	w := newFixture(t, "127.30.0.1")
	w.runPod("a", "10.244.1.1")
	w.runPod("b", "10.244.1.2")

	svc := newService("web", w.nodePort)
	w.proxy.onService(nil, svc)
	w.sync()
	w.want(w.nodePort, "refused") // no endpoint yet

	w.proxy.onSlice(newSlice("web", "10.244.1.1 here"), false)
	w.sync()
	w.want(w.nodePort, "a")

	w.proxy.onSlice(newSlice("web", "10.244.1.2 there"), false)
	w.sync()
	w.want(w.nodePort, "b")

	moved := newService("web", w.otherNodePort)
	w.proxy.onService(svc, moved)
	w.sync()
	w.want(w.nodePort, "refused")
	w.want(w.otherNodePort, "b")

	w.proxy.onService(moved, nil)
	w.sync()
	w.want(w.otherNodePort, "refused")
}

func TestPolicyLocalUsesLocalEndpointsOnly(t *testing.T) {
	w := newFixture(t, "127.30.0.2")
	w.runPod("a", "10.244.1.1")
	w.runPod("b", "10.244.1.2")
	svc := newService("web", w.nodePort)
	svc.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal
	svc.Spec.HealthCheckNodePort = w.healthCheckNodePort
	w.proxy.onService(nil, svc)
	w.proxy.onSlice(newSlice("web", "10.244.1.2 there"), false)
	w.sync()
	w.want(w.nodePort, "refused")
	if s := w.status(w.healthCheckNodePort); s != http.StatusServiceUnavailable {
		t.Errorf("without a local endpoint: got status %d, want 503", s)
	}

	w.proxy.onSlice(newSlice("web", "10.244.1.1 here", "10.244.1.2 there"), false)
	w.sync()
	for range 10 {
		w.want(w.nodePort, "a")
	}
	if s := w.status(w.healthCheckNodePort); s != http.StatusOK {
		t.Errorf("with a local endpoint: got status %d, want 200", s)
	}

	// The only local endpoint is terminating. It still serves traffic, but the health check fails.
	w.proxy.onSlice(newSlice("web", "10.244.1.1 here terminating", "10.244.1.2 there"), false)
	w.sync()
	w.want(w.nodePort, "a")
	if s := w.status(w.healthCheckNodePort); s != http.StatusServiceUnavailable {
		t.Errorf("with a terminating local endpoint: got status %d, want 503", s)
	}
}

func TestDeadNodeClosesAllItsPortsAndReopensThem(t *testing.T) {
	w := newFixture(t, "127.30.0.3")
	w.runPod("a", "10.244.1.1")
	svc := newService("web", w.nodePort)
	svc.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal
	svc.Spec.HealthCheckNodePort = w.healthCheckNodePort
	w.proxy.onService(nil, svc)
	w.proxy.onSlice(newSlice("web", "10.244.1.1 here"), false)
	w.sync()
	w.want(w.nodePort, "a")
	w.proxy.setNode(false, nil)
	w.sync()
	for _, port := range []int32{w.nodePort, w.healthCheckNodePort, w.healthzPort} {
		w.want(port, "refused")
	}
	w.proxy.setNode(true, nil)
	w.sync()
	w.want(w.nodePort, "a")
	if s := w.status(w.healthCheckNodePort); s != http.StatusOK {
		t.Errorf("health check node port: got status %d, want 200", s)
	}
}

func TestPortMovesToAnotherServiceInOneStep(t *testing.T) {
	w := newFixture(t, "127.30.0.4")
	w.runPod("a", "10.244.1.1")
	w.runPod("b", "10.244.1.2")
	first, second := newService("first", w.nodePort), newService("second", w.nodePort)
	w.proxy.onService(nil, first)
	w.proxy.onSlice(newSlice("first", "10.244.1.1 here"), false)
	w.sync()
	w.want(w.nodePort, "a")
	w.proxy.onSlice(newSlice("second", "10.244.1.2 here"), false)
	w.proxy.onService(nil, second)
	w.proxy.onService(first, nil)
	w.sync()
	w.want(w.nodePort, "b")
}

func TestNodePortRetriesAfterBindFailure(t *testing.T) {
	w := newFixture(t, "127.30.0.5")
	w.runPod("a", "10.244.1.1")
	taken, err := net.Listen("tcp", fmt.Sprintf("127.30.0.5:%d", w.nodePort))
	if err != nil {
		t.Fatal(err)
	}
	w.proxy.onService(nil, newService("web", w.nodePort))
	w.proxy.onSlice(newSlice("web", "10.244.1.1 here"), false)
	if w.proxy.sync() {
		t.Error("sync succeeded although the port is in use")
	}
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	w.sync()
	w.want(w.nodePort, "a")
}

func TestPodDoesNotListenOnOtherPorts(t *testing.T) {
	w := newFixture(t, "127.30.0.6")
	w.runPod("a", "10.244.1.1")
	slice := newSlice("web", "10.244.1.1 here")
	slice.Ports[0].Port = ptr.To[int32](9999)
	w.proxy.onService(nil, newService("web", w.nodePort))
	w.proxy.onSlice(slice, false)
	w.sync()
	w.want(w.nodePort, "reset")
}

func TestClientAffinity(t *testing.T) {
	w := newFixture(t, "127.30.0.7")
	w.runPod("a", "10.244.1.1")
	w.runPod("b", "10.244.1.2")
	svc := newService("web", w.nodePort)
	svc.Spec.SessionAffinity = v1.ServiceAffinityClientIP
	svc.Spec.SessionAffinityConfig = &v1.SessionAffinityConfig{ClientIP: &v1.ClientIPConfig{TimeoutSeconds: ptr.To[int32](600)}}
	w.proxy.onService(nil, svc)
	w.proxy.onSlice(newSlice("web", "10.244.1.1 here", "10.244.1.2 here"), false)
	w.sync()
	first := w.request(w.nodePort)
	for range 20 {
		w.want(w.nodePort, first)
	}
}
