package multicluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
	"sigs.k8s.io/yaml"
)

func parse[T any](t *testing.T, text string, args ...any) *T {
	t.Helper()
	out := new(T)
	if err := yaml.UnmarshalStrict(fmt.Appendf(nil, text, args...), out); err != nil {
		t.Fatal(err)
	}
	return out
}

// newInputs returns a MultiClusterService whose members, in the Tenants a and b, are both usable.
func newInputs(t *testing.T, kind v1alpha1.MemberKind) inputs {
	in := inputs{
		service: parse[v1alpha1.MultiClusterService](t, `{metadata: {name: web}, spec: {className: edge, layer4: {ports: [{protocol: TCP, port: 80}]}}}`),
		class:   parse[v1alpha1.LoadBalancerClass](t, `{metadata: {name: edge}, spec: {ingress: {sharedLoadBalancer: shared}}}`),
		system:  &namespace{balancers: []*clusterv1.LoadBalancer{parse[clusterv1.LoadBalancer](t, `{metadata: {name: shared}}`)}},
		tenants: map[string]*namespace{},
	}
	if kind != v1alpha1.MemberService {
		in.service.Spec.Layer4, in.service.Spec.HTTP = nil, &v1alpha1.MultiClusterHTTP{Hostnames: []string{"web.example"}}
	}
	const metadata = `metadata: {name: web, namespace: %s, annotations: {fairlead.dev/origin: %s/default/web, fairlead.dev/multi-cluster: "other, web"}}`
	for _, name := range []string{"a", "b"} {
		in.service.Spec.Members = append(in.service.Spec.Members, *parse[v1alpha1.Member](t, `{tenant: %s, kind: %s, namespace: default, name: web}`, name, kind))
		in.tenants[name] = &namespace{
			tenant: parse[v1alpha1.Tenant](t, `{metadata: {name: %s}, spec: {targetCIDRs: [10.0.0.0/8]}}`, name),
			balancers: []*clusterv1.LoadBalancer{parse[clusterv1.LoadBalancer](t, `{`+metadata+`, spec: {className: edge, selector: {matchLabels: {a: b}},
				ports: [{protocol: TCP, port: 80, targetPort: 30080}, {port: 81, mode: HTTP}]}}`, name, "Service")},
			routes: []*v1alpha1.Route{parse[v1alpha1.Route](t, `{`+metadata+`, spec: {className: edge, loadBalancer: web,
				backends: [{name: old, selector: {a: b}, port: 30080}, {name: new, selector: {a: b}, port: 30081}],
				virtualHosts: [{hostnames: [own.example], rules: [{backend: old}]}]}}`, name, kind)},
			groups: []*v1alpha1.TargetGroup{parse[v1alpha1.TargetGroup](t, `{metadata: {name: nodes, namespace: %s, labels: {a: b}}, spec: {targets: [
				{name: ok, uid: "1", addresses: [10.0.0.1, "fd00::1"]}, {name: outside, uid: "2", addresses: [192.168.0.1]}, {name: dns, uid: "3", addresses: [a.example]}]}}`, name)},
		}
	}
	return in
}

