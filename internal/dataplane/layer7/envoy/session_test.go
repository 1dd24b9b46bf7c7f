package envoy

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/golden"
)

const (
	plainName  = "127.0.0.1:8080"
	secureName = "127.0.0.1:8443"
)

// fixture is a Server with a connected fakeEnvoy, and the parts of its next Config.
type fixture struct {
	*fakeEnvoy
	server       *Server
	backends     map[lb.BackendID]*layer7.Backend
	certificates map[lb.CertificateID]*layer7.Certificate
	sources      []netip.Prefix
}

// refusedPEM is how the chain of refusedCertificate starts.
const refusedPEM = "-----BEGIN CERTIFICATE-----\nAAAA"

// refusedCertificate returns a certificate that the Envoy of newFixture rejects.
func refusedCertificate() *layer7.Certificate {
	c := golden.Certificate()
	c.Parsed.Certificate = [][]byte{{0, 0, 0}}
	return c
}

// newFixture returns a fixture whose Envoy rejects the resources that contain the text "refused!".
func newFixture(t *testing.T) *fixture {
	server, dir := startServer(t, Options{}, &layer7.Config{})
	f := &fixture{
		fakeEnvoy:    newFakeEnvoy(t),
		server:       server,
		backends:     map[lb.BackendID]*layer7.Backend{},
		certificates: map[lb.CertificateID]*layer7.Certificate{},
	}
	f.refuse = func(m proto.Message) bool {
		return bytes.Contains(encode(m), []byte("refused!")) || bytes.Contains(encode(m), []byte(refusedPEM))
	}
	f.connect(server, dir)
	return f
}

