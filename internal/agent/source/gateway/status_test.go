package gateway_test

import (
	"fmt"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestStatusKeepsConditionsOfOtherControllers(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		foreign := metav1.Condition{Type: "DNSReady", Status: metav1.ConditionTrue, Reason: "Published"}
		for _, c := range []struct {
			name       string
			object     client.Object
			conditions func() *[]metav1.Condition
		}{
			{"GatewayClass", s.class, func() *[]metav1.Condition { return &s.class.Status.Conditions }},
			{"Gateway", s.gateway, func() *[]metav1.Condition { return &s.gateway.Status.Conditions }},
			{"listener", s.gateway, func() *[]metav1.Condition { return &s.gateway.Status.Listeners[0].Conditions }},
			{"route", s.route, func() *[]metav1.Condition { return &s.route.Status.Parents[0].Conditions }},
		} {
			s.refresh(c.object)
			*c.conditions() = []metav1.Condition{foreign}
			s.must(s.tenant.Status().Update(s.Context(), c.object))
			s.patch(c.object, fmt.Sprintf("metadata: {annotations: {fairlead.dev/test: %s}}", c.name))

			s.refresh(c.object)
			got := *c.conditions()
			if !meta.IsStatusConditionTrue(got, "Accepted") || !meta.IsStatusConditionTrue(got, foreign.Type) {
				s.Errorf("the %s has the conditions %+v, want both Accepted and %s", c.name, got, foreign.Type)
			}
		}
	})
}
