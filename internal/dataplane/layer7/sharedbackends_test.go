package layer7

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// routeToWeb returns a Route with one rule for the host NAME.example.com.
func routeToWeb(t *testing.T, key, settings string) *v1alpha1.Route {
	_, name, _ := strings.Cut(key, "/")
	return route(t, key, "[{hostnames: ["+name+".example.com], rules: [{backend: web, "+settings+"}]}]")
}

func TestRoutesShareOnlyEqualBackendsOfOneTenant(t *testing.T) {
	withBackend := func(change func(*v1alpha1.RouteBackend)) *v1alpha1.Route {
		r := routeToWeb(t, "a/second", "")
		change(&r.Spec.Backends[0])
		return r
	}
	const enlarges = `requestHeaders: {set: [{name: b, value: "${header.a}${uri}", template: true}]}`

	for name, test := range map[string]struct {
		second   *v1alpha1.Route
		backends int
	}{
		"equal":             {routeToWeb(t, "a/second", ""), 1},
		"other tenant":      {routeToWeb(t, "b/b", ""), 2},
		"other port":        {withBackend(func(b *v1alpha1.RouteBackend) { b.Port++ }), 2},
		"other targets":     {withBackend(func(b *v1alpha1.RouteBackend) { b.Selector["app"] = "other" }), 2},
		"other protocol":    {withBackend(func(b *v1alpha1.RouteBackend) { b.Protocol = v1alpha1.BackendHTTP2 }), 2},
		"enlarged requests": {routeToWeb(t, "a/second", enlarges), 2},
		"password":          {routeToWeb(t, "a/second", "basicAuth: {credentials: users}"), 2},
		"authenticator":     {routeToWeb(t, "a/second", "externalAuth: {backend: web}"), 2},
		"error pages":       {routeToWeb(t, "a/second", "errorPages: {backend: web, statusCodes: [404]}"), 2},
	} {
		t.Run(name, func(t *testing.T) {
			b := sharedHub()
			b.Set(routeToWeb(t, "a/first", ""))
			b.Set(test.second)

			config, _ := testCompiler(lb.AllFeatures).compile(compileInput{config: b.Config()})

			if len(config.Backends) != test.backends {
				t.Errorf("got %d backends, want %d", len(config.Backends), test.backends)
			}
			for _, h := range config.Listeners[0].Hosts {
				if config.Backends[h.Rules[0].Backend] == nil {
					t.Errorf("the backend of %s is missing", h.Name)
				}
			}
		})
	}
}

func TestRouteLeavesSharedBackendWithoutAffectingOthers(t *testing.T) {
	b, c := sharedHub(), testCompiler(lb.AllFeatures)
	staying := routeToWeb(t, "a/second", "")
	b.Set(routeToWeb(t, "a/first", ""))
	b.Set(staying)
	before, _ := c.compile(compileInput{config: b.Config()})

	leaving := routeToWeb(t, "a/first", "")
	leaving.Spec.Backends[0].Port++
	b.Set(leaving)
	after, _ := c.compile(compileInput{config: b.Config()})

	hosts := after.Listeners[0].Hosts
	id := hosts[1].Rules[0].Backend
	if hosts[0].Rules[0].Backend == id {
		t.Error("the changed Route still uses the previous port")
	}
	if hosts[1] != before.Listeners[0].Hosts[1] || after.Backends[id] != before.Backends[id] {
		t.Error("the host or the backend of the other Route was replaced")
	}
	want := BackendUser{Route: "second", Pool: translate.RoutePool(staying, "web")}
	if users := after.UsersOf(id); len(users) != 1 || users[0] != want {
		t.Errorf("got the users %v, want %v", users, want)
	}
}

func TestUnlistedHostKeepsItsBackends(t *testing.T) {
	rule := &lb.Rule{Backend: lb.BackendID{Pool: "web"}, ErrorPages: &lb.ErrorPages{Backend: lb.BackendID{Pool: "pages"}}}
	r := &lb.Route{Unlisted: &lb.VirtualHost{Rules: []*lb.Rule{rule}}, Backends: map[lb.PoolID]lb.Backend{"web": {}, "pages": {}}}
	snapshot := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{"web": {ID: "web"}, "pages": {ID: "pages"}}}

	sharing := shareBackends(servedRoute{supported: r, active: r}, snapshot)

	if got := sharing.route.Unlisted.Rules[0].Backend.Pool; got != sharing.ids["web"] || len(sharing.ids) != 1 {
		t.Errorf("got the backend %s and the shared ones %v, want only web to be shared", got, sharing.ids)
	}
}