// rule returns a rule for a prefix. Its Route and backend have the given name.
func (f *fixture) rule(name, prefix string) *lb.Rule {
	id := lb.BackendID{Tenant: "blue", Pool: lb.PoolID(name)}
	if f.backends[id] == nil {
		f.backends[id] = &layer7.Backend{Route: name, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:80")}}
	}
	return &lb.Rule{Tenant: "blue", Route: name, Match: lb.Match{PathType: lb.PathPrefix, Path: prefix}, Backend: id}
}

func (f *fixture) host(name string, rules ...*lb.Rule) *lb.Host {
	id := lb.CertificateID{Tenant: "blue", Name: name}
	f.certificates[id] = golden.Certificate()
	return &lb.Host{Name: name, Tenant: "blue", Certificate: id, Rules: rules}
}

// config gives a listener with TLS and one without the same hosts, which must be sorted.
func (f *fixture) config(hosts ...*lb.Host) *layer7.Config {
	return &layer7.Config{
		Listeners: []*layer7.Listener{
			{ID: lb.FrontendID{Tenant: "blue", Port: 80}, Bind: netip.MustParseAddrPort(plainName), Hosts: hosts, Sources: f.sources},
			{ID: lb.FrontendID{Tenant: "blue", Port: 443}, Bind: netip.MustParseAddrPort(secureName), Hosts: hosts, Sources: f.sources, TLS: true},
		},
		Backends:     maps.Clone(f.backends),
		Certificates: maps.Clone(f.certificates),
	}
}

// apply returns the names of the Routes that have problems. Any other problem ends the test.
func (f *fixture) apply(hosts ...*lb.Host) (rejected []string) {
	f.t.Helper()
	for _, p := range applyAndWait(f.t, f.server, f.config(hosts...)) {
		if p.Object.Kind != lb.KindRoute {
			f.t.Fatalf("Apply returned %+v", p)
		}
		rejected = append(rejected, p.Object.Name)
	}
	f.checkValid()
	return rejected
}

func applyAndWait(t *testing.T, server *Server, c *layer7.Config) []lb.Problem {
	problems, err := server.Apply(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return problems
}

// routes returns "PATH>CLUSTER" or "PATH>STATUS" for each route of a domain in a table, except those for
// malformed requests and repeated slashes.
func (f *fixture) routes(table, domain string) (routes []string) {
	config, _ := f.get(routeType, table).(*routev3.RouteConfiguration)
	for _, host := range config.GetVirtualHosts() {
		if !slices.Contains(host.Domains, domain) {
			continue
		}
		for _, route := range host.Routes {
			if status := route.GetDirectResponse().GetStatus(); status == 400 || status == 414 {
				continue
			}
			if route.GetRedirect().GetRegexRewrite().GetPattern().GetRegex() == repeatedSlashes || route.Match.GetPrefix() == "//" {
				continue
			}
			target := route.GetRoute().GetCluster()
			if response := route.GetDirectResponse(); response != nil {
				target = fmt.Sprint(response.Status)
			}
			routes = append(routes, route.Match.GetPrefix()+route.Match.GetPathSeparatedPrefix()+">"+target)
		}
	}
	return routes
}

func (f *fixture) expect(what string, got []string, want ...string) {
	f.t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		f.t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func TestRejectedRuleAffectsOnlyItsRoute(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("before", "/before"), f.rule("bad", "/refused!"), f.rule("open", "/"))
	f.expect("rejected Routes", f.apply(host), "bad")
	f.expect("routes", f.routes(plainName, "a.test"), "/before>http/blue/before", "/>http/blue/open")
}

func TestRejectedRestrictedRuleIsNotServedByAnotherRoute(t *testing.T) {
	f := newFixture(t)
	admin := f.rule("admin", "/admin")
	admin.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	host := f.host("a.test", f.rule("before", "/before"), f.rule("admin", "/refused!"), admin, f.rule("open", "/"))
	f.expect("rejected Routes", f.apply(host), "admin")
	for _, table := range []string{plainName, secureName + "/a.test"} {
		f.expect(table, f.routes(table, "a.test"), "/before>http/blue/before", "/>503", "/>http/blue/open")
	}
}

func TestRejectedGuardClosesTheLaterRules(t *testing.T) {
	f := newFixture(t)
	admin := f.rule("admin", "/admin")
	admin.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	h := f.host("a.test", admin, f.rule("other", "/other"), f.rule("open", "/"))

	parts := routeParts(&layer7.Listener{}, h)
	guard := parts[len(parts)-2]
	guard.rejection = "the expression is too large"
	if guard.route.Name != "admin" || !slices.Equal(guard.served(h), encodeRule(h, lb.DenyHost("blue", "admin"))) {
		t.Errorf("the part of Route %q before the open rule does not refuse all requests", guard.route.Name)
	}
}

func TestRejectedRewriteAffectsOnlyItsRoute(t *testing.T) {
	f := newFixture(t)
	bad := f.rule("bad", "/refused!(.*)")
	bad.PathType = lb.PathRegex
	bad.RewritePath = "/$1"
	f.expect("rejected Routes", f.apply(f.host("a.test", bad, f.rule("open", "/"))), "bad")
	f.expect("routes", f.routes(plainName, "a.test"), "/>http/blue/open")
}

func TestRejectedCertificateAffectsOnlyItsHost(t *testing.T) {
	f := newFixture(t)
	good, bad := f.host("a.test", f.rule("good", "/")), f.host("b.test", f.rule("bad", "/"))
	f.certificates[bad.Certificate] = refusedCertificate()
	f.expect("rejected Routes", f.apply(good, bad), "bad")
	f.expect("filter chains", withoutHashes(f.chainsOfHosts()), secureName+"/a.test")

	f.certificates[bad.Certificate] = golden.Certificate()
	f.expect("rejected Routes after the renewal", f.apply(good, bad))
}

func TestRejectedBackendLosesItsEndpoints(t *testing.T) {
	f := newFixture(t)
	bad := f.rule("bad", "/bad")
	f.backends[bad.Backend].Backend = lb.Backend{TLS: true, Verify: &lb.BackendTLS{ServerName: "a.test", CABundle: "refused!"}}
	f.expect("rejected Routes", f.apply(f.host("a.test", bad, f.rule("good", "/"))), "bad")
	if f.get(clusterType, "http/blue/bad").(*clusterv3.Cluster).GetEdsClusterConfig() != nil {
		t.Error("the rejected cluster has endpoints")
	}
	if f.get(clusterType, "http/blue/good").(*clusterv3.Cluster).GetEdsClusterConfig() == nil {
		t.Error("the other cluster has no endpoints")
	}
}

func withoutHashes(names []string) (short []string) {
	hash := regexp.MustCompile(`/[0-9a-f]{24}$`)
	for _, name := range names {
		short = append(short, hash.ReplaceAllString(name, ""))
	}
	return short
}

func TestRejectedChainAffectsOnlyItsHost(t *testing.T) {
	f := newFixture(t)
	good, bad := f.host("a.test", f.rule("good", "/")), f.host("b.test", f.rule("bad", "/"))
	good.Listener = &lb.RouteListener{ListenerID: lb.ListenerID{Hostname: good.Name}}
	bad.Listener = &lb.RouteListener{ListenerID: lb.ListenerID{Hostname: bad.Name}, ClientCABundle: "refused!"}
	f.expect("rejected Routes", f.apply(good, bad), "bad")
	f.expect("filter chains", withoutHashes(f.chainsOfHosts()), secureName+"/a.test")
}

func TestRejectedChainIsSentAgainOnlyWithAnotherCertificate(t *testing.T) {
	f := newFixture(t)
	var rejections atomic.Int32
	f.refuse = func(m proto.Message) bool {
		refused := bytes.Contains(encode(m), []byte("refused!"))
		if refused {
			rejections.Add(1)
		}
		return refused
	}
	bad := f.host("a.test", f.rule("bad", "/"))
	bad.Listener = &lb.RouteListener{ListenerID: lb.ListenerID{Hostname: bad.Name}, ClientCABundle: "refused!"}
	f.apply(bad)
	rejections.Store(0)

	f.sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	f.expect("rejected Routes", f.apply(bad), "bad")
	if got := rejections.Load(); got != 0 {
		t.Errorf("Envoy got the chain %d times for an unrelated change, want 0", got)
	}

	f.certificates[bad.Certificate] = golden.Certificate()
	f.certificates[bad.Certificate].Parsed.Certificate[0] = []byte("renewed")
	f.apply(bad)
	if got := rejections.Load(); got != 1 {
		t.Errorf("Envoy got the chain %d times after a renewal, want 1", got)
	}
}

func TestNewHostsSendOnlyTheChainsOfNewCertificates(t *testing.T) {
	f := newFixture(t)
	a, b, c := sharingHost(f.host("a.test"), "blue"), sharingHost(f.host("b.test"), "blue"), sharingHost(f.host("c.test"), "blue")
	b.Certificate = a.Certificate
	f.apply(a)
	f.takeUpdates()

	f.apply(a, b, c)
	chains := slices.DeleteFunc(f.takeUpdates(), func(update string) bool { return !strings.HasPrefix(update, "FilterChain") })
	f.expect("new chains", withoutHashes(chains), "FilterChain "+secureName+"/_c.test", "FilterChain "+secureName+"/_gate")
	f.expect("temporary clusters", f.names(clusterType))
}

func TestRejectedListenerIsReported(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("web", "/"))
	f.mu.Lock()
	f.refuse = func(m proto.Message) bool {
		l, _ := m.(*listenerv3.Listener)
		return l.GetName() == secureName
	}
	f.mu.Unlock()

	problems := applyAndWait(t, f.server, f.config(host))
	if len(problems) != 1 || problems[0].Object.Port != 443 {
		t.Errorf("got %+v, want a problem for port 443", problems)
	}
}

func TestUpdateSendsOnlyWhatChangedAndClustersFirst(t *testing.T) {
	f := newFixture(t)
	a, b := f.host("a.test", f.rule("a", "/")), f.host("b.test", f.rule("b", "/"))
	f.apply(a, b)
	f.takeUpdates()
	f.apply(a, b)
	f.expect("updates without a change", f.takeUpdates())

	changed := *b
	changed.Rules = []*lb.Rule{f.rule("new", "/")}
	delete(f.backends, b.Rules[0].Backend)
	f.apply(a, &changed)
	f.expect("updates", f.takeUpdates(),
		"Cluster http/blue/new",
		"ClusterLoadAssignment http/blue/new",
		"RouteConfiguration "+validationTable,
		"RouteConfiguration "+plainName,
		"RouteConfiguration "+secureName+"/b.test")
	f.expect("clusters", f.names(clusterType), "http/blue/a", "http/blue/new")
}

func TestChangedClusterGetsItsEndpointsAgain(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("a", "/"))
	f.apply(host)
	f.takeUpdates()

	id := host.Rules[0].Backend
	f.backends[id] = &layer7.Backend{Endpoints: f.backends[id].Endpoints, MaxRequests: 5}
	f.apply(host)
	f.expect("updates", f.takeUpdates(), "Cluster http/blue/a", "ClusterLoadAssignment http/blue/a")
}

