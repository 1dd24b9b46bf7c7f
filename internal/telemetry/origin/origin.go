// Package origin attributes the traffic of hub objects to the objects that users know.
package origin

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/telemetry"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxOriginBytes fits a kind, a namespace and a name. Tenants can write longer annotations.
const maxOriginBytes = 400

// ObjectOf returns the Object to which the traffic of a hub object belongs. kind is lb.KindLoadBalancer
// or lb.KindRoute. Several hub objects can have the same Object.
func ObjectOf(kind string, object metav1.Object) telemetry.Object {
	tenant := object.GetNamespace()
	origin := v1alpha1.OriginOf(object)
	if origin.Namespace == "" || !isPlain(object.GetAnnotations()[v1alpha1.AnnotationOrigin]) {
		return telemetry.Object{Tenant: tenant, Kind: kind, Name: object.GetName()}
	}
	return telemetry.Object{Tenant: tenant, Kind: string(origin.Kind), Namespace: origin.Namespace, Name: origin.Name}
}

// isPlain reports whether a tenant's annotation is short, and safe to print on a terminal.
func isPlain(origin string) bool {
	return len(origin) <= maxOriginBytes && !strings.ContainsFunc(origin, func(r rune) bool { return r <= ' ' || r > '~' })
}
