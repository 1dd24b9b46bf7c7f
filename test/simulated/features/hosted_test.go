//go:build long

package features

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// hosting is a cluster that runs hosted control planes behind the Gateway of the guide.
type hosting struct {
	*testing.T
	cluster *fleet.Tenant
	proxy   *fleet.Proxy
	address netip.Addr
}

// hostedPlane is a real API server, and a TLS server in place of its konnectivity server.
type hostedPlane struct {
	*kubetest.Cluster
	hostname string
	port     uint16
	// serverCA verifies the certificate for hostname.
	serverCA []byte

	konnectivityHostname string
	konnectivityPort     uint16
	konnectivity         netip.AddrPort
}

// TestHostedControlPlanes applies the manifests of docs/guides/hosted-control-planes.md. Kamaji and
// k0smotron do not run, so the test creates the Services and TLSRoutes that they would create.
func TestHostedControlPlanes(t *testing.T) {
	h := startHosting(t)
	alpha := h.hostWithKamaji()
	alphaClient := h.expectAPIServer(alpha, h.kubeconfigOf(alpha))
	h.expectKonnectivity(alpha)
	h.expectAPIServer(alpha, h.podConfigOf(alpha))

	// This watch does not reconnect, so it ends if a change to the Gateway closes its connection.
	events, err := alphaClient.CoreV1().Namespaces().Watch(t.Context(), metav1.ListOptions{LabelSelector: "watched"})
	kubetest.Must(t, err)
	defer events.Stop()

	beta := h.hostWithK0smotron()
	h.expectAPIServer(beta, h.kubeconfigOf(beta))
	h.expectKonnectivity(beta)
	h.expectAPIServer(alpha, h.kubeconfigOf(alpha))
	h.expectProgrammedRoutes()
	h.expectEvent(alpha, events, "after-adding")

	h.expectRefused("unknown.k8s.example.com", alpha.port)
	h.expectRefused("", alpha.port)

	route := &gatewayv1.TLSRoute{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: beta.Name()}}
	kubetest.Must(t, h.cluster.API.Delete(t.Context(), route))
	h.expectRefused(beta.hostname, beta.port)
	h.expectEvent(alpha, events, "after-removing")
}

func startHosting(t *testing.T) *hosting {
	f := kubetest.StartFleet(t, fleet.Options{
		Binary:         kubetest.Build(t, "cmd/fairlead"),
		Ingress:        true,
		HTTPDataplanes: []string{"envoy"},
		Tenants:        1,
	})
	envoytest.Start(t, f, envoytest.Options{MemoryBytes: 1 << 30})
	h := &hosting{T: t, cluster: f.Tenants[0], proxy: f.Proxies[0]}

	kubetest.Must(t, testkit.InstallGatewayAPI(t.Context(), h.cluster.RESTConfig()))
	h.apply(h.example("gateway.yaml")...)

	gateway := &gatewayv1.Gateway{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: "control-planes"}}
	kubetest.Wait(t, h.cluster.API, gateway, "an address", func(g *gatewayv1.Gateway) error {
		if len(g.Status.Addresses) == 0 {
			return fmt.Errorf("its conditions are %v", g.Status.Conditions)
		}
		return nil
	})
	h.address = netip.MustParseAddr(gateway.Status.Addresses[0].Value)
	return h
}

func (h *hosting) example(file string) []*unstructured.Unstructured {
	text, err := os.ReadFile(filepath.Join("../../../examples/hosted-control-planes", file))
	kubetest.Must(h, err)

	var objects []*unstructured.Unstructured
	for manifest := range strings.SplitSeq(string(text), "\n---\n") {
		objects = append(objects, kubetest.Parse(h, manifest))
	}
	return objects
}

func (h *hosting) apply(objects ...*unstructured.Unstructured) {
	h.Helper()
	kubetest.Must(h, h.cluster.Apply(h.Context(), objects...))
}

// specField returns the value at a dotted path under spec. Numbers have the type float64.
func specField[T any](t testing.TB, o *unstructured.Unstructured, path string) T {
	t.Helper()
	field, _, err := unstructured.NestedFieldNoCopy(o.Object, strings.Split("spec."+path, ".")...)
	kubetest.Must(t, err)
	value, ok := field.(T)
	if !ok {
		t.Fatalf("spec.%s of %s is %v, want a %T", path, kubetest.Describe(o), field, value)
	}
	return value
}