func TestSourceRangesReachAllTablesWithoutReplacingListeners(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("a", "/"))
	f.apply(host)
	f.takeUpdates()

	f.sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	f.apply(host)
	f.expect("updates", f.takeUpdates(), "RouteConfiguration "+plainName, "RouteConfiguration "+secureName+"/a.test")
	for _, name := range []string{plainName, secureName + "/a.test"} {
		if f.get(routeType, name).(*routev3.RouteConfiguration).TypedPerFilterConfig[listenerSourcesFilter.name] == nil {
			t.Errorf("table %s allows all clients", name)
		}
	}
}

func TestRemovedHostStopsServingItsOpenConnections(t *testing.T) {
	f := newFixture(t)
	a, b := f.host("a.test", f.rule("a", "/")), f.host("b.test", f.rule("b", "/"))
	f.apply(a, b)
	f.apply(a)
	f.expect("routes of the host", f.routes(secureName+"/b.test", "b.test"))
	f.expect("other routes", f.routes(secureName+"/b.test", "*"), "/>421")
}

func TestRestartedProxyResendsNothing(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("a", "/"))
	f.apply(host)
	f.stop()
	f.takeUpdates()

	server, dir := startServer(t, Options{}, f.config(host))
	f.server = server
	f.connect(server, dir)
	f.apply(host)
	f.expect("updates", f.takeUpdates())
}

