//go:build e2e

package features

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// lockedTimeout is generous, because only a failing test reaches it.
	lockedTimeout = time.Minute
	// reachedBackend starts each response of the backend. The user's name follows.
	reachedBackend = "backend for "
	// The authenticator is a simulated Pod, which redirects a path with an empty segment, and otherwise answers
	// with status 200. A redirect denies the request with statusDenied. userHeader has the name of the cluster.
	authURL      = "http://shop.default.svc/sessions/$http_x_session/check"
	validSession = "valid"
	statusDenied = http.StatusInternalServerError
	userHeader   = "X-Cluster"

	challenge = "/.well-known/acme-challenge/token"
)

// lockedClass is a fleet whose IngressClass has a login, an allow list and a minimum TLS version.
type lockedClass struct {
	*testing.T
	fleet  *fleet.Fleet
	tenant *fleet.Tenant
	// site and shop are the hostnames of ordinary Ingresses. Only shop has a node port.
	site, shop string
	// address is the proxy's HTTPS port. Clients connect from office, or from outside its allow list.
	address         netip.AddrPort
	office, outside netip.Addr
}

// visit describes a request. Its zero value comes from the office, with TLS 1.3 and without a session.
type visit struct {
	host, path, session string
	from                netip.Addr
	maxVersion          uint16
}

// TestLockedClass sends requests through a real Envoy to Ingresses that try to avoid the restrictions of
// their class. Each attempt works while those are only defaults.
func TestLockedClass(t *testing.T) {
	l := startLockedClass(t)
	user := l.tenant.Name()
	const everyone = "allowlist-source-range: '0.0.0.0/0,::/0'"
	attempts := []struct {
		name, path, annotations string
		visit                   visit
		wantStatus              int
	}{
		{"opt-out", "/", "enable-global-auth: 'false'", visit{}, http.StatusServiceUnavailable},
		{"own-login", "/", "auth-url: 'http://shop.default.svc/'", visit{}, http.StatusServiceUnavailable},
		{"satisfy", "/", "satisfy: any", visit{}, http.StatusServiceUnavailable},
		{"solver", challenge, "", visit{path: challenge}, statusDenied},
		{"rewrite", "/health", "rewrite-target: /admin", visit{path: "/health"}, statusDenied},
		{"everyone", "/", everyone, visit{from: l.outside, session: validSession}, http.StatusServiceUnavailable},
	}
	for i, a := range attempts {
		attempts[i].visit.host = l.applyIngress("default", a.name, a.name, a.path, a.annotations)
	}
	l.applyIngress("default", "canary", "opt-out", "/", "canary: 'true'; canary-weight: '100'")
	stranger := visit{host: l.applyIngress("other", "stranger", "stranger", "/", ""), session: validSession}
	health := visit{host: l.applyIngress("default", "health", "health", "/health", ""), path: "/health"}
	expression := visit{host: l.applyIngress("default", "expression", "expression", "/health|/.*", "use-regex: 'true'")}
	rewritten := visit{host: l.applyIngress("default", "rewritten", "rewritten", challenge, "rewrite-target: /admin"), path: challenge}

	t.Log("An Ingress can override defaults, but its clients cannot forge a user.")
	for _, a := range attempts {
		if a.visit.session == "" {
			l.expectBackend(a.visit, "")
		} else {
			l.expectBackend(a.visit, user)
		}
	}
	l.expectBackend(stranger, user)
	l.expectStatus(expression, statusDenied)
	l.expectStatus(rewritten, statusDenied)

	t.Log("It cannot override locks.")
	parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
	l.patch(l.tenant.Cluster, parameters, `{"spec":{"locks":["Authenticator","AllowList","MinTLSVersion"],"namespaces":["default"]}}`)
	for _, a := range attempts {
		l.expectStatus(a.visit, a.wantStatus)
	}
	l.expectNoHandshake(stranger)
	l.expectBackend(health, "")
	l.expectBackend(visit{host: l.site, session: validSession}, user)
	l.expectStatus(visit{host: l.site}, statusDenied)
	l.expectStatus(visit{host: l.site, session: validSession, from: l.outside}, http.StatusForbidden)
	if err := l.tenant.API.Delete(t.Context(), parameters); !apierrors.IsForbidden(err) {
		t.Errorf("deleting the parameters: got %v, want Forbidden", err)
	}

	t.Log("The tenant cannot lower the hub's minimum TLS version.")
	oldClient := visit{host: l.site, session: validSession, maxVersion: tls.VersionTLS12}
	l.expectBackend(oldClient, user)
	l.patch(l.fleet.Hub, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}}, `{"spec":{"ingress":{"tls":{"minVersion":"1.3"}}}}`)
	l.expectNoHandshake(oldClient)
	l.expectBackend(visit{host: l.site, session: validSession}, user)

	t.Log("The Tenant can refuse a backend whose node port would bypass the locks.")
	throughNodePort := visit{host: l.shop, session: validSession}
	l.expectStatus(throughNodePort, http.StatusOK)
	l.patch(l.fleet.Hub, l.tenantObject(), `{"spec":{"nodePortBypass":"Refuse"}}`)
	l.expectStatus(throughNodePort, http.StatusServiceUnavailable)
	l.expectBackend(visit{host: l.site, session: validSession}, user)
}

