package routespec

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Precedence returns the spec.precedence of the Routes for o. It sorts objects from oldest to newest, and then by name.
func Precedence(o metav1.Object) string {
	return o.GetCreationTimestamp().UTC().Format("2006-01-02T15:04:05Z/") + o.GetNamespace() + "/" + o.GetName()
}
