package gateway_test

import (
	"encoding/base64"
	"reflect"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

const (
	onRoute    = `kind: HTTPRoute, name: shop`
	onGateway  = `kind: Gateway, name: edge`
	officeOnly = `allowedSourceRanges: [192.0.2.0/24]`
)

func (s *shop) createPolicy(name, target, settings string) *policyv1.RoutePolicy {
	s.Helper()
	p := &policyv1.RoutePolicy{}
	s.create(p, name, `spec: {targetRefs: [{group: gateway.networking.k8s.io, `+target+`}], `+settings+`}`)
	return p
}

// expectPolicy checks the condition Accepted of a policy's first ancestor.
func (s *shop) expectPolicy(p *policyv1.RoutePolicy, want string, inMessage ...string) {
	s.Helper()
	s.refresh(p)
	if len(p.Status.Ancestors) == 0 {
		s.Fatalf("RoutePolicy %s has no status", p.Name)
	}
	s.expectCondition(p.Status.Ancestors[0].Conditions, "Accepted", want, inMessage)
}

// expectRules compares the rules of the HTTPRoute's first virtual host, without their paths.
func (s *shop) expectRules(want ...v1alpha1.RouteRule) {
	s.Helper()
	got := s.servedRoute().Spec.VirtualHosts[0].Rules
	for i := range got {
		got[i].Path = nil
	}
	if !reflect.DeepEqual(got, want) {
		s.Errorf("got rules %+v, want %+v", got, want)
	}
}

func ruleThatFails() v1alpha1.RouteRule {
	return v1alpha1.RouteRule{Split: []v1alpha1.WeightedBackend{{Weight: 1}}}
}

func TestRoutePolicyCannotLoosenThatOfGateway(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.createPolicy("outer", onGateway, officeOnly+`, deniedSourceRanges: [192.0.2.1/32], maxBodyBytes: 10, clientLimits: {requestsPerSecond: 1}`)
		inner := s.createPolicy("inner", onRoute,
			`allowedSourceRanges: [0.0.0.0/0], deniedSourceRanges: [192.0.2.2/32], maxBodyBytes: 20, clientLimits: {requestsPerSecond: 2}`)

		want := v1alpha1.RouteRule{
			Backend:            "shop/web:80",
			SourceRanges:       []string{"192.0.2.0/24"},
			DeniedSourceRanges: []string{"192.0.2.1/32", "192.0.2.2/32"},
			MaxBodyBytes:       10,
			ClientLimits:       &v1alpha1.ClientLimits{RequestsPerSecond: 2},
		}
		s.expectRules(want)
		s.expectPolicy(inner, "True/Accepted")

		s.patch(inner, `spec: {allowedSourceRanges: [10.0.0.0/8]}`)
		want.SourceRanges = []string{"10.0.0.0/8"}
		want.DeniedSourceRanges = []string{"0.0.0.0/0", "::/0"}
		s.expectRules(want)
	})
}

func TestOldestRoutePolicyOfRuleWins(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.route, `spec: {rules: [{name: admin, matches: [{path: {value: /admin}}], `+webBackend+`}, {`+webBackend+`}]}`)
		older := s.createPolicy("older", onRoute+`, sectionName: admin`, `maxBodyBytes: 20`)
		newer := s.createPolicy("newer", onRoute+`, sectionName: admin`, `maxBodyBytes: 10`)

		plain := v1alpha1.RouteRule{Backend: "shop/web:80"}
		s.expectRules(v1alpha1.RouteRule{Backend: plain.Backend, MaxBodyBytes: 20}, plain)
		s.expectPolicy(newer, "False/Conflicted", "older")

		s.remove(older)
		s.expectRules(v1alpha1.RouteRule{Backend: plain.Backend, MaxBodyBytes: 10}, plain)
		s.expectPolicy(newer, "True/Accepted")
	})
}

func TestConflictedRestrictionFailsClosed(t *testing.T) {
	for _, target := range []string{onRoute, onGateway} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.createPolicy("older", target, `maxBodyBytes: 20`)
			newer := s.createPolicy("newer", target, officeOnly)

			s.expectRules(ruleThatFails())
			s.expectPolicy(newer, "False/Conflicted", "refuses all traffic", "shop/older")
		})
	}
}

