package gateway_test

import (
	"reflect"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	podBackend   = `backendRefs: [{name: pods, port: 80}]`
	authSettings = `protocol: HTTP, backendRef: {name: web, port: 80}, http: {allowedResponseHeaders: [X-User]}`
	hostFilter   = `{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: Host, value: Inner.example.org}]}}`
)

func authFilter(settings string) string {
	return `{type: ExternalAuth, externalAuth: {` + settings + `}}`
}

// webRule returns the fields of a rule with the given filters and the backend "web".
func webRule(filters string) string { return `filters: [` + filters + `], ` + webBackend }

// serveRule gives the HTTPRoute one rule with the given fields, and returns its translation.
func (s *shop) serveRule(fields string) v1alpha1.RouteRule {
	s.create(&v1.Service{}, "pods", `{metadata: {annotations: {fairlead.dev/target-type: Pod}},
  spec: {selector: {app: web}, ipFamilies: [IPv4], ports: [{port: 80}]}}`)
	s.patch(s.route, `spec: {rules: [{`+fields+`}]}`)
	return s.servedRoute().Spec.VirtualHosts[0].Rules[0]
}

func TestExperimentalFieldsAreConverted(t *testing.T) {
	const web = "shop/web:80"
	for _, c := range []struct {
		name, fields string
		want         v1alpha1.RouteRule
	}{
		{
			"ExternalAuth",
			webRule(authFilter(`protocol: HTTP, backendRef: {name: web, port: 80}, ` +
				`http: {path: "/a$b/", allowedHeaders: [Cookie], allowedResponseHeaders: [X-User]}`)),
			v1alpha1.RouteRule{Backend: web, ExternalAuth: &v1alpha1.ExternalAuth{
				Style:           v1alpha1.ExternalAuthForward,
				Backend:         web,
				Path:            "/a$$b",
				AllowedHeaders:  []string{"Cookie"},
				ResponseHeaders: []string{"X-User"},
			}},
		},
		{
			"ExternalAuth with all response headers",
			webRule(authFilter(`protocol: HTTP, backendRef: {name: web, port: 80}, http: {}`)),
			v1alpha1.RouteRule{Backend: web, ExternalAuth: &v1alpha1.ExternalAuth{Style: v1alpha1.ExternalAuthForward, Backend: web}},
		},
		{
			"ExternalAuth with gRPC and a body",
			webRule(authFilter(`protocol: GRPC, backendRef: {name: web, port: 80}, grpc: {allowedHeaders: [Cookie]}, forwardBody: {maxSize: 9}`)),
			v1alpha1.RouteRule{Backend: web, ExternalAuth: &v1alpha1.ExternalAuth{
				Style:          v1alpha1.ExternalAuthGRPC,
				Backend:        web,
				AllowedHeaders: []string{"Cookie"},
				MaxBodyBytes:   9,
			}},
		},
		{
			"retry",
			`retry: {attempts: 3, codes: [503], backoff: 100ms}, timeouts: {request: 10s, backendRequest: 2s}, ` + webBackend,
			v1alpha1.RouteRule{Backend: web, Timeout: &metav1.Duration{Duration: 10 * time.Second}, Retry: &v1alpha1.Retry{
				Attempts:       3,
				StatusCodes:    []int32{503},
				Backoff:        &metav1.Duration{Duration: 100 * time.Millisecond},
				AttemptTimeout: &metav1.Duration{Duration: 2 * time.Second},
			}},
		},
		{
			"more retries than the hub allows",
			`retry: {attempts: 100}, ` + webBackend,
			v1alpha1.RouteRule{Backend: web, Retry: &v1alpha1.Retry{Attempts: 10}},
		},
		{
			"sessionPersistence",
			`sessionPersistence: {absoluteTimeout: 1h, cookie: {name: cart, path: /, lifetimeType: Permanent}}, ` + podBackend,
			v1alpha1.RouteRule{
				Backend:  "shop/pods:80",
				Affinity: &v1alpha1.Affinity{Cookie: &v1alpha1.AffinityCookie{Name: "cart", MaxAgeSeconds: 3600}},
			},
		},
		{
			"session in a header",
			`sessionPersistence: {type: Header, header: {name: X-Cart}}, ` + podBackend,
			v1alpha1.RouteRule{Backend: "shop/pods:80", Affinity: &v1alpha1.Affinity{Header: "X-Cart"}},
		},
		{"Host header", webRule(hostFilter), v1alpha1.RouteRule{Backend: web, RewriteHostname: "inner.example.org"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				got := s.serveRule(c.fields)

				got.Path = nil
				if !reflect.DeepEqual(got, c.want) {
					s.Errorf("got rule %+v, want %+v", got, c.want)
				}
			})
		})
	}
}

func TestUnsupportedExperimentalValueFailsClosed(t *testing.T) {
	const resolved = "True/ResolvedRefs"
	auth := authFilter(authSettings)
	for _, c := range []struct{ name, fields, inMessage, resolvedRefs string }{
		{"two authenticators", webRule(auth + ", " + auth), "only one", resolved},
		{"authenticator after a change", webRule(hostFilter + ", " + auth), "move the filter", resolved},
		{
			"missing authenticator",
			webRule(authFilter(`protocol: HTTP, backendRef: {name: login, port: 80}`)),
			"authenticator login", "False/BackendNotFound",
		},
		{
			"authenticator without a grant",
			webRule(authFilter(`protocol: HTTP, backendRef: {name: login, namespace: other, port: 80}`)),
			"authenticator login", "False/RefNotPermitted",
		},
		{"large body for the authenticator", webRule(authFilter(authSettings + `, forwardBody: {maxSize: 65536}`)), "maxSize", resolved},
		{"session cookie with a path", `sessionPersistence: {cookie: {path: /checkout}}, ` + podBackend, "cookie.path", resolved},
		{"retry after a redirect", `retry: {codes: [302]}, ` + webBackend, "retry.codes", resolved},
		{"session through a node port", `sessionPersistence: {type: Cookie}, ` + webBackend, "fairlead.dev/target-type", resolved},
		{"session header with a timeout", `sessionPersistence: {type: Header, absoluteTimeout: 1h}, ` + podBackend, "use Cookie", resolved},
		{"session in a reserved header", `sessionPersistence: {type: Header, header: {name: Host}}, ` + podBackend, "another name", resolved},
		{"session cookie with a timeout", `sessionPersistence: {absoluteTimeout: 1h}, ` + podBackend, "Permanent", resolved},
		{
			"session with a split",
			`sessionPersistence: {type: Cookie}, backendRefs: [{name: pods, port: 80}, {name: web, port: 80}]`,
			"several backendRefs", resolved,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				got := s.serveRule(c.fields)

				got.Path = nil
				if want := (v1alpha1.RouteRule{Split: []v1alpha1.WeightedBackend{{Weight: 1}}}); !reflect.DeepEqual(got, want) {
					s.Errorf("got rule %+v, want one that fails its requests", got)
				}
				s.expectRoute("Accepted", "False/UnsupportedValue", c.inMessage)
				s.expectRoute("ResolvedRefs", c.resolvedRefs)
			})
		})
	}
}
