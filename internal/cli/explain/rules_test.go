package explain

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// programmedRoute returns a Route with one rule, whose backend has the name of the Route.
func programmedRoute(name, host, path string, rule v1alpha1.RouteRule) *v1alpha1.Route {
	rule.Path = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: path}
	rule.Backend = name
	r := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}
	r.Spec.LoadBalancer = "edge"
	r.Spec.Backends = []v1alpha1.RouteBackend{{Name: name, Port: 80}}
	r.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{host}, Rules: []v1alpha1.RouteRule{rule}}}
	r.Status.Conditions = []metav1.Condition{{Type: "Programmed", Status: metav1.ConditionTrue, Reason: "Programmed"}}
	return r
}

// requireText checks that the text of e contains want, and nothing that the test named "private".
func requireText(t *testing.T, e Explanation, want string) {
	t.Helper()
	var out strings.Builder
	if err := e.WriteText(&out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), want) || strings.Contains(out.String(), "private") {
		t.Errorf("want %q and nothing private in:\n%s", want, &out)
	}
}

func TestRuleShowsRestrictionsWithoutSecrets(t *testing.T) {
	for want, rule := range map[string]v1alpha1.RouteRule{
		"only from 192.0.2.0/24":  {SourceRanges: []string{"192.0.2.0/24"}},
		"denied source ranges":    {DeniedSourceRanges: []string{"192.0.2.0/24"}},
		"uses authentication":     {BasicAuth: &v1alpha1.BasicAuth{Credentials: "private"}},
		"authentication":          {ExternalAuth: &v1alpha1.ExternalAuth{Backend: "web", Path: "/?key=private"}},
		"limits for each client":  {ClientLimits: &v1alpha1.ClientLimits{RequestsPerSecond: 1}},
		"no backend (status 503)": {ClientAuth: true}, // The Route has no CA.
	} {
		o := &inspect.Objects{Routes: []*v1alpha1.Route{programmedRoute("web", "a.example.com", "/", rule)}}
		requireText(t, Route(o, types.NamespacedName{Namespace: "shop", Name: "web"}), want)
	}
}

func TestInheritedRulesAreListedWithinTheTenant(t *testing.T) {
	foreign := programmedRoute("private", "*.example.com", "/private", v1alpha1.RouteRule{})
	foreign.Namespace = "other"
	o := &inspect.Objects{Routes: []*v1alpha1.Route{
		programmedRoute("api", "a.example.com", "/api", v1alpha1.RouteRule{}),
		programmedRoute("site", "*.example.com", "/", v1alpha1.RouteRule{}),
	}}
	requireText(t, Hostname(o, "a.example.com"), "*.example.com Prefix / to site")

	o.Routes = append(o.Routes, foreign)
	requireText(t, Route(o, types.NamespacedName{Namespace: "shop", Name: "api"}), "a.example.com Prefix / to site")
}
