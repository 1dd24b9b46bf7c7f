package envoy

import (
	"fmt"
	"regexp"
	"testing"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRejectedClientAuthAffectsOnlyItsHost(t *testing.T) {
	for name, auth := range map[string]*lb.ClientAuth{
		"CA":      {Route: "private", TrustID: "a", CABundle: "refused!"},
		"subject": {Route: "private", TrustID: "a", CABundle: "ca", Subject: "refused!"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			private := f.host("b.test", f.rule("private", "/"))
			private.ClientAuth = auth

			f.expect("rejected Routes", f.apply(f.host("a.test", f.rule("a", "/")), private), "private")
			f.expect("other host", f.routes(secureName+"/a.test", "a.test"), "/>http/blue/a")
			if routes := f.routes(secureName+"/b.test/a", "b.test"); len(routes) > 0 && routes[0] != "/>503" {
				t.Errorf("got the routes %q, want a refusal first", routes)
			}
		})
	}
}

// tlsClient is the result of a handshake. A client without a certificate has no subject.
type tlsClient struct {
	subject  string
	verified bool
}

// status returns the response of the first route that matches the client, or 0.
func (c tlsClient) status(routes []*routev3.Route) uint32 {
	for _, route := range routes {
		if c.matches(route.GetMatch()) {
			return route.GetDirectResponse().GetStatus()
		}
	}
	return 0
}

func (c tlsClient) matches(match *routev3.RouteMatch) bool {
	presented := c.subject != ""
	if want := match.GetTlsContext().GetPresented(); want != nil && want.GetValue() != presented {
		return false
	}
	if want := match.GetTlsContext().GetValidated(); want != nil && want.GetValue() != c.verified {
		return false
	}

	for _, header := range match.GetHeaders() {
		hasValue := header.GetName() == subjectHeader && (presented || header.GetTreatMissingHeaderAsEmpty())
		expression := regexp.MustCompile("^(?:" + header.GetStringMatch().GetSafeRegex().GetRegex() + ")$")
		if !hasValue || expression.MatchString(c.subject) == header.GetInvertMatch() {
			return false
		}
	}
	return true
}

func TestClientAuthSettingsSelectTheRefusedClients(t *testing.T) {
	for _, c := range []struct {
		auth                        lb.ClientAuth
		anonymous, forged, ann, bob uint32
	}{
		{lb.ClientAuth{Mode: lb.ClientAuthRequired}, 400, 400, 0, 0},
		{lb.ClientAuth{Mode: lb.ClientAuthOptional}, 0, 400, 0, 0},
		{lb.ClientAuth{Mode: lb.ClientAuthUnverified}, 0, 0, 0, 0},
		{lb.ClientAuth{Mode: lb.ClientAuthRequired, Subject: "CN=ann"}, 400, 400, 0, 403},
		{lb.ClientAuth{Mode: lb.ClientAuthOptional, Subject: "CN=ann"}, 403, 400, 0, 403},
		{lb.ClientAuth{Mode: lb.ClientAuthRequired, ErrorURL: "https://help.test"}, 302, 302, 0, 0},
	} {
		var message routev3.VirtualHost
		must(t, proto.Unmarshal(clientAuthParts(&lb.Host{Name: "a.test", ClientAuth: &c.auth})[0].encoded, &message))

		for client, want := range map[tlsClient]uint32{
			{}:                                  c.anonymous,
			{subject: "CN=ann"}:                 c.forged,
			{subject: "CN=ann", verified: true}: c.ann,
			{subject: "CN=bob", verified: true}: c.bob,
		} {
			expectEqual(t, fmt.Sprintf("%+v with %+v", client, c.auth), client.status(message.Routes), want)
		}
	}
}
