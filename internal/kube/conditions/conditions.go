// Package conditions sets status conditions.
package conditions

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Setter returns a function that adds or updates a condition in list, as observed at generation.
func Setter(list *[]metav1.Condition, generation int64) func(conditionType string, status metav1.ConditionStatus, reason, message string) {
	return func(conditionType string, status metav1.ConditionStatus, reason, message string) {
		Set(list, generation, conditionType, status, reason, message)
	}
}

// Set adds or updates a condition in list, as observed at generation.
func Set(list *[]metav1.Condition, generation int64, conditionType string, status metav1.ConditionStatus, reason, message string) {
	meta.SetStatusCondition(list, metav1.Condition{
		Type: conditionType, Status: status, Reason: reason, Message: message, ObservedGeneration: generation,
	})
}
