//go:build e2e

package layer7test

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// amplifiers returns rules whose cost grows with n. Their backends are web, which never ends its
// responses, broken and auth.
func amplifiers(n int) []string {
	copies := func(name, variable string) string {
		return fmt.Sprintf(`{name: %s, value: "%s", template: true}`, name, strings.Repeat("${"+variable+"}", n))
	}
	parts := strings.NewReplacer(
		"A_TO_B", copies("b", "header.a"), "B_TO_C", copies("c", "header.b"), "C_TO_D", copies("d", "header.c"),
		"A_TO_SCHEME", copies("x-forwarded-proto", "header.a"), "SCHEME", copies("s", "scheme"),
		"URI", copies("u", "uri"),
		"LOCATION", strings.Repeat("${header.a}", n),
		"REWRITE", `path: {type: RegularExpression, value: "/(.*)"}, rewritePath: /`+strings.Repeat("$1", n),
		"MIRRORS", "mirrors: ["+strings.Repeat("{backend: web},", 4)+"]")

	rules := []string{
		`backend: web, requestHeaders: {set: [A_TO_B]}, responseHeaders: {add: [B_TO_C]}`,
		`backend: web, requestHeaders: {set: [A_TO_B], add: [B_TO_C, C_TO_D]}`,
		`backend: web, requestHeaders: {set: [A_TO_SCHEME]}, responseHeaders: {add: [SCHEME]}`,
		`backend: web, REWRITE, requestHeaders: {set: [URI]}, responseHeaders: {add: [URI]}`,
		`backend: web, MIRRORS, requestHeaders: {set: [A_TO_B]}`,
		`backend: web, MIRRORS, REWRITE`,
		`split: [{backend: web, weight: 1, requestHeaders: {set: [A_TO_B]}, responseHeaders: {set: [C_TO_D]}}],
			requestHeaders: {set: [B_TO_C]}, responseHeaders: {add: [C_TO_D]}`,
		`split: [{backend: web, weight: 1, requestHeaders: {set: [B_TO_C]}}], requestHeaders: {set: [A_TO_B]}`,
		`backend: broken, requestHeaders: {set: [A_TO_B]}, errorPages: {backend: web, statusCodes: [500], setHeaders: [B_TO_C]}`,
		`response: {statusCode: 302, location: "LOCATION"}, responseHeaders: {set: [A_TO_B]}`,
		`redirect: {statusCode: 302}, REWRITE, responseHeaders: {set: [URI]}`,
		`backend: web, externalAuth: {backend: auth}, requestHeaders: {set: [A_TO_B]}, affinity: {hashKey: "LOCATION"},
			clientLimits: {concurrentRequests: 1000}, retry: {attempts: 2}, responseRewrites: [{target: Location, from: a, to: b}]`,
	}
	for i, rule := range rules {
		rules[i] = "{" + parts.Replace(rule) + "}"
	}
	return rules
}

// translateRules returns nil unless the hub accepts a Route with the rules, which are YAML.
func (e *env) translateRules(name string, backends []string, rules ...string) *lb.Route {
	class := &v1alpha1.LoadBalancerClass{}
	class.Name = "edge"
	class.Spec = v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}

	host := v1alpha1.VirtualHost{Hostnames: []string{name + ".test"}}
	check(e.T, yaml.UnmarshalStrict([]byte("["+strings.Join(rules, ",")+"]"), &host.Rules))
	route := &v1alpha1.Route{}
	route.Namespace, route.Name = string(tenant), name
	route.Spec = v1alpha1.RouteSpec{ClassName: class.Name, LoadBalancer: "ingress", VirtualHosts: []v1alpha1.VirtualHost{host}}
	for _, backend := range backends {
		selector := map[string]string{"app": backend}
		route.Spec.Backends = append(route.Spec.Backends, v1alpha1.RouteBackend{Name: backend, Selector: selector, Port: 80})
	}

	model, problems := translate.Route(route, class, nil, nil)
	if len(problems) > 0 {
		return nil
	}
	for _, backend := range backends {
		pool := translate.RoutePool(route, backend)
		served := *e.backends[backendID(backend)]
		served.Backend = model.Backends[pool]
		e.backends[lb.BackendID{Tenant: tenant, Pool: pool}] = &served
	}
	return model
}

