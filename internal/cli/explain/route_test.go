package explain

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestFixForFailingRulesNamesRouteOrigin(t *testing.T) {
	const conditions = " in the tenant cluster. Its conditions give the cause."
	for origin, want := range map[string]string{
		"Ingress/shop/web":   "Run kubectl describe ingress web -n shop in the tenant cluster. Its events give the cause.",
		"HTTPRoute/shop/web": "Run kubectl describe httproute web -n shop" + conditions,
		"GRPCRoute/shop/web": "Run kubectl describe grpcroute web -n shop" + conditions,
		"TLSRoute/shop/web":  "Run kubectl describe tlsroute web -n shop" + conditions,
		"Gateway/shop/web":   "Run kubectl describe gateway web -n shop" + conditions,
		"":                   "Check spec.virtualHosts with: kubectl describe routes.fairlead.dev web-1 -n prod-eu",
	} {
		route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{
			Namespace:   "prod-eu",
			Name:        "web-1",
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin},
		}}
		withoutBackend := []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{{}}}}

		stage, _ := rulesStage(&inspect.Objects{}, route, withoutBackend)
		if stage.Fix != want {
			t.Errorf("origin %q: got fix %q, want %q", origin, stage.Fix, want)
		}
	}
}
