package syncer

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ownedAnnotations are the annotations of a hub object that only the agent may set. If the desired
// object lacks one, the Writer clears it, whoever wrote it. An empty value is the same as none.
var ownedAnnotations = []string{
	v1alpha1.AnnotationMultiCluster, // Only the owner of the tenant's object can consent.
	v1alpha1.AnnotationTakenOver,
	v1alpha1.AnnotationAwaitsPublication,
	v1alpha1.AnnotationForwardingRequest,
	v1alpha1.AnnotationForwardingFallback,
	v1alpha1.AnnotationProbes,
}

// CopyConsent copies the annotation that lets MultiClusterServices use a tenant's object to the
// annotations of its hub object, which must not be nil.
func CopyConsent(to map[string]string, from metav1.Object) {
	if names := from.GetAnnotations()[v1alpha1.AnnotationMultiCluster]; names != "" {
		to[v1alpha1.AnnotationMultiCluster] = names
	}
}

func sameOwnedAnnotations(a, b metav1.Object) bool {
	for _, name := range ownedAnnotations {
		if a.GetAnnotations()[name] != b.GetAnnotations()[name] {
			return false
		}
	}
	return true
}

func deleteOwnedAnnotations(obj metav1.Object) {
	for _, name := range ownedAnnotations {
		delete(obj.GetAnnotations(), name)
	}
}

// annotationsToApply returns the annotations for a server-side apply of desired. Omitting an owned
// annotation would not remove it if another client wrote it, so it is set to "" instead. current
// may be nil.
func annotationsToApply(current, desired client.Object) map[string]string {
	annotations := desired.GetAnnotations()
	if !exists(current) {
		return annotations
	}

	for _, name := range ownedAnnotations {
		if current.GetAnnotations()[name] != "" && annotations[name] == "" {
			annotations = labels.Merge(annotations, labels.Set{name: ""})
		}
	}
	return annotations
}