// costliestHost serves the largest version of an amplifier that the hub accepts.
func (e *env) costliestHost(amplifier int) *lb.Host {
	for n := 32; n > 0; n-- {
		route := e.translateRules(fmt.Sprint("rule", amplifier), []string{"web", "broken", "auth"}, amplifiers(n)[amplifier])
		if route != nil {
			return e.host(route.Hosts[0].Name, route.Hosts[0].Rules...)
		}
	}
	e.Fatalf("the hub does not accept %s", amplifiers(1)[amplifier])
	return nil
}

func (e *env) lostRequests(url string, requests int) (lost int) {
	client := e.client(false)
	for range requests {
		if send(client, e.request(http.MethodGet, url, nil)).status() != http.StatusOK {
			lost++
		}
	}
	return lost
}

func sizeOf(header http.Header) (size int) {
	for name, values := range header {
		size += len(name) + len(strings.Join(values, ""))
	}
	return size
}

func TestRequestAmplification(t *testing.T) {
	const memoryLimit, requestBytes, maxGrowth = 256 << 20, 32_000, 256 << 10
	e := newEnvoyEnv(t, 203, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit)))
	e.serveBackend(backendID("auth"), answerEmpty)
	e.serveBackend(backendID("broken"), func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	e.serveBackend(backendID("web"), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Growth", fmt.Sprint(len(r.RequestURI)+sizeOf(r.Header)-requestBytes))
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	// hold leaves the response open, so that Envoy keeps all headers.
	hold := func(h *lb.Host, pathBytes int) result {
		return readHeaders(e.begin(h.Name, "/"+strings.Repeat("p", pathBytes), "A: "+strings.Repeat("a", requestBytes-pathBytes)))
	}

	var hosts []*lb.Host
	for i := range amplifiers(1) {
		hosts = append(hosts, e.costliestHost(i))
	}
	control := e.host("control.test", e.all("web", func(r *lb.Rule) {
		r.RequestHeaders.Set = []lb.Header{{Name: "b", Value: strings.Repeat("${header.a}", 16), Template: true}}
		r.ResponseHeaders.Set = []lb.Header{{Name: "c", Value: strings.Repeat("${header.b}", 16), Template: true}}
	}))
	e.apply(append(hosts, control, e.tenantHost("green", answerEmpty))...)

	for _, h := range hosts {
		before := e.envoyHeap()
		paths := slices.Repeat([]int{0, lb.MaxPathBytes - 1}, 8)
		for _, pathBytes := range paths {
			r := hold(h, pathBytes)
			check(t, r.err)
			forwarded, err := strconv.Atoi(r.Header.Get("Growth"))
			if err != nil && r.StatusCode != http.StatusFound {
				t.Fatalf("%s: got status %d, want the rule to serve the request", h.Name, r.StatusCode)
			}
			if growth := forwarded*(1+len(h.Rules[0].Mirrors)) + sizeOf(r.Header); growth > maxGrowth {
				t.Fatalf("%s: one request has produced %d bytes, want at most %d", h.Name, growth, maxGrowth)
			}
		}
		t.Logf("%s: each request occupies %d KiB", h.Name, (e.envoyHeap()-before)/int64(len(paths))>>10)
	}
	e.equal("lost requests of the other tenant", e.lostRequests("http://green.test/", 2000), 0)

	// The hub would refuse this rule. Fewer requests to it must be enough to harm the other tenant.
	// An overloaded Envoy also stops accepting connections, so these are opened first.
	var connections []net.Conn
	for range 32 {
		c := e.begin("green.test", "/")
		readHeaders(c)
		connections = append(connections, c)
	}
	victim := connections[0]
	losesRequest := func() bool { return ask(victim, "green.test") != http.StatusOK }
	for _, c := range connections[1:] {
		if losesRequest() {
			return
		}
		writeRequest(c, control.Name, "/", "A: "+strings.Repeat("a", requestBytes))
		readHeaders(c)
	}
	e.eventually("the control to cause a loss", losesRequest)
}
