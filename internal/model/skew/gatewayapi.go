package skew

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The clients of package gatewayapi mark the objects that do not fit the Go types of Gateway API.

// UnreadableAnnotation exists only in a client's copy of an object. The key is invalid on purpose: users cannot
// set it, and the API server refuses to replace a spec with the incomplete one.
const UnreadableAnnotation = "unreadable field"

// UnknownFieldsAnnotation holds paths, separated by spaces. It is invalid for the same reason as UnreadableAnnotation.
const UnknownFieldsAnnotation = "unknown fields"

// UnreadableField returns the path of a field that o lacks because its value does not fit the Go type, or "".
// The caller must refuse such an object, because the field may restrict access.
func UnreadableField(o metav1.Object) string { return o.GetAnnotations()[UnreadableAnnotation] }

// UnknownFields returns the paths of the fields of o's spec that the Go type lacks, such as
// "spec.listeners[1].tls.frontendValidation". It omits those that have their schema's default. The caller must refuse
// the part of the object that has such a field.
func UnknownFields(o metav1.Object) []string {
	return strings.Fields(o.GetAnnotations()[UnknownFieldsAnnotation])
}
