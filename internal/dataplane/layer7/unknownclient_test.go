package layer7

import (
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func TestOnlyRestrictedRoutesCloseWhileClientsAreUnknown(t *testing.T) {
	const root = `path: {type: Prefix, value: /}, backend: web`
	b := sharedHub()
	b.Set(route(t, "a/open", `[{hostnames: [a.example.com], rules: [{`+root+`}]}]`))
	b.Set(route(t, "b/office", `[{hostnames: [b.example.com], rules: [{`+root+`, sourceRanges: [10.0.0.0/8]}]}]`))
	c := testCompiler(^lb.Features(0))

	for _, cause := range []string{"", "it is hidden", ""} {
		l, address := proxytest.LoadBalancer(v1alpha1.SystemNamespace, "ingress", "192.0.2.1")
		l.Spec.Ports[0].Mode = clusterv1.ModeHTTP
		address.Spec.External = &v1alpha1.AddressExternal{
			Ports:         []v1alpha1.ExternalPort{{Protocol: "TCP", Port: l.Spec.Ports[0].Port, NodePort: 31000}},
			ClientUnknown: cause,
		}
		b.Set(l)
		b.Set(address)
		config, problems := c.compile(compileInput{config: b.Config()})

		var want, closed, reported []string
		if cause != "" {
			want = []string{"office"}
		}
		for _, h := range config.Listeners[0].Hosts {
			for _, rule := range h.Rules {
				if len(rule.DeniedSources) > 0 {
					closed = append(closed, rule.Route)
				}
			}
		}
		for _, p := range problems {
			if p.Reason == clusterv1.ReasonAllClientsBlocked && strings.HasSuffix(p.Message, cause) {
				reported = append(reported, p.Object.Name)
			}
		}
		if !slices.Equal(closed, want) || !slices.Equal(reported, want) {
			t.Errorf("cause %q: closed %v and reported %v, want %v", cause, closed, reported, want)
		}

		if again, _ := c.compile(compileInput{config: b.Config()}); again.Listeners[0] != config.Listeners[0] {
			t.Errorf("cause %q: an unchanged listener was rebuilt", cause)
		}
	}
}
