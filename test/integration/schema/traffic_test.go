package schema_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

const served = "the request was served"

type servedHandler struct{}

func (servedHandler) Serve(context.Context, *stream.Session) error { return errors.New(served) }

// startTrafficServer starts a server that refuses every other connection, as a standby replica does.
func startTrafficServer(t *testing.T, h *hub, endpoint stream.Endpoint) *httptest.Server {
	account := strings.TrimSuffix(string(endpoint), "-traffic")
	server, err := stream.NewServer(h.ConfigFor(t, v1alpha1.SystemNamespace, account), endpoint, servedHandler{})
	kubetest.Must(t, err)
	var connections atomic.Int64
	active := func() bool { return endpoint == stream.Agent || connections.Add(1)%2 == 0 }
	listener := httptest.NewTLSServer(server.HTTPHandler(t.Context(), active))
	t.Cleanup(listener.Close)
	return listener
}

func (h *hub) userConfig(t *testing.T, name string, groups ...string) *rest.Config {
	path, err := h.UserKubeconfig(name, groups...)
	kubetest.Must(t, err)
	return kubetest.Config(t, path)
}

// expectAnswer waits for an error, because roles and policies take effect with a delay.
func expectAnswer(t *testing.T, want string, request func(context.Context) error) {
	t.Helper()
	poll.Eventually(t, time.Minute, want, func(ctx context.Context) error {
		if err := request(ctx); err == nil || !strings.Contains(err.Error(), want) {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

func testTrafficPermissions(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub, rbac.InstallTenant)
	ns := h.namespace(t)
	for _, endpoint := range []stream.Endpoint{stream.Agent, stream.Manager} {
		address := netip.MustParseAddrPort(startTrafficServer(t, h, endpoint).Listener.Addr().String())
		h.Create(t, fleet.TrafficService(endpoint, address))
	}
	for _, manifest := range []string{
		`kind: Role, metadata: {name: shop}, rules: [{apiGroups: [networking.k8s.io], resources: [ingresses], resourceNames: [shop], verbs: [get]}]`,
		`kind: RoleBinding, metadata: {name: alice}, roleRef: {kind: Role, name: shop}, subjects: [{kind: User, name: alice}]`,
		`kind: RoleBinding, metadata: {name: agent}, roleRef: {kind: ClusterRole, name: fairlead-agent}, subjects: [{kind: User, name: agent}]`,
	} {
		object := kubetest.Parse(t, "{apiVersion: rbac.authorization.k8s.io/v1, "+manifest+"}")
		object.SetNamespace(ns)
		h.Create(t, object)
	}

	alice := h.userConfig(t, "alice")
	agent := h.userConfig(t, "agent")
	proxy := h.userConfig(t, v1alpha1.ProxyUserPrefix+"edge-1", v1alpha1.ProxyGroup)
	logs := func(kind, namespace, name string) stream.Request {
		return stream.Request{Type: stream.TypeLogs, Selector: telemetry.Selector{Kind: kind, Namespace: namespace, Name: name}}
	}
	rates := func(s telemetry.Selector) stream.Request { return stream.Request{Type: stream.TypeRates, Selector: s} }
	report := func(name string) stream.Request { return stream.Request{Type: stream.TypeProxy, Proxy: name} }

	for name, c := range map[string]struct {
		user     *rest.Config
		endpoint stream.Endpoint
		request  stream.Request
		want     string
	}{
		"own Ingress":       {alice, stream.Agent, logs("Ingress", ns, "shop"), served},
		"other name":        {alice, stream.Agent, logs("Ingress", ns, "admin"), "permission to get ingresses"},
		"other kind":        {alice, stream.Agent, logs("HTTPRoute", ns, "shop"), "permission to get httproutes"},
		"other namespace":   {alice, stream.Agent, logs("Ingress", "billing", "shop"), "in namespace billing"},
		"any namespace":     {alice, stream.Agent, logs("Ingress", "", "shop"), "in all namespaces"},
		"whole namespace":   {alice, stream.Agent, rates(telemetry.Selector{Namespace: ns}), "permission to list services"},
		"own tenant":        {agent, stream.Manager, rates(telemetry.Selector{Tenant: ns}), served},
		"other tenant":      {agent, stream.Manager, rates(telemetry.Selector{Tenant: "other"}), "permission denied"},
		"fleet":             {agent, stream.Manager, rates(telemetry.Selector{}), "permission denied"},
		"agent as proxy":    {agent, stream.Manager, report("edge-1"), "only under its own name"},
		"own report":        {proxy, stream.Manager, report("edge-1"), served},
		"other proxy":       {proxy, stream.Manager, report("edge-2"), "only under its own name"},
		"proxy as a reader": {proxy, stream.Manager, rates(telemetry.Selector{Tenant: ns}), "permission denied"},
	} {
		t.Run(name, func(t *testing.T) {
			client, err := stream.NewClient(c.user, c.endpoint)
			kubetest.Must(t, err)
			expectAnswer(t, c.want, func(ctx context.Context) error {
				return client.Run(ctx, c.request, func(*stream.Conn, stream.Message) error { return nil })
			})
		})
	}
}

// testForgedTrafficRequests bypasses the client, as any Pod that reaches the server can.
func testForgedTrafficRequests(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub, rbac.InstallTenant)
	const audience = "traffic.fairlead.dev//services/shop//"
	issue := func(account string, seconds int64, audiences ...string) (string, error) {
		request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{Audiences: audiences, ExpirationSeconds: &seconds}}
		owner := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: account}}
		err := h.API.SubResource("token").Create(t.Context(), owner, request)
		return request.Status.Token, err
	}
	server := startTrafficServer(t, h, stream.Agent)
	expect := func(want, namespace string, token tokenForNonce) {
		t.Helper()
		request := &stream.Request{Type: stream.TypeRates, Selector: telemetry.Selector{Namespace: namespace}}
		expectAnswer(t, want, func(ctx context.Context) error { return exchange(ctx, server, request, token) })
	}

	valid := func(nonce string) (string, error) { return issue(string(stream.Agent), 600, audience+nonce) }
	otherAccount := func(nonce string) (string, error) { return issue("fairlead-manager", 600, audience+nonce) }
	otherStream := func(string) (string, error) { return valid("EARLIER") }
	expect(served, "shop", valid)
	expect("token is not valid", "billing", valid)
	expect("token is not valid", "", valid)
	expect("token is not valid", "shop", otherAccount)
	expect("token is not valid", "shop", otherStream)
	for _, audiences := range [][]string{nil, {audience + "A", "https://kubernetes.default.svc"}, {"vault"}} {
		if _, err := issue(string(stream.Agent), 600, audiences...); !apierrors.IsInvalid(err) {
			t.Errorf("requesting a token for %q: got %v, want Invalid", audiences, err)
		}
	}

	// Without the policy, no data is served.
	h.Delete(t, &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: metav1.ObjectMeta{Name: string(stream.Agent)}})
	poll.Eventually(t, time.Minute, "a token without the policy", func(context.Context) error {
		_, err := issue(string(stream.Agent), 600, "vault")
		return err
	})
	server = startTrafficServer(t, h, stream.Agent)
	expect("is not in effect", "shop", valid)
	h.Install(t, rbac.InstallTenant)
	expect(served, "shop", valid)
}

type tokenForNonce func(nonce string) (string, error)

// exchange sends a request, and returns the error with which the server ends the stream.
func exchange(ctx context.Context, server *httptest.Server, request *stream.Request, tokenFor tokenForNonce) error {
	socket, _, err := websocket.Dial(ctx, server.URL+"/v1/stream", &websocket.DialOptions{HTTPClient: server.Client()})
	if err != nil {
		return err
	}
	defer socket.CloseNow()

	for {
		var m stream.Message
		if err := wsjson.Read(ctx, socket, &m); err != nil {
			return err
		}
		if m.Error != nil {
			return m.Error
		}
		token, err := tokenFor(m.Nonce)
		if err != nil {
			return err
		}
		if err := wsjson.Write(ctx, socket, stream.Message{Request: request, Token: token}); err != nil {
			return err
		}
	}
}