func startLockedClass(t *testing.T) *lockedClass {
	options := fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Ingress: true, HTTPDataplanes: []string{"envoy"}, Tenants: 1, Logf: t.Logf}
	f, err := fleet.Start(t.Context(), options)
	t.Cleanup(func() { _, _ = f.Stop(), f.Remove() })
	kubetest.Must(t, err)
	envoytest.Start(t, f, envoytest.Options{})

	tenant := f.Tenants[0]
	example, err := f.ServeIngress(t.Context(), tenant)
	kubetest.Must(t, err)
	l := &lockedClass{
		T:       t,
		fleet:   f,
		tenant:  tenant,
		shop:    example.Hostname,
		address: f.Proxies[0].Route(example.Address.Addr(), example.Address.Port()).Address,
		office:  tenant.Nodes()[1].Address,
		outside: tenant.Nodes()[2].Address,
	}

	l.patch(f.Hub, l.tenantObject(), `{"spec":{"externalEndpointNamespaces":["*"]}}`)
	l.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: other}}`)
	l.serveBackend("default", "other")

	l.apply(`{apiVersion: ingress.fairlead.dev/v1alpha1, kind: IngressClassParameters, metadata: {name: fairlead},
		spec: {tls: {minVersion: "1.2"}, noAuthPaths: [/health], defaultAnnotations: {%s}}}`,
		nginxAnnotations("auth-url: '"+authURL+"'; auth-response-headers: "+userHeader+"; allowlist-source-range: "+l.office.String()))
	l.site = l.applyIngress("default", "site", "site", "/", "")
	l.expectStatus(visit{host: l.site}, statusDenied)
	return l
}

func (l *lockedClass) tenantObject() client.Object {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: l.tenant.Name()}}
}

func (l *lockedClass) apply(format string, args ...any) {
	l.Helper()
	kubetest.Must(l.T, l.tenant.Apply(l.Context(), kubetest.Parse(l.T, fmt.Sprintf(format, args...))))
}

func (l *lockedClass) patch(cluster *fleet.Cluster, o client.Object, patch string) {
	l.Helper()
	kubetest.Must(l.T, cluster.API.Patch(l.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch))))
}

// serveBackend runs a server for the Service web of each namespace, because simulated Pods do not show headers.
func (l *lockedClass) serveBackend(namespaces ...string) {
	listener, err := net.Listen("tcp", netip.AddrPortFrom(l.tenant.Nodes()[0].Address, 0).String())
	kubetest.Must(l.T, err)
	showUser := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, reachedBackend+r.Header.Get(userHeader)) }
	server := &http.Server{Handler: http.HandlerFunc(showUser)}
	go func() { _ = server.Serve(listener) }()
	l.Cleanup(func() { _ = server.Close() })

	address := listener.Addr().(*net.TCPAddr)
	for _, namespace := range namespaces {
		l.apply(`{apiVersion: v1, kind: Service, metadata: {namespace: %s, name: web},
			spec: {type: ExternalName, externalName: %s, ports: [{port: 80, targetPort: %d}]}}`, namespace, address.IP, address.Port)
	}
}

// nginxAnnotations converts "name: value" pairs, separated by semicolons, to the entries of a YAML map.
func nginxAnnotations(pairs string) string {
	if pairs == "" {
		return ""
	}
	const prefix = "nginx.ingress.kubernetes.io/"
	return prefix + strings.ReplaceAll(pairs, "; ", ", "+prefix)
}

// applyIngress sends one path of a host to the Service web, and returns that host.
func (l *lockedClass) applyIngress(namespace, name, subdomain, path, annotations string) string {
	host := subdomain + "." + l.tenant.Name() + ".lb.example.com"
	l.apply(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: %s, name: %s, annotations: {%s}},
		spec: {ingressClassName: fairlead, rules: [{host: %s, http: {paths: [
		{path: %q, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}`,
		namespace, name, nginxAnnotations(annotations), host, path)
	return host
}

// send uses a new connection, and claims to be the user root.
func (l *lockedClass) send(ctx context.Context, v visit) (status int, body string, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+l.address.String()+v.path, nil)
	if err != nil {
		return 0, "", err
	}
	request.Host = v.host
	request.Header.Set("X-Session", v.session)
	request.Header.Set(userHeader, "root")

	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: cmp.Or(v.from, l.office).AsSlice()}}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       dialer.DialContext,
		TLSClientConfig:   &tls.Config{ServerName: v.host, MaxVersion: v.maxVersion, InsecureSkipVerify: true},
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), err
}

// expect repeats a request until its result is the wanted one.
func (l *lockedClass) expect(v visit, want string, isWanted func(status int, body string, err error) bool) {
	l.Helper()
	poll.Every(l.T, 100*time.Millisecond, lockedTimeout, fmt.Sprintf("%s for %+v", want, v), func(ctx context.Context) error {
		status, body, err := l.send(ctx, v)
		if !isWanted(status, body, err) {
			return fmt.Errorf("got status %d, body %.200q and error %v", status, body, err)
		}
		return nil
	})
}

func (l *lockedClass) expectBackend(v visit, user string) {
	l.Helper()
	l.expect(v, "the "+reachedBackend+strconv.Quote(user), func(_ int, body string, _ error) bool { return body == reachedBackend+user })
}

func (l *lockedClass) expectStatus(v visit, want int) {
	l.Helper()
	l.expect(v, fmt.Sprint("status ", want), func(status int, _ string, _ error) bool { return status == want })
}

func (l *lockedClass) expectNoHandshake(v visit) {
	l.Helper()
	l.expect(v, "a failed handshake", func(_ int, _ string, err error) bool { return err != nil })
}