func (h *hosting) hostWithKamaji() *hostedPlane {
	objects := h.example("kamaji.yaml")
	controlPlane := objects[0]
	name := controlPlane.GetName()

	plane := h.startPlane(name, specField[string](h, controlPlane, "controlPlane.gateway.hostname"))
	plane.port = uint16(specField[float64](h, controlPlane, "networkProfile.port"))
	plane.konnectivityHostname = plane.hostname
	plane.konnectivityPort = uint16(specField[float64](h, controlPlane, "addons.konnectivity.server.port"))

	parent := specField[[]any](h, controlPlane, "controlPlane.gateway.parentRefs")[0].(map[string]any)
	const route = `
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata: {name: %s, namespace: default}
spec:
  parentRefs: [{name: %s, namespace: %s, sectionName: %s, port: %d}]
  hostnames: [%s]
  rules: [{backendRefs: [{name: %s, port: %[5]d}]}]`
	kamajiRoute := func(routeName string, listener any, port uint16) *unstructured.Unstructured {
		return kubetest.Parse(h, fmt.Sprintf(route, routeName, parent["name"], parent["namespace"], listener, port, plane.hostname, name))
	}

	h.apply(objects[1:]...)
	h.apply(
		kamajiRoute(name, parent["sectionName"], plane.port),
		kamajiRoute(name+"-konnectivity", "konnectivity-server", plane.konnectivityPort),
	)
	h.serve(name, map[uint16]netip.AddrPort{
		plane.port:             plane.APIServerAddress(),
		plane.konnectivityPort: plane.konnectivity,
	})
	return plane
}

func (h *hosting) hostWithK0smotron() *hostedPlane {
	objects := h.example("k0smotron.yaml")
	controlPlane := objects[0]

	plane := h.startPlane(controlPlane.GetName(), specField[string](h, controlPlane, "ingress.apiHost"))
	plane.port = uint16(specField[float64](h, controlPlane, "ingress.port"))
	plane.konnectivityHostname = specField[string](h, controlPlane, "ingress.konnectivityHost")
	plane.konnectivityPort = plane.port

	h.apply(objects[1:]...)
	h.serve("kmc-"+controlPlane.GetName(), map[uint16]netip.AddrPort{
		uint16(specField[float64](h, controlPlane, "service.apiPort")):          plane.APIServerAddress(),
		uint16(specField[float64](h, controlPlane, "service.konnectivityPort")): plane.konnectivity,
	})
	return plane
}

func (h *hosting) startPlane(name, hostname string) *hostedPlane {
	chain, key, err := cert.GenerateSelfSignedCertKey(hostname, nil, nil)
	kubetest.Must(h, err)
	dir := h.TempDir()
	chainFile := filepath.Join(dir, "tls.crt")
	keyFile := filepath.Join(dir, "tls.key")
	kubetest.Must(h, os.WriteFile(chainFile, chain, 0o600))
	kubetest.Must(h, os.WriteFile(keyFile, key, 0o600))

	cluster := kubetest.StartCluster(h, testkit.Options{
		Name:           name,
		APIServerFlags: []string{"--tls-sni-cert-key=" + chainFile + "," + keyFile + ":" + hostname},
	})

	konnectivity := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, name)
	}))
	h.Cleanup(konnectivity.Close)

	return &hostedPlane{
		Cluster:      cluster,
		hostname:     hostname,
		serverCA:     chain,
		konnectivity: netip.MustParseAddrPort(konnectivity.Listener.Addr().String()),
	}
}

// serve creates a ClusterIP Service, and forwards the node ports that the agent creates for it. A
// simulated Pod cannot run an API server, and simulated nodes leave node ports without Pods closed.
func (h *hosting) serve(name string, backends map[uint16]netip.AddrPort) {
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: name},
		Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": name}},
	}
	for port := range backends {
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{
			Name:       fmt.Sprintf("port-%d", port),
			Port:       int32(port),
			TargetPort: intstr.FromInt32(int32(port)),
		})
	}
	kubetest.Must(h, h.cluster.API.Create(h.Context(), service))

	for port, backend := range backends {
		nodePort := h.waitForNodePort(name, port)
		for _, node := range h.cluster.Nodes() {
			listener, err := net.Listen("tcp4", netip.AddrPortFrom(node.Address, nodePort).String())
			kubetest.Must(h, err)
			h.Cleanup(fleet.NewRelay(listener, backend).Close)
		}
	}

	// A route is programmed only with a ready Pod. The relays keep the node ports, because they were first.
	kubetest.Must(h, h.cluster.API.Create(h.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: name, Labels: service.Spec.Selector},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "placeholder", Image: "placeholder"}}},
	}))
}

func (h *hosting) waitForNodePort(app string, targetPort uint16) (nodePort uint16) {
	poll.Eventually(h, kubetest.Timeout, fmt.Sprintf("a node port for %s:%d", app, targetPort), func(ctx context.Context) error {
		var services corev1.ServiceList
		if err := h.cluster.API.List(ctx, &services); err != nil {
			return err
		}
		for _, service := range services.Items {
			for _, port := range service.Spec.Ports {
				if service.Spec.Selector["app"] == app && port.TargetPort.IntValue() == int(targetPort) && port.NodePort != 0 {
					nodePort = uint16(port.NodePort)
					return nil
				}
			}
		}
		return errors.New("the agent has created no companion Service")
	})
	return nodePort
}

// dialer connects to a port of the Gateway, whichever address the client asks for.
func (h *hosting) dialer(port uint16) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		var dialer net.Dialer
		return dialer.DialContext(ctx, network, h.proxy.Route(h.address, port).Address.String())
	}
}

