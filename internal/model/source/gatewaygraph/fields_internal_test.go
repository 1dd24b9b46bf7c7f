package gatewaygraph

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// A new field of these types would be ignored, and a rule might then serve requests that it should not.
// HTTPRouteRule and the types of filters need no entry, because unknown settings there fail closed.
func TestEveryFieldOfARuleIsConverted(t *testing.T) {
	for _, c := range []struct {
		object    any
		converted string
	}{
		// ignored.go reports DefaultScope, UseDefaultGateways, Labels and foreign Options.
		{gwv1.GatewayClassSpec{}, "ControllerName ParametersRef Description"},
		{gwv1.GatewaySpec{}, "GatewayClassName Listeners Addresses Infrastructure AllowedListeners TLS DefaultScope"},
		{gwv1.GatewaySpecAddress{}, "Type Value Routability"},
		{gwv1.GatewayInfrastructure{}, "Labels Annotations ParametersRef"},
		{gwv1.GatewayTLSConfig{}, "Backend Frontend"},
		{gwv1.FrontendTLSValidation{}, "CACertificateRefs Mode"},
		{gwv1.Listener{}, "Name Hostname Port Protocol TLS AllowedRoutes Filters"},
		{gwv1.ListenerTLSConfig{}, "Mode CertificateRefs Options"},
		{gwv1.ListenerSetSpec{}, "ParentRef Listeners"},
		{gwv1.BackendTLSPolicySpec{}, "TargetRefs Validation Options"},
		{gwv1.BackendTLSPolicyValidation{}, "CACertificateRefs WellKnownCACertificates Hostname SubjectAltNames"},
		{gwv1.CommonRouteSpec{}, "ParentRefs UseDefaultGateways"},
		{gwv1.HTTPRouteSpec{}, "CommonRouteSpec Hostnames Rules"},
		{gwv1.HTTPRouteMatch{}, "Path Headers QueryParams Method"},
		{gwv1.HTTPRouteFilter{}, "Type RequestHeaderModifier ResponseHeaderModifier RequestMirror RequestRedirect URLRewrite CORS ExternalAuth ExtensionRef"},
		{gwv1.HTTPBackendRef{}, "BackendRef Filters"},
		{gwv1.BackendRef{}, "BackendObjectReference Weight"},
		{gwv1.HTTPHeaderFilter{}, "Set Add Remove"},
		{gwv1.HTTPRequestMirrorFilter{}, "BackendRef Percent Fraction"},
		{gwv1.HTTPRequestRedirectFilter{}, "Scheme Hostname Path Port StatusCode"},
		{gwv1.HTTPURLRewriteFilter{}, "Hostname Path"},
		{gwv1.HTTPCORSFilter{}, "AllowOrigins AllowCredentials AllowMethods AllowHeaders ExposeHeaders MaxAge"},
		{gwv1.HTTPRouteTimeouts{}, "Request BackendRequest"},
		{gwv1.HTTPRouteRetry{}, "Codes Attempts Backoff"},
		{gwv1.HTTPExternalAuthFilter{}, "ExternalAuthProtocol BackendRef GRPCAuthConfig HTTPAuthConfig ForwardBody"},
		{gwv1.HTTPAuthConfig{}, "Path AllowedRequestHeaders AllowedResponseHeaders"},
		{gwv1.SessionPersistence{}, "AbsoluteTimeout Type Cookie Header"},
		{gwv1.CookieConfig{}, "Name Path LifetimeType"},
		{gwv1.HeaderConfig{}, "Name"},
		{gwv1.GRPCRouteRule{}, "Name Matches Filters BackendRefs SessionPersistence"},
		{gwv1.GRPCRouteMatch{}, "Method Headers"},
		{gwv1.GRPCRouteFilter{}, "Type RequestHeaderModifier ResponseHeaderModifier RequestMirror ExtensionRef"},
		{gwv1.GRPCBackendRef{}, "BackendRef Filters"},
		{gwv1.TLSRouteRule{}, "Name BackendRefs"},
		{gwv1.TCPRouteRule{}, "Name BackendRefs"},
		{gwv1.UDPRouteRule{}, "Name BackendRefs"},
	} {
		for field := range reflect.TypeOf(c.object).Fields() {
			if !slices.Contains(strings.Fields(c.converted), field.Name) {
				t.Errorf("%T has the new field %s; convert it or fail the rule's requests, then list it here", c.object, field.Name)
			}
		}
	}
}

// setField sets a pointer or slice to a value with one zero element.
func setField(field reflect.Value) {
	if field.Kind() == reflect.Slice {
		field.Set(reflect.MakeSlice(field.Type(), 1, 1))
	} else {
		field.Set(reflect.New(field.Type().Elem()))
	}
}

// convertAlone converts a rule that refers to no existing object.
func convertAlone(rule gwv1.HTTPRouteRule) convertedRule {
	b := &Binding{
		graph: New(&Input{Get: func(ObjectRef, Object) bool { return false }}, HubObjects{}, nil),
		Route: &Route{Object: &gwv1.HTTPRoute{}, Kind: KindHTTPRoute},
	}
	return b.convertRule(rule, nil)
}

func expectOnlyFailure(t *testing.T, setting string, got convertedRule) {
	t.Helper()
	want := []v1alpha1.RouteRule{{Path: &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: "/"}, Split: failingShares()}}
	if got.err == nil || got.served || !reflect.DeepEqual(got.rules, want) {
		t.Errorf("%s: got %+v, want a rule that fails its requests", setting, got)
	}
}

func TestUnsupportedFieldOfRuleFailsClosed(t *testing.T) {
	supported := []string{"Name", "Matches", "Filters", "BackendRefs", "Timeouts", "Retry", "SessionPersistence"}
	redirect := gwv1.HTTPRouteFilter{Type: gwv1.HTTPRouteFilterRequestRedirect, RequestRedirect: &gwv1.HTTPRequestRedirectFilter{}}
	for field := range reflect.TypeFor[gwv1.HTTPRouteRule]().Fields() {
		if slices.Contains(supported, field.Name) {
			continue
		}
		rule := gwv1.HTTPRouteRule{Filters: []gwv1.HTTPRouteFilter{redirect}}
		setField(reflect.ValueOf(&rule).Elem().FieldByIndex(field.Index))
		expectOnlyFailure(t, field.Name, convertAlone(rule))
	}
}

func TestUnsupportedFilterFailsClosed(t *testing.T) {
	supported := []string{"RequestHeaderModifier", "ResponseHeaderModifier", "RequestMirror", "RequestRedirect", "URLRewrite", "CORS"}
	for field := range reflect.TypeFor[gwv1.HTTPRouteFilter]().Fields() {
		if field.Name == "Type" {
			continue
		}
		filter := gwv1.HTTPRouteFilter{Type: gwv1.HTTPRouteFilterType(field.Name)}
		expectOnlyFailure(t, field.Name+" without settings", convertAlone(gwv1.HTTPRouteRule{Filters: []gwv1.HTTPRouteFilter{filter}}))

		setField(reflect.ValueOf(&filter).Elem().FieldByIndex(field.Index))
		got := convertAlone(gwv1.HTTPRouteRule{Filters: []gwv1.HTTPRouteFilter{filter}})
		if !slices.Contains(supported, field.Name) {
			expectOnlyFailure(t, field.Name, got)
		} else if got.err != nil {
			t.Errorf("%s: %v", field.Name, got.err)
		}
	}
}
