package conditions

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOnlyConditionsOfTheGenerationCount(t *testing.T) {
	const generation = 2
	list := []metav1.Condition{
		{Type: "Met", Status: metav1.ConditionTrue, ObservedGeneration: generation},
		{Type: "Unmet", Status: metav1.ConditionFalse, ObservedGeneration: generation},
		{Type: "Older", Status: metav1.ConditionTrue, ObservedGeneration: generation - 1},
		{Type: "Newer", Status: metav1.ConditionTrue, ObservedGeneration: generation + 1},
		{Type: "Unversioned", Status: metav1.ConditionTrue},
	}

	for conditionType, want := range map[string]struct{ current, isTrue bool }{
		"Met":         {current: true, isTrue: true},
		"Unmet":       {current: true},
		"Older":       {},
		"Newer":       {},
		"Unversioned": {},
		"Missing":     {},
	} {
		if got := Current(list, conditionType, generation); (got != nil) != want.current {
			t.Errorf("Current(%s) = %v, want a condition: %t", conditionType, got, want.current)
		}
		if got := IsTrue(list, conditionType, generation); got != want.isTrue {
			t.Errorf("IsTrue(%s) = %t, want %t", conditionType, got, want.isTrue)
		}
	}
}