// Envoy reports the endpoints that it has only after its clusters, which the proxy may have replaced by then.
func TestClusterChangedDuringRestartGetsItsEndpointsAgain(t *testing.T) {
	f := newFixture(t)
	host := f.host("a.test", f.rule("a", "/"))
	f.apply(host)
	f.stop()
	f.takeUpdates()

	id := host.Rules[0].Backend
	f.backends[id] = &layer7.Backend{Endpoints: f.backends[id].Endpoints, MaxRequests: 5}
	server, dir := startServer(t, Options{}, f.config(host))
	f.server = server
	f.connect(server, dir)
	f.apply(host)
	f.expect("updates", f.takeUpdates(), "Cluster http/blue/a", "ClusterLoadAssignment http/blue/a")
}

// Envoy can reject a secret between two updates. If it then unsubscribes, no answer clears the error.
func TestRenewedCertificateDoesNotInheritLateRejection(t *testing.T) {
	id := lb.CertificateID{Tenant: "blue", Name: "a.test"}
	config := &layer7.Config{Certificates: map[lb.CertificateID]*layer7.Certificate{id: golden.Certificate()}}
	secrets := &collection{offered: map[string]*resource{}, rejected: map[string]string{}}
	s := newSession(&stream{secrets: secrets}, nil, reporting{})
	s.buildSecrets(config)
	secrets.rejected[secretName(id)] = "failed to load the certificate chain"

	config.Certificates[id] = golden.Certificate()
	s.buildSecrets(config)
	_, err := s.replaceRejectedSecrets(t.Context())
	must(t, err)

	if problem := s.certificates[id].problem; problem != "" {
		t.Errorf("got the problem %q for the renewed certificate, want none", problem)
	}
}
