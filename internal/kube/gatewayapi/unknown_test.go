package gatewayapi_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/client-go/rest"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

// futureCRD gives the rules of an HTTPRoute three fields that the Go type lacks.
const futureCRD = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, spec: {versions: [
  {name: v1, served: true, schema: {openAPIV3Schema: {properties: {spec: {properties: {rules: {items: {properties: {
    login: {properties: {required: {default: true}}},
    priority: {default: 10},
    exposure: {default: {}, properties: {scopes: {default: [Public]}}}}}}}}}}}}]}}`

// getRoute returns an HTTPRoute with one rule as a client receives it. crdStatus is the status for futureCRD.
func getRoute(t *testing.T, rule string, crdStatus int) (*gwv1.HTTPRoute, error) {
	answer := func(status int, manifest string) http.HandlerFunc {
		encoded, err := yaml.YAMLToJSON([]byte(manifest))
		must(t, err)
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = w.Write(encoded)
		}
	}
	const routePath = "/apis/gateway.networking.k8s.io/v1/namespaces/shop/httproutes/web"
	mux := http.NewServeMux()
	mux.Handle("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/httproutes.gateway.networking.k8s.io", answer(crdStatus, futureCRD))
	mux.Handle(routePath, answer(http.StatusOK, `{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute,
  spec: {rules: [`+rule+`]}, status: {future: true}}`))
	server := httptest.NewServer(mux)
	defer server.Close()

	c, err := rest.HTTPClientFor(gatewayapi.WithConversion(&rest.Config{Host: server.URL}))
	must(t, err)
	response, err := c.Get(server.URL + routePath)
	must(t, err)
	defer response.Body.Close()

	route := &gwv1.HTTPRoute{}
	return route, json.NewDecoder(response.Body).Decode(route)
}

func TestUnknownFieldIsReportedUnlessItHasItsDefault(t *testing.T) {
	for rule, want := range map[string][]string{
		`{priority: 10, exposure: {scopes: [Public]}}`: nil,
		`{priority: 11}`:                                   {"spec.rules[0].priority"},
		`{exposure: {scopes: [Cluster]}}`:                  {"spec.rules[0].exposure"},
		`{login: {required: true}}`:                        {"spec.rules[0].login"},
		`{backendRefs: [{name: a}, {name: b, tls: true}]}`: {"spec.rules[0].backendRefs[1].tls"},
	} {
		route, err := getRoute(t, rule, http.StatusOK)
		must(t, err)
		if got := skew.UnknownFields(route); !slices.Equal(got, want) {
			t.Errorf("%s: got the unknown fields %q, want %q", rule, got, want)
		}
	}
}

func TestUnavailableSchemaDecidesNothing(t *testing.T) {
	if _, err := getRoute(t, `{priority: 10}`, http.StatusInternalServerError); err == nil {
		t.Error("got a route although the CRD could not be read, want an error so that the client tries again")
	}

	route, err := getRoute(t, `{priority: 10}`, http.StatusForbidden)
	must(t, err)
	if len(skew.UnknownFields(route)) != 1 {
		t.Error("got no unknown field for a user who may not read the CRD")
	}
}

func TestRenamedSessionFieldsAreConverted(t *testing.T) {
	for rule, want := range map[string]string{
		`{sessionPersistence: {sessionName: cart, cookieConfig: {lifetimeType: Permanent}}}`: `{"cookie":{"name":"cart","lifetimeType":"Permanent"}}`,
		`{sessionPersistence: {type: Header, sessionName: X-Cart}}`:                          `{"type":"Header","header":{"name":"X-Cart"}}`,
		`{sessionPersistence: {type: Header}}`:                                               `{"type":"Header"}`,
	} {
		route, err := getRoute(t, rule, http.StatusOK)
		must(t, err)
		got, err := json.Marshal(route.Spec.Rules[0].SessionPersistence)
		must(t, err)
		if string(got) != want || len(skew.UnknownFields(route)) > 0 {
			t.Errorf("%s: got %s and the unknown fields %q, want %s", rule, got, skew.UnknownFields(route), want)
		}
	}
}