func TestPlanExcludesMembersThatMustGetNoTraffic(t *testing.T) {
	const service, ingress = v1alpha1.MemberService, v1alpha1.MemberIngress
	private := []string{"192.0.2.0/24"}
	addUnknownSetting := func(b *namespace) { skew.SetUnknown(b.groups[0], skew.Unknown{Required: "spec.future"}) }
	otherRoute := func(rule string) func(*namespace) {
		return func(b *namespace) {
			b.routes = append(b.routes, parse[v1alpha1.Route](t, `{spec: {className: edge, loadBalancer: web, virtualHosts: [{hostnames: [own.example], rules: [%s]}]}}`, rule))
		}
	}
	for _, tc := range []struct {
		name   string
		kind   v1alpha1.MemberKind
		change func(b *namespace)
		want   string
	}{
		{"consent for another name", service, func(b *namespace) { b.balancers[0].Annotations[v1alpha1.AnnotationMultiCluster] = "website" }, v1alpha1.ReasonNoConsent},
		{"missing object", service, func(b *namespace) { b.balancers = nil }, v1alpha1.ReasonMemberNotFound},
		{"suspended Tenant", ingress, func(b *namespace) { b.tenant.Spec.Suspend = true }, clusterv1.ReasonSuspended},
		{"revoked class", service, func(b *namespace) { b.tenant.Spec.Classes = []string{"other"} }, clusterv1.ReasonClassNotAllowed},
		{"Service's targets have an unknown setting", service, addUnknownSetting, clusterv1.ReasonNotSupported},
		{"Ingress's targets have an unknown setting", ingress, addUnknownSetting, clusterv1.ReasonNotSupported},
		{"internal class", service, func(b *namespace) { b.balancers[0].Spec.ClassName = "internal" }, v1alpha1.ReasonMemberMismatch},
		{"missing port", service, func(b *namespace) { b.balancers[0].Spec.Ports = nil }, v1alpha1.ReasonMemberMismatch},
		{"PROXY protocol", service, func(b *namespace) { b.balancers[0].Spec.ProxyProtocol = "V2" }, v1alpha1.ReasonMemberMismatch},
		{"source ranges of a Service", service, func(b *namespace) { b.balancers[0].Spec.SourceRanges = private }, v1alpha1.ReasonMemberRestricted},
		{"source ranges of a route's load balancer", ingress, func(b *namespace) { b.balancers[0].Spec.SourceRanges = private }, v1alpha1.ReasonMemberRestricted},
		{"source ranges of a rule", ingress, func(b *namespace) { b.routes[0].Spec.VirtualHosts[0].Rules[0].SourceRanges = private }, v1alpha1.ReasonMemberMismatch},
		{"affinity", ingress, func(b *namespace) {
			b.routes[0].Spec.VirtualHosts[0].Rules[0].Affinity = &v1alpha1.Affinity{HashKey: "${client}"}
		}, v1alpha1.ReasonMemberMismatch},
		{"HTTPS only", ingress, func(b *namespace) { b.balancers[0].Spec.Ports = nil }, v1alpha1.ReasonMemberMismatch},
		{"client certificates", v1alpha1.MemberHTTPRoute, func(b *namespace) {
			l := v1alpha1.RouteListener{ListenerReference: v1alpha1.ListenerReference{Port: 443}, Certificates: []string{"a"}, ClientCABundle: "ca"}
			b.routes[0].Spec.Listeners, b.routes[0].Spec.VirtualHosts[0].Listener = []v1alpha1.RouteListener{l}, &l.ListenerReference
		}, v1alpha1.ReasonMemberRestricted},
		{"backend's client certificate", v1alpha1.MemberHTTPRoute, func(b *namespace) {
			b.routes[0].Spec.Backends[0].TLS = &v1alpha1.BackendTLS{ClientCertificate: "of-the-hub"}
		}, v1alpha1.ReasonMemberMismatch},
		{"another route has source ranges", ingress, otherRoute(`{backend: a, sourceRanges: [192.0.2.0/24]}`), v1alpha1.ReasonMemberRestricted},
		{"another route refuses requests", ingress, otherRoute(`{}`), v1alpha1.ReasonMemberRestricted},
		{"another HTTPRoute refuses requests", ingress, otherRoute(`{split: [{weight: 1}]}`), v1alpha1.ReasonMemberRestricted},
		{"invalid share", v1alpha1.MemberHTTPRoute, func(b *namespace) {
			b.routes[0].Spec.VirtualHosts[0].Rules[0] = *parse[v1alpha1.RouteRule](t, `{split: [{weight: 9}, {backend: new, weight: 1}]}`)
		}, v1alpha1.ReasonMemberMismatch},
	} {
		t.Run(tc.name, func(t *testing.T) {
			in := newInputs(t, tc.kind)
			tc.change(in.tenants["b"])
			p := newPlan(in)
			if a, b := p.members[0], p.members[1]; a.problem != nil || b.problem == nil || b.problem.Reason != tc.want || len(b.groups) > 0 {
				t.Fatalf("got the problems %v and %v, want none and %s", a.problem, b.problem, tc.want)
			}
			if p.balancer != nil && len(p.balancer.Spec.Ports[0].Backends) != 1 || p.route != nil && len(p.route.Spec.Backends) != 1 {
				t.Errorf("got %+v and %+v, want one backend", p.balancer, p.route)
			}
		})
	}
}

func TestPlanCopiesOnlyAllowedTargets(t *testing.T) {
	got := newPlan(newInputs(t, v1alpha1.MemberService)).members[0].groups[0].Spec.Targets
	if len(got) != 1 || !slices.Equal(got[0].Addresses, []string{"10.0.0.1"}) {
		t.Errorf("got the targets %+v, want only 10.0.0.1", got)
	}
}