func TestInvalidRoutePolicyFailsClosed(t *testing.T) {
	for _, target := range []string{onRoute, onGateway} {
		for _, c := range []struct{ name, section, settings, want string }{
			{"allowed range", "", `allowedSourceRanges: [office]`, "False/Invalid"},
			{"denied range", "", `deniedSourceRanges: [192.0.2.1]`, "False/Invalid"},
			{"exempt range", "", `clientLimits: {requestsPerSecond: 1, exemptRanges: [office]}`, "False/Invalid"},
			{"missing Secret", "", `basicAuth: {secretName: users}`, "False/Invalid"},
			{"missing section", ", sectionName: typo", officeOnly, "False/TargetNotFound"},
		} {
			t.Run(target+"/"+c.name, func(t *testing.T) {
				run(t, func(f *fixture) {
					s := newShop(f)
					p := s.createPolicy("broken", target+c.section, c.settings)

					s.expectRules(ruleThatFails())
					s.expectPolicy(p, c.want, "refuses all traffic")
					if target == onRoute {
						s.expectRoute("Accepted", "False/UnsupportedValue", "shop/broken")
					} else {
						s.expectRoute("fairlead.dev/Programmed", "False/Invalid", "shop/broken")
					}
				})
			})
		}
	}
}

func TestRoutePolicyCannotUseSecretOfUnlistedNamespace(t *testing.T) {
	run(t, func(f *fixture) {
		f.secretNamespaces = []string{"other"}
		s := newShop(f)
		s.create(&v1.Secret{Data: map[string][]byte{"auth": []byte("ada:{PLAIN}secret")}}, "users", `type: Opaque`)
		s.createPolicy("login", onRoute, `basicAuth: {secretName: users}`)

		if copies := s.list(s.hub, &v1alpha1.RouteCertificateList{}); len(copies) > 0 {
			s.Errorf("got the copies %v", copies)
		}
		s.expectRoute(feedback.ConditionProgrammed, "False/UnsupportedValue", "secretNamespaces")
	})
}

func TestRoutePolicyFollowsItsSecret(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.createPolicy("login", onRoute, `basicAuth: {secretName: users, realm: Shop}`)
		const passwords = "ada:{PLAIN}secret\n"
		secret := &v1.Secret{Data: map[string][]byte{"auth": []byte(passwords)}}
		s.create(secret, "users", `type: Opaque`)

		copies := s.list(s.hub, &v1alpha1.RouteCertificateList{})
		if len(copies) != 1 || copies[0].(*v1alpha1.RouteCertificate).Spec.Passwords != passwords {
			s.Fatalf("got RouteCertificates %v, want one with the passwords", copies)
		}
		expectSecretsVersion := func() {
			auth := &v1alpha1.BasicAuth{Realm: "Shop", Credentials: copies[0].GetName(), CredentialsVersion: secret.ResourceVersion}
			s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80", BasicAuth: auth})
		}
		expectSecretsVersion()

		// New passwords must change the Route, because proxies acknowledge nothing else.
		s.patch(secret, "data: {auth: "+base64.StdEncoding.EncodeToString([]byte("ada:{PLAIN}other\n"))+"}")
		expectSecretsVersion()

		s.remove(secret)
		s.expectRules(ruleThatFails())
	})
}

func TestRoutePolicyAffinityNeedsPodTargets(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		p := s.createPolicy("sticky", onRoute, `affinity: {hashKey: "${client}"}`)
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80"})
		s.expectPolicy(p, "False/Invalid", "fairlead.dev/target-type")

		s.serveRule(podBackend)
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/pods:80", Affinity: &v1alpha1.Affinity{HashKey: "${client}"}})
		s.expectPolicy(p, "True/Accepted")
	})
}

func TestRoutePolicyBalancingNeedsPodTargets(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		p := s.createPolicy("warm-up", onGateway, `balancing: {slowStart: 1m}`)
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80"})
		s.expectPolicy(p, "False/Invalid", "fairlead.dev/target-type")

		s.serveRule(podBackend)
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/pods:80+LeastRequest+1m0s"})
		s.expectPolicy(p, "True/Accepted")
	})
}

