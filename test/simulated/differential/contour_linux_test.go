//go:build long

package differential_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// contourTest serves a tenant's Ingresses with Contour and Envoy in the hub.
type contourTest struct {
	t           *testing.T
	hub, tenant *cluster
	client      *netns.Namespace
	roots       *x509.CertPool
}

// TestContour sends requests through the real Contour, Envoy and kube-proxy.
func TestContour(t *testing.T) {
	n := newNetwork(t)
	node, gateway := n.addMachines(1)[0], n.addHost("hub-1", gatewayHost)
	c := &contourTest{t: t, hub: startCluster(t, "hub"), tenant: startCluster(t, "tenant"), client: n.addHost("client", clientHost)}
	n.mustSucceed()
	c.tenant.registerNode("node-1", nodeHost(1))
	n.exposeAPIServer(node.host, c.tenant.ControlPlane)
	n.exposeAPIServer(gateway, c.hub.ControlPlane)
	startKubeProxy(t, c.tenant.ControlPlane, testkit.KubeProxy{Node: "node-1", Host: node.host, ClusterCIDRs: podCIDRs})
	for i, name := range []string{"shop", "cart"} {
		servePod(t, node.pods, testkit.Response{Pod: name}, []netip.Addr{podAddress(1, 0)}, []int{httpPort + i}, nil)
		c.tenant.createYAML(fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s, namespace: default}, spec: {ports: [{name: http, port: 80}]}}`, name))
		c.tenant.createYAML(fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %s, namespace: default, labels: {kubernetes.io/service-name: %[1]s}},
			addressType: IPv4, ports: [{name: http, port: %d}], endpoints: [{addresses: [%s]}]}`, name, httpPort+i, podAddress(1, 0)))
	}
	c.tenant.Install(t, rbac.InstallTenant, rbac.InstallIngress)
	startFairlead(t, c.hub, c.tenant, "--ingress")
	c.hub.createYAML(readFile(t, "examples/contour.yaml"))
	kubetest.Update(t, c.hub.API, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: tenantName}}, func(o *v1alpha1.Tenant) {
		o.Spec.Hostnames, o.Spec.Exposure = []string{"*.example.com"}, &v1alpha1.Exposure{Extern: "contour"}
	})

	t.Log("An Ingress reports that Contour is missing, and works once it is installed.")
	shop := c.ingress("shop", "", "shop.example.com", "/", "shop")
	c.expectEvent("shop", "install Contour")
	c.startContour(gateway)
	kubetest.WaitSlow(t, c.tenant.API, shop, waitTimeout, "Envoy's address", func(o *networkingv1.Ingress) error {
		if got := o.Status.LoadBalancer.Ingress; len(got) != 1 || got[0].IP != address(gatewayHost) {
			return fmt.Errorf("got addresses %v", got)
		}
		return nil
	})
	c.expect("http://shop.prod.lb.example.com/", "200", `"shop"`)

	t.Log("Ingresses share a hostname, and prefixes match whole path elements.")
	cart := c.ingress("cart", "", "shop.example.com", "/cart", "cart")
	c.expect("http://shop.example.com/cart", "200", `"cart"`)
	c.expect("http://shop.example.com/cart/1", "200", `"cart"`)
	c.expect("http://shop.example.com/carts", "200", `"shop"`)

	t.Log("Bad input affects only its own Ingress, and access restrictions fail closed.")
	c.ingress("private", "nginx.ingress.kubernetes.io/whitelist-source-range: 192.0.2.0/24", "shop.example.com", "/private", "cart")
	c.ingress("upload", "nginx.ingress.kubernetes.io/proxy-body-size: 1m", "shop.example.com", "/upload", "cart")
	c.ingress("foreign", "", "bank.example.org", "/", "cart")
	c.expectEvent("upload", "does not support body size limits")
	c.expectEvent("foreign", "not delegated")
	c.expect("http://shop.example.com/private", "403", "")
	c.expect("http://shop.example.com/PRIVATE;x/y", "403", "")
	c.expect("http://shop.example.com/cart/..%2Fprivate", "400", "")
	c.expect("http://shop.example.com/cart/a%2Fb", "200", `"cart"`)
	c.expect("http://shop.example.com/upload", "503", "")
	c.expect("http://bank.example.org/", "404", "")

	t.Log("HTTPS works, and follows a renewed certificate.")
	kubetest.Update(t, c.tenant.API, shop, func(o *networkingv1.Ingress) {
		o.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{"shop.example.com"}, SecretName: "shop-tls"}}
	})
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "shop-tls"}, Type: corev1.SecretTypeTLS, Data: c.newCertificate()}
	c.tenant.Create(t, secret)
	c.expect("https://shop.example.com/", "200", `"shop"`)
	c.expect("http://shop.example.com/", "301", "")
	renewed := c.newCertificate()
	kubetest.Update(t, c.tenant.API, secret, func(o *corev1.Secret) { o.Data = renewed })
	c.expect("https://shop.example.com/cart", "200", `"cart"`)

	t.Log("The manager cannot read other Secrets by patching them.")
	other := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: tenantName, Name: "other"}, Type: corev1.SecretTypeTLS, Data: renewed}
	c.hub.Create(t, other)
	manager := kubetest.Client(t, c.hub.ConfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager"))
	if err := manager.Patch(t.Context(), other, client.RawPatch(types.MergePatchType, []byte("{}"))); !apierrors.IsForbidden(err) {
		t.Errorf("got error %v, want Forbidden", err)
	}
	c.hub.Delete(t, other)

	t.Log("Deleted objects are restored, and deleted Ingresses leave nothing behind.")
	for _, o := range c.hubObjects(t.Context()) {
		c.hub.Delete(t, &o)
	}
	c.tenant.Delete(t, cart)
	c.expect("https://shop.example.com/cart", "200", `"shop"`)
	kubetest.Must(t, c.tenant.API.DeleteAllOf(t.Context(), shop, client.InNamespace("default")))
	poll.Eventually(t, 2*waitTimeout, "the hub's objects to be deleted", func(ctx context.Context) error {
		if left := c.hubObjects(ctx); len(left) > 0 {
			return fmt.Errorf("%s still exists", kubetest.Describe(&left[0]))
		}
		return nil
	})
}