func TestPlanDividesAMembersWeightAmongItsBackends(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberHTTPRoute)
	l := v1alpha1.RouteListener{ListenerReference: v1alpha1.ListenerReference{Port: 81}}
	in.tenants["a"].routes[0].Spec.Listeners, in.tenants["a"].routes[0].Spec.VirtualHosts[0].Listener = []v1alpha1.RouteListener{l}, &l.ListenerReference
	in.service.Spec.Members[1].Weight, in.service.Spec.Members[1].Priority = new(int32(2)), 5
	in.tenants["b"].routes[0].Spec.VirtualHosts[0].Rules[0] = *parse[v1alpha1.RouteRule](t, `{split: [{backend: old, weight: 30}, {backend: new, weight: 10}]}`)
	var got []string
	for _, s := range newPlan(in).route.Spec.VirtualHosts[0].Rules[0].Split {
		name, _, _ := strings.Cut(s.Backend, "-")
		got = append(got, fmt.Sprintf("%s %d %d", name, s.Weight, s.Priority))
	}
	if want := []string{"a/old 1000 1", "b/old 1500 5", "b/new 500 5"}; !slices.Equal(got, want) {
		t.Errorf("got the backends, weights and priorities %q, want %q", got, want)
	}
}

// A TargetGroup has one health status per target, so backends that share one would hide each other's failures.
func TestPlanGivesEachBackendItsOwnTargetGroups(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberHTTPRoute)
	in.tenants["a"].routes[0].Spec.VirtualHosts[0].Rules[0] = *parse[v1alpha1.RouteRule](t, `{split: [{backend: old, weight: 1}, {backend: new, weight: 1}]}`)
	p := newPlan(in)
	if backends := p.route.Spec.Backends; len(p.members[0].groups) != 2 || maps.Equal(backends[0].Selector, backends[1].Selector) {
		t.Errorf("got %d TargetGroups for the backends %+v, want one each", len(p.members[0].groups), backends)
	}
}

func TestPlanExcludesMemberThatInheritsARestriction(t *testing.T) {
	const (
		defaultBackend = `{backend: old}`
		rootPath       = `{path: {type: Prefix, value: /}, backend: old}`
		admin          = `{path: {type: Prefix, value: /admin}, backend: a, sourceRanges: [192.0.2.0/24]}`
	)
	for _, c := range []struct {
		name, ownRule, otherHost string
		wantExcluded             bool
	}{
		{"wildcard", defaultBackend, `hostnames: ["*.own.example"]`, true},
		{"no hostname", defaultBackend, `hostnames: []`, false},
		{"no hostname on a listener", defaultBackend, `listener: {port: 80}`, true},
		{"wildcard of another namespace", defaultBackend, `hostnames: ["*.own.example"], owner: rival`, false},
		{"deep wildcard", defaultBackend, `hostnames: ["*.example"], wildcardDepth: AnyLabels`, true},
		{"wildcard for one label", defaultBackend, `hostnames: ["*.example"]`, false},
		{"own path comes first", rootPath, `hostnames: ["*.own.example"]`, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := newInputs(t, v1alpha1.MemberIngress)
			a := in.tenants["a"]
			a.routes[0].Spec.VirtualHosts[0] = *parse[v1alpha1.VirtualHost](t, `{hostnames: [www.own.example], rules: [%s]}`, c.ownRule)
			a.routes = append(a.routes, parse[v1alpha1.Route](t,
				`{spec: {className: edge, loadBalancer: web, virtualHosts: [{%s, rules: [%s]}]}}`, c.otherHost, admin))

			problem := newPlan(in).members[0].problem
			if excluded := problem != nil && problem.Reason == v1alpha1.ReasonMemberRestricted; excluded != c.wantExcluded {
				t.Errorf("got the problem %v, want excluded %t", problem, c.wantExcluded)
			}
		})
	}
}

func TestPlanExcludesAliasOfARestrictedHost(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	a := in.tenants["a"]
	a.routes[0].Spec.VirtualHosts[0].AliasOf = "original.example"
	a.routes = append(a.routes, parse[v1alpha1.Route](t,
		`{spec: {className: edge, loadBalancer: web, virtualHosts: [{hostnames: [original.example], rules: [{denyHost: true}]}]}}`))

	if problem := newPlan(in).members[0].problem; problem == nil || problem.Reason != v1alpha1.ReasonMemberRestricted {
		t.Errorf("got the problem %v, want %s", problem, v1alpha1.ReasonMemberRestricted)
	}
}
