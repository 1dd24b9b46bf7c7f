package contour

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// describe returns one line for each route of the plan's HTTPProxies.
func describe(p *plan) string {
	var lines []string
	for _, o := range p.objects {
		if o.GetKind() != "HTTPProxy" {
			continue
		}
		spec := o.Object["spec"].(fields)
		for _, route := range spec["routes"].([]any) {
			line := fmt.Sprint(spec["virtualhost"].(fields)["fqdn"], route.(fields)["conditions"])
			for _, action := range []string{"services", "directResponsePolicy", "requestRedirectPolicy", "ipAllowPolicy"} {
				if route.(fields)[action] != nil {
					line += " " + action
				}
			}
			lines = append(lines, strings.NewReplacer("[map[", " ", "]]", "").Replace(line))
		}
	}
	return strings.Join(lines, "\n")
}

func TestPlanTranslatesVirtualHosts(t *testing.T) {
	guard := "a.example.com regex:/{0}(?:" + lb.EscapedPaths.HiddenDotSegments() + ") directResponsePolicy\n"
	for name, c := range map[string]struct{ hosts, want, failure string }{
		"a prefix matches whole elements": {
			hosts: `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /cart/}, backend: web}]}]`,
			want:  guard + "a.example.com exact:/cart services\na.example.com prefix:/cart/ services",
		},
		"a wildcard's longer path does not bypass a host's source ranges": {
			hosts: `[{hostnames: [a.b.example.com], rules: [{path: {type: Prefix, value: /}, backend: web, sourceRanges: [10.0.0.0/8]}]},
				{hostnames: ["*.b.example.com"], rules: [{path: {type: Exact, value: /admin}, backend: web}]}]`,
			want: "*.b.example.com exact:/admin services\na.b.example.com prefix:/ services ipAllowPolicy",
		},
		"a redirect applies without a certificate": {
			hosts: `[{hostnames: [a.example.com], rules: [{backend: web, redirectToHTTPS: true}]}]`,
			want:  "a.example.com prefix:/ requestRedirectPolicy",
		},
		"an unsupported feature refuses requests": {
			hosts: `[{hostnames: [a.example.com], rules: [{backend: web, maxBodyBytes: 1}]}]`,
			want:  "a.example.com prefix:/ directResponsePolicy", failure: "NotSupported",
		},
		"a wildcard does not cover another tenant's hostname": {
			hosts: `[{hostnames: ["*.example.com"], rules: [{backend: web}]}]`, failure: "HostnameNotAllowed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "shop"}}
			if err := yaml.UnmarshalStrict([]byte(`{className: contour, backends: [{name: web, selector: {a: b}, port: 80}], virtualHosts: `+c.hosts+`}`), &route.Spec); err != nil {
				t.Fatal(err)
			}
			tenants := []v1alpha1.Tenant{
				{ObjectMeta: metav1.ObjectMeta{Name: "prod"}, Spec: v1alpha1.TenantSpec{Hostnames: []string{"*.example.com"}}},
				{ObjectMeta: metav1.ObjectMeta{Name: "other"}, Spec: v1alpha1.TenantSpec{Hostnames: []string{"bank.example.com"}}},
			}
			class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "contour"}, Spec: v1alpha1.LoadBalancerClassSpec{Contour: &v1alpha1.ClassContour{}}}
			delegations := tenancy.Delegate(tenancy.Items(tenants), tenancy.Items([]v1alpha1.LoadBalancerClass{*class}))
			p := newPlan(&inputs{namespace: "prod", tenant: &tenants[0], delegations: delegations, routes: []*v1alpha1.Route{route}, classes: map[string]*v1alpha1.LoadBalancerClass{"contour": class}})
			failure := ""
			if f := p.results["shop"].Failure; f != nil {
				failure = f.Reason
			}
			if got := describe(p); got != c.want || failure != c.failure {
				t.Errorf("got failure %q and\n%s\nwant %q and\n%s", failure, got, c.failure, c.want)
			}
		})
	}
}

func TestPlanReportsMissingDefaultCertificate(t *testing.T) {
	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "shop"}, Spec: v1alpha1.RouteSpec{
		ClassName:    "contour",
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"a.example.com"}, ExpectsDefaultCertificate: true}},
	}}
	tenants := []v1alpha1.Tenant{{ObjectMeta: metav1.ObjectMeta{Name: "prod"}, Spec: v1alpha1.TenantSpec{Hostnames: []string{"*.example.com"}}}}

	for secret, want := range map[string]int{"": 1, "projectcontour/default": 0} {
		class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "contour"}}
		class.Spec.Contour = &v1alpha1.ClassContour{DefaultCertificateSecret: secret}
		p := newPlan(&inputs{
			namespace:   "prod",
			tenant:      &tenants[0],
			delegations: tenancy.Delegations{"*.example.com": "prod"},
			routes:      []*v1alpha1.Route{route},
			classes:     map[string]*v1alpha1.LoadBalancerClass{"contour": class},
		})

		if got := p.results["shop"].Degraded; len(got) != want {
			t.Errorf("default certificate %q: got the problems %+v, want %d", secret, got, want)
		}
	}
}

func TestPlanReportsTargetGroupWithUnknownSetting(t *testing.T) {
	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "shop"}}
	const spec = `{className: contour, backends: [{name: web, selector: {a: b}, port: 80}],
		virtualHosts: [{hostnames: [a.example.com], rules: [{backend: web}]}]}`
	if err := yaml.UnmarshalStrict([]byte(spec), &route.Spec); err != nil {
		t.Fatal(err)
	}
	group := v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "pods", Labels: map[string]string{"a": "b"}}}
	skew.SetUnknown(&group, skew.Unknown{Reader: skew.Manager, Required: "spec.future"})
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "contour"}}
	class.Spec.Contour = &v1alpha1.ClassContour{}
	tenants := []v1alpha1.Tenant{{ObjectMeta: metav1.ObjectMeta{Name: "prod"}, Spec: v1alpha1.TenantSpec{Hostnames: []string{"*.example.com"}}}}

	p := newPlan(&inputs{
		namespace:   "prod",
		tenant:      &tenants[0],
		delegations: tenancy.Delegate(tenancy.Items(tenants), tenancy.Items([]v1alpha1.LoadBalancerClass{*class})),
		routes:      []*v1alpha1.Route{route},
		groups:      []v1alpha1.TargetGroup{group},
		classes:     map[string]*v1alpha1.LoadBalancerClass{class.Name: class},
	})
	if got := p.results["shop"].Degraded; len(got) != 1 || !strings.Contains(got[0].Message, "lacks the setting spec.future") {
		t.Errorf("got the warnings %+v, want one that names the setting", got)
	}
}
