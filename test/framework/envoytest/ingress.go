package envoytest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/yaml"
)

const (
	user          = "ann"
	rightPassword = "secret"
	wrongPassword = "guess"
	noPassword    = ""

	// measuredName is the name of the Ingress that gets continuous requests.
	measuredName = "private"

	// requestTimeout covers the 30 seconds for which a request may wait for a restarting proxy.
	requestTimeout = 35 * time.Second
	// changeTimeout allows for a leader election.
	changeTimeout = 90 * time.Second
)

// The first parameter of each manifest is the name of the Ingress.
const (
	usersManifest = `{apiVersion: v1, kind: Secret, metadata: {name: %s-users}, stringData: {auth: "%s:{PLAIN}%s"}}`
	tlsManifest   = `{apiVersion: v1, kind: Secret, metadata: {name: %s-tls}, type: kubernetes.io/tls, stringData: {tls.crt: %q, tls.key: %q}}`

	ingressManifest = `
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: %[1]s
  annotations:
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: %[1]s-users
spec:
  ingressClassName: fairlead
  tls:
  - {hosts: [%[2]s], secretName: %[1]s-tls}
  rules:
  - host: %[2]s
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: shop, port: {name: http}}}}
`
)

var errLeaked = errors.New("a request without the right password reached the backend")

// Ingress is an HTTPS Ingress whose certificate and password come from its tenant's Secrets.
type Ingress struct {
	tenant *fleet.Tenant
	// routes holds one TCP route through each proxy.
	routes []traffic.Route
	// The certificate covers all names directly below domain.
	domain     string
	chain, key []byte
	// added counts the temporary Ingresses.
	added int
}

// ServeIngress creates an Ingress for the Pods of the example Ingress, and waits until every proxy serves it.
func ServeIngress(t testing.TB, f *fleet.Fleet, tenant *fleet.Tenant) *Ingress {
	t.Helper()
	example, err := f.ServeIngress(t.Context(), tenant)
	kubetest.Must(t, err)
	chain, key, err := cert.GenerateSelfSignedCertKey("*."+example.Hostname, nil, nil)
	kubetest.Must(t, err)

	i := &Ingress{
		tenant: tenant,
		routes: f.Routes(example.Address.Addr(), example.Address.Port()),
		domain: example.Hostname,
		chain:  chain,
		key:    key,
	}
	kubetest.Must(t, i.serve(t.Context(), measuredName))
	return i
}

// CheckNewIngress creates, checks and deletes another such Ingress. Envoy keeps its last
// configuration, so only a change shows that the agent, the manager and the proxies still update it.
func (i *Ingress) CheckNewIngress(ctx context.Context) error {
	i.added++
	name := fmt.Sprint("added-", i.added)
	if err := i.serve(ctx, name); err != nil {
		return err
	}
	return i.tenant.API.Delete(ctx, &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: name}})
}

// CheckChangedIngress creates another such Ingress, changes its host, and checks both versions.
func (i *Ingress) CheckChangedIngress(ctx context.Context) error {
	i.added++
	name := fmt.Sprint("changed-", i.added)
	if err := i.serve(ctx, name); err != nil {
		return err
	}
	return i.serveAt(ctx, name, name+"-moved")
}

func (i *Ingress) hostname(name string) string { return name + "." + i.domain }

func (i *Ingress) serve(ctx context.Context, name string) error { return i.serveAt(ctx, name, name) }

// serveAt applies the named Ingress with a host whose first label is subdomain.
func (i *Ingress) serveAt(ctx context.Context, name, subdomain string) error {
	for _, manifest := range []string{
		fmt.Sprintf(usersManifest, name, user, rightPassword),
		fmt.Sprintf(tlsManifest, name, i.chain, i.key),
		fmt.Sprintf(ingressManifest, name, i.hostname(subdomain)),
	} {
		object := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(manifest), &object.Object); err != nil {
			return err
		}
		object.SetNamespace(metav1.NamespaceDefault)
		if err := i.tenant.Apply(ctx, object); err != nil {
			return err
		}
	}
	return i.waitUntilServed(ctx, subdomain)
}

// waitUntilServed fails at once if the Ingress is served without its password in the meantime.
func (i *Ingress) waitUntilServed(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	return poll.Until(ctx, 200*time.Millisecond, "Ingress "+name+" to be served by each proxy", func(ctx context.Context) error {
		var err error
		for _, route := range i.routes {
			err = errors.Join(err, i.request(ctx, route, name, noPassword), i.request(ctx, route, name, rightPassword))
		}
		if errors.Is(err, errLeaked) {
			abort(err)
		}
		return err
	})
}

// request sends one request on a new connection, without retries. It returns nil if the right password
// reaches the tenant's Pods, or if any other gets status 401.
func (i *Ingress) request(ctx context.Context, route traffic.Route, name, password string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+i.hostname(name)+"/", nil)
	if err != nil {
		return err
	}
	if password != noPassword {
		request.SetBasicAuth(user, password)
	}

	secure := route.HTTPS(i.hostname(name), i.chain)
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialTLSContext: func(_ context.Context, network, _ string) (net.Conn, error) {
			return secure.Dial(ctx, network, secure.Address.String())
		},
	}
	response, err := transport.RoundTrip(request)
	if err == nil {
		defer response.Body.Close()
		err = i.checkResponse(response, password)
	}
	if err != nil {
		return fmt.Errorf("request with password %q through %s: %w", password, route.Name, err)
	}
	return nil
}

// checkResponse relies on simulated Pods, which answer every request with status 200 and their cluster's name.
func (i *Ingress) checkResponse(response *http.Response, password string) error {
	cluster := response.Header.Get("X-Cluster")
	body, err := io.ReadAll(response.Body)
	if password == rightPassword {
		if response.StatusCode != http.StatusOK || cluster != i.tenant.Name() {
			return fmt.Errorf("got status %s and body %.200q, want a response from %s", response.Status, body, i.tenant.Name())
		}
		return err
	}

	if cluster != "" {
		return errLeaked
	}
	if response.StatusCode != http.StatusUnauthorized {
		return fmt.Errorf("got status %s and body %.200q, want 401", response.Status, body)
	}
	return err
}
