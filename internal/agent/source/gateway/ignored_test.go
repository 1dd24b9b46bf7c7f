package gateway_test

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// installSecurityPolicy adds a policy of Envoy Gateway, and forbids all other foreign kinds.
func (s *shop) installSecurityPolicy(spec string) {
	var policy unstructured.Unstructured
	s.must(yaml.Unmarshal([]byte(`{apiVersion: gateway.envoyproxy.io/v1alpha1, kind: SecurityPolicy, `+
		`metadata: {namespace: shop, name: office}, spec: {`+spec+`}}`), &policy.Object))

	s.tenant.setFaults(faults{list: func(list client.ObjectList) error {
		foreign, ok := list.(*unstructured.UnstructuredList)
		if !ok {
			return nil
		}
		if foreign.GetKind() != "SecurityPolicyList" {
			return errForbidden
		}
		foreign.Items = []unstructured.Unstructured{policy}
		return nil
	}})
	s.advance(time.Minute + settleTime)
}

func TestForeignPolicyIsReportedUntilItTargetsAnotherRoute(t *testing.T) {
	for _, target := range []string{
		`targetRef: {` + onRoute + `}`,
		`targetRefs: [{` + onRoute + `}]`,
		`targetRefs: [{kind: Service, name: web}]`,
		`targetSelectors: [{kind: HTTPRoute}]`,
	} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.installSecurityPolicy(target)
			s.expectRoute(conditionIgnored, "True/ProtectionIgnored", "SecurityPolicy shop/office targets", "RoutePolicy")

			s.installSecurityPolicy(`targetRef: {kind: HTTPRoute, name: other}`)
			s.refresh(s.route)
			if got := meta.FindStatusCondition(s.route.Status.Parents[0].Conditions, conditionIgnored); got != nil {
				f.Errorf("got %+v for the policy of another route", got)
			}
		})
	}
}

func TestForeignPolicyOfGatewayIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.installSecurityPolicy(`targetRefs: [{` + onGateway + `}], oidc: {clientID: shop}`)

		s.expectGateway(conditionIgnored, "True/ProtectionIgnored", "SecurityPolicy shop/office targets Gateway shop/")
		s.expectGateway("Programmed", "True/Programmed")
	})
}

func TestForeignFilterMustBeReplacedFirst(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.route, `spec: {rules: [{filters: [{type: ExtensionRef, `+
			`extensionRef: {group: traefik.io, kind: Middleware, name: login}}], `+webBackend+`}]}`)

		s.expectRules(ruleThatFails())
		s.expectRoute("Accepted", "False/UnsupportedValue", "may restrict access", "RoutePolicy")
		s.expectRoute("ResolvedRefs", "False/InvalidKind", "may restrict access", "RoutePolicy")
	})
}

func TestEnvoyVariableInHeaderIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.route, `spec: {rules: [{filters: [{type: RequestHeaderModifier, `+
			`requestHeaderModifier: {set: [{name: X-User, value: "%REQ(X-NAME)%"}]}}], `+webBackend+`}]}`)
		s.expectRoute(conditionIgnored, "True/SettingIgnored", "%REQ(X-NAME)%")
	})
}

func TestKongPluginOfServiceIsReportedUntilRemoved(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.service, `metadata: {annotations: {konghq.com/plugins: login}}`)
		s.expectRoute(conditionIgnored, "True/ProtectionIgnored", "konghq.com/plugins", "Service shop/web")

		s.patch(s.service, `metadata: {annotations: {konghq.com/plugins: null}}`)
		s.refresh(s.route)
		if got := meta.FindStatusCondition(s.route.Status.Parents[0].Conditions, conditionIgnored); got != nil {
			f.Errorf("got %+v after the annotation was removed", got)
		}
	})
}

func TestIgnoredSettingOfGatewayIsReported(t *testing.T) {
	for want, patch := range map[string]string{
		"defaultScope":              `spec: {defaultScope: All}`,
		"infrastructure.labels":     `spec: {infrastructure: {labels: {pool: lan}}}`,
		"example.com/dns":           `spec: {infrastructure: {annotations: {example.com/dns: shop}}}`,
		"fairlead.dev/idle-timeout": `metadata: {annotations: {fairlead.dev/idle-timeout: 1h}}`,
	} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.patch(s.gateway, patch)
			s.expectGateway(conditionIgnored, "True/SettingIgnored", want)
		})
	}
}