func TestRulesForOneServiceKeepTheirOwnBalancing(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.serveRule(podBackend)
		s.patch(s.route, `spec: {rules: [{matches: [{path: {value: /a}}], `+podBackend+`}, {name: turns, `+podBackend+`}]}`)
		s.createPolicy("warm-up", onGateway, `balancing: {slowStart: 1m}`)
		s.createPolicy("turns", onRoute+", sectionName: turns", `balancing: {algorithm: RoundRobin}`)

		spec := s.servedRoute().Spec
		balancing := map[string]v1alpha1.Balancing{}
		for _, backend := range spec.Backends {
			balancing[backend.Name] = *backend.Balancing
		}
		rules := spec.VirtualHosts[0].Rules
		first, second := balancing[rules[0].Backend], balancing[rules[1].Backend]
		if len(balancing) != 2 || first.SlowStart == nil || second != (v1alpha1.Balancing{Algorithm: v1alpha1.BalancingRoundRobin}) {
			s.Errorf("got the backends %+v for the rules %+v", balancing, rules)
		}
	})
}

func TestRoutePolicyClosesListenerThatCannotEnforceIt(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: http, protocol: HTTP, port: 80}, {name: tcp, protocol: TCP, port: 9000}]}`)
		s.create(&gwv1.TCPRoute{}, "raw", `spec: {parentRefs: [{name: edge}], rules: [{`+webBackend+`}]}`)
		forwards := func() bool { return len(s.loadBalancer().Spec.Ports[1].Backends[0].Selector) > 0 }

		p := s.createPolicy("office", onGateway, officeOnly)
		s.expectPolicy(p, "False/Invalid", "Listener tcp")
		if forwards() {
			s.Error("the TCP listener forwards the connections of all clients")
		}

		s.patch(p, `spec: {targetRefs: [{group: gateway.networking.k8s.io, `+onGateway+`, sectionName: http}]}`)
		s.expectPolicy(p, "True/Accepted")
		if !forwards() {
			s.Error("the TCP listener is still closed")
		}
	})
}

func TestRoutePolicyReportsMissingTarget(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.expectPolicy(s.createPolicy("office", `kind: GRPCRoute, name: shop`, officeOnly), "False/TargetNotFound", "GRPCRoute shop/shop")
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80"})
	})
}

func TestRoutesWorkWithoutRoutePolicyCRD(t *testing.T) {
	run(t, func(f *fixture) {
		f.tenant.setFaults(faults{list: func(list client.ObjectList) error {
			if _, ok := list.(*policyv1.RoutePolicyList); ok {
				return apierrors.NewNotFound(schema.GroupResource{Resource: "routepolicies"}, "")
			}
			return nil
		}})
		newShop(f).expectRules(v1alpha1.RouteRule{Backend: "shop/web:80"})
	})
}

func TestGatewayClassListsRetriesOnlyIfCRDHasThem(t *testing.T) {
	run(t, func(f *fixture) {
		versions := func(field string) string {
			return `spec: {versions: [{name: v1, served: true, schema: {openAPIV3Schema: {properties: {spec: {properties: ` +
				`{rules: {items: {properties: {` + field + `: {type: object}}}}}}}}}}]}`
		}
		crd := &apiextensionsv1.CustomResourceDefinition{}
		f.must(yaml.UnmarshalStrict([]byte(versions("timeouts")), crd))
		crd.Name = "httproutes.gateway.networking.k8s.io"
		f.must(f.tenant.Create(f.Context(), crd))
		s := newShop(f)
		listsRetries := func() bool {
			s.refresh(s.class)
			return slices.Contains(s.class.Status.SupportedFeatures, gwv1.SupportedFeature{Name: "HTTPRouteRetryCodes"})
		}
		if listsRetries() {
			s.Error("the GatewayClass lists a feature whose field does not exist")
		}

		s.patch(crd, versions("retry"))
		s.advance(time.Minute)
		if !listsRetries() {
			s.Error("the GatewayClass does not list retries after the CRD gained the field")
		}
	})
}