func modulePath(t testing.TB, name string) string {
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	return filepath.Join(root, name)
}

func readFile(t testing.TB, name string) string {
	text, err := os.ReadFile(modulePath(t, name))
	kubetest.Must(t, err)
	return string(text)
}

func (c *contourTest) startContour(host *netns.Namespace) {
	for text := range strings.SplitSeq(readFile(c.t, "bin/contour/crd/contour.yaml"), "\n---\n") {
		crd := kubetest.Parse(c.t, text)
		c.hub.Create(c.t, crd)
		kind, _, _ := unstructured.NestedString(crd.Object, "spec", "names", "kind")
		versions, _, _ := unstructured.NestedSlice(crd.Object, "spec", "versions")
		poll.Eventually(c.t, waitTimeout, kind+" to be served", func(context.Context) error { // Otherwise, Contour exits.
			_, err := c.hub.API.RESTMapper().RESTMapping(schema.GroupKind{Group: "projectcontour.io", Kind: kind}, versions[0].(map[string]any)["name"].(string))
			return err
		})
	}
	c.hub.Install(c.t, rbac.InstallContour)
	contour, dir := modulePath(c.t, "bin/contour/contour"), c.t.TempDir()
	kubetest.StartProcess(c.t, testkit.Command{Name: "contour", Path: contour, Host: host, Args: []string{
		"serve", "--insecure", "--kubeconfig=" + c.hub.Kubeconfig(), "--disable-leader-election", "--xds-address=127.0.0.1",
		"--envoy-service-http-port=80", "--envoy-service-https-port=443", "--ingress-status-address=" + address(gatewayHost),
		"--envoy-http-access-log=/dev/null", "--envoy-https-access-log=/dev/null",
	}})
	config := filepath.Join(dir, "envoy.json")
	kubetest.Must(c.t, exec.Command(contour, "bootstrap", config, "--admin-address="+filepath.Join(dir, "admin")).Run())
	kubetest.StartProcess(c.t, testkit.Command{Name: "envoy", Path: modulePath(c.t, "bin/envoy"), Host: host, Args: []string{
		"-c", config, "--service-node", "hub-1", "--service-cluster", "hub", "--disable-hot-restart", "--concurrency", "1",
	}})
}

func (c *contourTest) ingress(name, annotation, host, path, service string) *networkingv1.Ingress {
	c.tenant.createYAML(fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, namespace: default, annotations: {kubelb.expose: extern, %s}},
		spec: {ingressClassName: fairlead, rules: [{host: %s, http: {paths: [{path: %s, pathType: Prefix, backend: {service: {name: %s, port: {number: 80}}}}]}}]}}`,
		name, annotation, host, path, service))
	return &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
}

// newCertificate returns the data of a TLS Secret, and makes the client trust only that certificate.
func (c *contourTest) newCertificate() map[string][]byte {
	chain, key, err := cert.GenerateSelfSignedCertKey("shop.example.com", nil, nil)
	kubetest.Must(c.t, err)
	c.roots = x509.NewCertPool()
	c.roots.AppendCertsFromPEM(chain)
	return map[string][]byte{corev1.TLSCertKey: chain, corev1.TLSPrivateKeyKey: key}
}

// expect waits until a new connection gets a response with the status and a body that contains text.
func (c *contourTest) expect(url, status, text string) {
	c.t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: c.roots}, DialContext: func(ctx context.Context, network, to string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(to)
		return c.client.Dial(ctx, net.Dialer{}, network, net.JoinHostPort(address(gatewayHost), port))
	}}
	poll.Eventually(c.t, waitTimeout, url, func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err == nil && (!strings.HasPrefix(response.Status, status) || !bytes.Contains(body, []byte(text))) {
			err = fmt.Errorf("got %s %s, want %s %s", response.Status, body, status, text)
		}
		return err
	})
}

func (c *contourTest) expectEvent(ingress, text string) {
	c.t.Helper()
	poll.Eventually(c.t, waitTimeout, "an event of Ingress "+ingress, func(ctx context.Context) error {
		events, messages := &corev1.EventList{}, ""
		err := c.tenant.API.List(ctx, events, client.MatchingFields{"involvedObject.name": ingress})
		for _, e := range events.Items {
			messages += e.Message + "\n"
		}
		if err == nil && !strings.Contains(messages, text) {
			err = fmt.Errorf("got %q, want %q", messages, text)
		}
		return err
	})
}

// hubObjects returns the objects that the manager has written for Contour.
func (c *contourTest) hubObjects(ctx context.Context) (all []unstructured.Unstructured) {
	for kind, version := range map[string]string{"HTTPProxy": "projectcontour.io/v1", "Service": "v1", "Secret": "v1", "EndpointSlice": "discovery.k8s.io/v1"} {
		list := &unstructured.UnstructuredList{Object: map[string]any{"apiVersion": version, "kind": kind + "List"}}
		kubetest.Must(c.t, c.hub.API.List(ctx, list, client.InNamespace(tenantName)))
		all = append(all, list.Items...)
	}
	return all
}
