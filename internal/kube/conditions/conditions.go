// Package conditions reads and sets status conditions, so that all controllers limit messages to the same length and
// can tell a current condition from one for an older generation. Start at Put and Current.
package conditions

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// MaxMessage is the maximum length of a condition's message in bytes. A message states the cause and
// ends with one next step. Further advice belongs in the explain command.
const MaxMessage = 300

// Put adds or updates a condition in list, and reports whether that changed it. Every condition is
// written through Put. As a last resort, it shortens the message and logs the original.
func Put(list *[]metav1.Condition, c metav1.Condition) bool {
	original := c.Message
	c.Message = diagnostic.Shorten(original, MaxMessage)

	if c.Message != original && !HasMessage(*list, original) {
		slog.Info("shortened the message of a condition", "type", c.Type, "reason", c.Reason, "message", diagnostic.Shorten(original, 4096))
	}
	return meta.SetStatusCondition(list, c)
}

// Next returns c as Put would store it in old, and whether that is a change. It does not modify old.
func Next(old []metav1.Condition, c metav1.Condition) (metav1.Condition, bool) {
	list := slices.Clone(old)
	changed := Put(&list, c)
	return *meta.FindStatusCondition(list, c.Type), changed
}

// HasMessage reports whether a condition in list was written with message.
func HasMessage(list []metav1.Condition, message string) bool {
	message = diagnostic.Shorten(message, MaxMessage)
	return slices.ContainsFunc(list, func(c metav1.Condition) bool { return c.Message == message })
}

// Setter returns a function that adds or updates a condition in list, as observed at generation.
func Setter(list *[]metav1.Condition, generation int64) func(conditionType string, status metav1.ConditionStatus, reason, message string) {
	return func(conditionType string, status metav1.ConditionStatus, reason, message string) {
		Set(list, generation, conditionType, status, reason, message)
	}
}

// Set adds or updates a condition in list, as observed at generation.
func Set(list *[]metav1.Condition, generation int64, conditionType string, status metav1.ConditionStatus, reason, message string) {
	Put(list, metav1.Condition{
		Type: conditionType, Status: status, Reason: reason, Message: message, ObservedGeneration: generation,
	})
}

// Current returns the condition of the given type, or nil if it is missing or was observed at
// another generation.
func Current(list []metav1.Condition, conditionType string, generation int64) *metav1.Condition {
	c := meta.FindStatusCondition(list, conditionType)
	if c == nil || c.ObservedGeneration != generation {
		return nil
	}
	return c
}

// IsTrue reports whether the condition of the given type is true and was observed at generation.
func IsTrue(list []metav1.Condition, conditionType string, generation int64) bool {
	c := Current(list, conditionType, generation)
	return c != nil && c.Status == metav1.ConditionTrue
}

// AddressRequestRejected reports whether the hub cannot allocate at least one address that l requests. The
// agent then stops carrying that request over from the hub's copy of the LoadBalancer.
func AddressRequestRejected(l *clusterv1.LoadBalancer) bool {
	refused := func(kind string, status metav1.ConditionStatus) bool {
		c := Current(l.Status.Conditions, kind, l.Generation)
		if c == nil || c.Status != status {
			return false
		}
		switch c.Reason {
		case clusterv1.ReasonAddressInUse, clusterv1.ReasonAddressNotInPool, clusterv1.ReasonAddressNotRequestable, clusterv1.ReasonPoolNotAllowed:
			return true
		}
		return false
	}
	return refused(clusterv1.ConditionAddressAllocated, metav1.ConditionFalse) || refused(clusterv1.ConditionDegraded, metav1.ConditionTrue)
}

// JoinWarnings combines warnings for one condition, which gets the first reason. If they do not fit,
// the message has their number, the other reasons and the first warning.
func JoinWarnings(warnings []diagnostic.Problem, separator string) diagnostic.Problem {
	if len(warnings) == 0 {
		return diagnostic.Problem{}
	}
	warnings = slices.Compact(slices.Clone(warnings))

	var messages, otherReasons []string
	for _, w := range warnings {
		messages = append(messages, w.Message)
		if w.Reason != warnings[0].Reason && !slices.Contains(otherReasons, w.Reason) {
			otherReasons = append(otherReasons, w.Reason)
		}
	}

	message := strings.Join(messages, separator)
	if len(warnings) > 1 && len(message) >= MaxMessage { // The caller may add a period.
		others := ""
		if len(otherReasons) > 0 {
			others = " (also " + diagnostic.List(otherReasons, 2) + ")"
		}
		message = fmt.Sprintf("Warning 1 of %d%s: %s", len(warnings), others, messages[0])
	}
	return diagnostic.Problem{Reason: warnings[0].Reason, Message: message}
}
