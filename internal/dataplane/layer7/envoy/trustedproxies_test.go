package envoy

import (
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	inputsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/matching/common_inputs/network/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestProxyProtocolClosesTheConnectionsOfUntrustedPeers(t *testing.T) {
	t.Run("with a CDN", func(t *testing.T) {
		checkProxyProtocolPeers(t, &lb.TrustedProxies{Ranges: peerRange, ProxyProtocolFrom: peerRange})
	})
	t.Run("without a CDN", func(t *testing.T) { checkProxyProtocolPeers(t, &lb.TrustedProxies{ProxyProtocolFrom: peerRange}) })
}

func checkProxyProtocolPeers(t *testing.T, trusted *lb.TrustedProxies) {
	f := newFixture(t)
	config := f.config(f.host("a.test", f.rule("a", "/")))
	for _, l := range config.Listeners {
		l.TrustedProxies = trusted
	}
	expectEqual(t, "problems", applyAndWait(t, f.server, config), "[]")
	f.checkValid()

	for _, name := range []string{plainName, secureName} {
		l := f.get(listenerType, name).(*listenerv3.Listener)
		matcher := l.GetFilterChainMatcher()
		condition := matcher.GetMatcherList().GetMatchers()[0].GetPredicate()

		expectEqual(t, name+": first filter", l.GetListenerFilters()[0].GetName(), "proxy-protocol")
		expectEqual(t, name+": checks of the socket's peer", len(findAll[*inputsv3.DirectSourceIPInput](condition)), 1)
		expectEqual(t, name+": closes others", proto.Equal(matcher.GetOnNoMatch(), useChain(closeChain)), true)
	}
}

func TestClientHeaderOfTrustedProxiesReplacesXForwardedFor(t *testing.T) {
	hcm := &hcmv3.HttpConnectionManager{}
	detectClient(hcm, &lb.TrustedProxies{Ranges: peerRange, Header: "cf-connecting-ip"})

	first := findAll[*corev3.HeaderValueOption](hcm.GetEarlyHeaderMutationExtensions()[0])
	expectEqual(t, "first change", headerLines(first), "[x-forwarded-for: %REQ(cf-connecting-ip)%]")
}

func TestTrustedProxiesKeepTheAllowListOfTheListener(t *testing.T) {
	config := &routev3.RouteConfiguration{}
	applyTrustedProxies(config, &layer7.Listener{Sources: peerRange, TrustedProxies: &lb.TrustedProxies{Ranges: peerRange}})

	allowed := findAll[*rbacv3.Principal](config)
	if len(allowed) != 1 || allowed[0].GetRemoteIp().GetAddressPrefix() != "192.0.2.0" {
		t.Errorf("got %v, want only the clients in %v", allowed, peerRange)
	}
}

func TestOnlyHTTPSThroughATrustedProxySkipsTheRedirect(t *testing.T) {
	trusted := &lb.TrustedProxies{Ranges: peerRange}
	for name, c := range map[string]struct {
		proxies *lb.TrustedProxies
		auth    *lb.ClientAuth
		skips   bool
	}{
		"no trusted proxy":   {},
		"PROXY header only":  {proxies: &lb.TrustedProxies{ProxyProtocolFrom: peerRange}},
		"trusted proxy":      {proxies: trusted, skips: true},
		"client certificate": {proxies: trusted, auth: &lb.ClientAuth{CABundle: "ca"}},
	} {
		rule := passwordRule()
		rule.Match = lb.Match{PathType: lb.PathPrefix, Path: "/"}
		rule.Backend = lb.BackendID{Tenant: "blue", Pool: "web"}
		rule.RedirectToHTTPS = true
		rule.ClientAuth = c.auth

		steps := stepsOf(&layer7.Listener{TrustedProxies: c.proxies}, &lb.Host{Rules: []*lb.Rule{rule}})
		expectEqual(t, name+": redirects other requests", steps[len(steps)-1].RedirectToHTTPS, true)
		expectEqual(t, name+": skips the redirect", !steps[0].RedirectToHTTPS, c.skips)
		if c.skips {
			expectEqual(t, name+": condition", steps[0].Headers, []lb.HeaderMatch{{Name: "x-forwarded-proto", Value: "https"}})
			expectEqual(t, name+": needs the password", steps[0].Authenticates(), true)
		}
	}
}