// configThroughGateway has a client certificate, which works only if the proxy does not terminate TLS.
func (h *hosting) configThroughGateway(plane *hostedPlane, host string, port uint16) *rest.Config {
	config := plane.RESTConfig()
	config.Host = "https://" + host
	config.Dial = h.dialer(port)
	config.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }
	return config
}

// kubeconfigOf returns the configuration of kubectl or a kubelet.
func (h *hosting) kubeconfigOf(plane *hostedPlane) *rest.Config {
	config := h.configThroughGateway(plane, plane.hostname, plane.port)
	config.CAData = plane.serverCA
	return config
}

// podConfigOf applies the guide's EndpointSlice, and returns the configuration of a client that
// follows it. Like a Pod, the client asks for an IP address, and therefore sends no server name.
func (h *hosting) podConfigOf(plane *hostedPlane) *rest.Config {
	var slice discoveryv1.EndpointSlice
	kubetest.Must(h, runtime.DefaultUnstructuredConverter.FromUnstructured(h.example("kamaji-endpoints.yaml")[0].Object, &slice))
	plane.Create(h, &slice)

	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName]}}
	kubetest.Wait(h, plane.API, service, "the EndpointSlice's port name", func(s *corev1.Service) error {
		if s.Spec.Ports[0].Name != *slice.Ports[0].Name {
			return fmt.Errorf("its ports are %v", s.Spec.Ports)
		}
		return nil
	})

	// The default certificate has this address in place of the ClusterIP.
	return h.configThroughGateway(plane, "127.0.0.1", uint16(*slice.Ports[0].Port))
}

// expectAPIServer waits until config reaches the plane, and returns its client.
func (h *hosting) expectAPIServer(plane *hostedPlane, config *rest.Config) kubernetes.Interface {
	h.Helper()
	want := kubetest.Namespace(metav1.NamespaceDefault)
	plane.Get(h, want)
	api, err := kubernetes.NewForConfig(config)
	kubetest.Must(h, err)

	poll.Eventually(h, kubetest.Timeout, plane.Name()+" to answer at "+config.Host, func(ctx context.Context) error {
		got, err := api.CoreV1().Namespaces().Get(ctx, want.Name, metav1.GetOptions{})
		if err == nil && got.UID != want.UID {
			return errors.New("another API server answered")
		}
		return err
	})
	return api
}

func (h *hosting) expectKonnectivity(plane *hostedPlane) {
	h.Helper()
	agent := &http.Client{Transport: &http.Transport{
		DialContext:       h.dialer(plane.konnectivityPort),
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	}}

	poll.Eventually(h, kubetest.Timeout, "the konnectivity server of "+plane.Name(), func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+plane.konnectivityHostname, nil)
		if err != nil {
			return err
		}
		response, err := agent.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		body, err := io.ReadAll(response.Body)
		if string(body) != plane.Name() {
			return fmt.Errorf("got %q and error %v", body, err)
		}
		return nil
	})
}

// expectProgrammedRoutes waits for the condition that the guide waits for.
func (h *hosting) expectProgrammedRoutes() {
	h.Helper()
	var routes gatewayv1.TLSRouteList
	kubetest.Must(h, h.cluster.API.List(h.Context(), &routes, client.InNamespace(metav1.NamespaceDefault)))

	for i := range routes.Items {
		kubetest.Wait(h, h.cluster.API, &routes.Items[i], "to be programmed", func(route *gatewayv1.TLSRoute) error {
			if len(route.Status.Parents) != 1 {
				return fmt.Errorf("it has %d parents, and Kamaji requires one", len(route.Status.Parents))
			}
			return kubetest.CheckCondition(route.Status.Parents[0].Conditions, "fairlead.dev/Programmed", metav1.ConditionTrue, "")
		})
	}
}

// expectRefused waits until the Gateway closes connections that have this server name.
func (h *hosting) expectRefused(serverName string, port uint16) {
	h.Helper()
	poll.Eventually(h, kubetest.Timeout, fmt.Sprintf("the server name %q to be refused", serverName), func(ctx context.Context) error {
		conn, err := h.dialer(port)(ctx, "tcp", "")
		if err != nil {
			return err
		}
		defer conn.Close()

		err = tls.Client(conn, &tls.Config{ServerName: serverName, InsecureSkipVerify: true}).HandshakeContext(ctx)
		if err == nil {
			return errors.New("the handshake succeeded")
		}
		return ctx.Err()
	})
}

// expectEvent creates a Namespace, and expects it as the next event of the watch.
func (h *hosting) expectEvent(plane *hostedPlane, events watch.Interface, name string) {
	h.Helper()
	namespace := kubetest.Namespace(name)
	namespace.Labels = map[string]string{"watched": "true"}
	plane.Create(h, namespace)

	select {
	case event := <-events.ResultChan():
		got, ok := event.Object.(*corev1.Namespace)
		if !ok || got.Name != name {
			h.Fatalf("the watch of %s got %v, want Namespace %s", plane.Name(), event, name)
		}
	case <-time.After(kubetest.Timeout):
		h.Fatalf("the watch of %s did not get Namespace %s", plane.Name(), name)
	}
}
