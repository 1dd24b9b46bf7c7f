package translate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func budgetedRule(pathType v1alpha1.PathType, path string) v1alpha1.RouteRule {
	return v1alpha1.RouteRule{Path: &v1alpha1.PathMatch{Type: pathType, Value: path}, Backend: "app"}
}

// budgetedRoute returns a Route that was created at the given second.
func budgetedRoute(name string, created int64, hosts ...v1alpha1.VirtualHost) *v1alpha1.Route {
	return &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: name, CreationTimestamp: metav1.Unix(created, 0)},
		Spec: v1alpha1.RouteSpec{
			ClassName:    "edge",
			LoadBalancer: "web",
			VirtualHosts: hosts,
			Backends:     []v1alpha1.RouteBackend{{Name: "app", Selector: map[string]string{"a": "b"}, Port: 80}},
		},
	}
}

// wildcardWithRules returns a wildcard with 256 rules, in which each path is format with a number.
func wildcardWithRules(pathType v1alpha1.PathType, format string) v1alpha1.VirtualHost {
	host := v1alpha1.VirtualHost{Hostnames: []string{"*.example.com"}}
	for i := range 256 {
		host.Rules = append(host.Rules, budgetedRule(pathType, fmt.Sprintf(format, i)))
	}
	return host
}

func hostsBelowWildcard(count int) (hosts []v1alpha1.VirtualHost) {
	for i := range count {
		hosts = append(hosts, v1alpha1.VirtualHost{Hostnames: []string{fmt.Sprintf("h%d.example.com", i)}})
	}
	return hosts
}

func newBudgetedBuilder() *translate.Builder {
	b := translate.New(translate.Options{ProxyPool: "edge"})
	b.Set(&v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "edge"},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}},
	})
	b.Set(budgetedRoute("old", 1, v1alpha1.VirtualHost{
		Hostnames: []string{"old.test"},
		Rules:     []v1alpha1.RouteRule{budgetedRule(v1alpha1.PathPrefix, "/")},
	}))
	return b
}

func wantServedRoutes(t *testing.T, b *translate.Builder, want ...string) {
	t.Helper()
	var got []string
	for _, r := range b.Config().Tenants[lb.TenantID("a")].Routes {
		got = append(got, r.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the Routes %v, want %v", got, want)
	}
}

func TestExpensiveRouteIsNotServed(t *testing.T) {
	for name, hosts := range map[string][]v1alpha1.VirtualHost{
		"inherited rules":  append(hostsBelowWildcard(255), wildcardWithRules(v1alpha1.PathExact, "/%d")),
		"slow expressions": {wildcardWithRules(v1alpha1.PathRegularExpression, "/[ab]*a[ab]{400}c%d")},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBudgetedBuilder()
			b.Set(budgetedRoute("heavy", 2, hosts...))
			wantServedRoutes(t, b, "old")
		})
	}
}

func TestRouteIsServedOnceItFits(t *testing.T) {
	b := newBudgetedBuilder()
	hosts := budgetedRoute("hosts", 2, hostsBelowWildcard(256)...)
	b.Set(hosts)
	b.Set(budgetedRoute("wildcard", 3, wildcardWithRules(v1alpha1.PathExact, "/%d")))
	wantServedRoutes(t, b, "hosts", "old")

	b.Delete(hosts)
	wantServedRoutes(t, b, "old", "wildcard")
}

func TestPortsMultiplyTheCostOfRoutes(t *testing.T) {
	b := newBudgetedBuilder()
	b.Set(budgetedRoute("heavy", 2, append(hostsBelowWildcard(16), wildcardWithRules(v1alpha1.PathExact, "/%d"))...))
	wantServedRoutes(t, b, "heavy", "old")

	web := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "web"}}
	web.Spec.ClassName = "edge"
	for i := range int32(32) {
		web.Spec.Ports = append(web.Spec.Ports, clusterv1.Port{Name: fmt.Sprint("p", i), Port: 8000 + i, Mode: clusterv1.ModeHTTP})
	}
	b.Set(web)
	wantServedRoutes(t, b, "old")
}

func TestCheckRuleBoundsTheWorkOfOneRule(t *testing.T) {
	rewrite := budgetedRule(v1alpha1.PathRegularExpression, "/(z.*)")
	rewrite.RewritePath = "/" + strings.Repeat("$1", 511)
	mirrors := budgetedRule(v1alpha1.PathPrefix, "/")
	mirrors.Mirrors = slices.Repeat([]v1alpha1.Mirror{{Backend: "app"}}, 16)
	headers := budgetedRule(v1alpha1.PathPrefix, "/")
	headers.RequestHeaders = &v1alpha1.HeaderChanges{
		Add: slices.Repeat([]v1alpha1.Header{{Name: "a", Value: strings.Repeat("b", 4096)}}, 16),
	}

	for want, rule := range map[string]v1alpha1.RouteRule{
		"references": rewrite,
		"mirrors":    mirrors,
		"KiB":        headers,
		"too large":  budgetedRule(v1alpha1.PathRegularExpression, `/admin/[\w.-]{1,200}`),
	} {
		if got := fmt.Sprint(translate.CheckRule(&rule)); !strings.Contains(got, want) {
			t.Errorf("got the errors %s, want one with %q", got, want)
		}
	}
}
