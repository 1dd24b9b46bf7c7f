package gateway

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestConditionListDropsItsOwnOutdatedConditions(t *testing.T) {
	old := []metav1.Condition{
		{Type: feedback.ConditionSettingsIgnored},
		{Type: string(gwv1.RouteConditionPartiallyInvalid)},
		{Type: string(gwv1.GatewayConditionInsecureFrontendValidationMode)},
	}

	if got := newConditionList(&gwv1.Gateway{}, old).merged(); len(got) > 0 {
		t.Errorf("got %+v, want no conditions", got)
	}
}

func TestConditionListStaysWithinLimitOfCRDs(t *testing.T) {
	var old []metav1.Condition
	for i := range maxConditions {
		old = append(old, metav1.Condition{Type: fmt.Sprint("example.com/Check", i)})
	}
	conditions := newConditionList(&gwv1.Gateway{}, old)
	conditions.addTrueUnless(conditionAccepted, nil)

	if got := conditions.merged(); len(got) != maxConditions || !meta.IsStatusConditionTrue(got, conditionAccepted) {
		t.Errorf("got %+v, want %d conditions that include Accepted", got, maxConditions)
	}
}
