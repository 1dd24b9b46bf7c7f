package syncer

import (
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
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
	v1alpha1.AnnotationCredentialsVersion,
	v1alpha1.AnnotationForwardingRequest,
	v1alpha1.AnnotationForwardingFallback,
	v1alpha1.AnnotationProbes,
	v1alpha1.AnnotationAgentLacks,
	v1alpha1.AnnotationIdleBackends, // It applies to one takeover.
}

// withVersionAnnotations returns a copy of c.Desired with the annotations that make it safe among other versions of
// Fairlead. If the Tenant has a setting that this agent lacks, a LoadBalancer or Route is marked, so that the hub
// refuses its traffic. That setting may be a restriction that only the agent can enforce.
func (w *Writer) withVersionAnnotations(c Change) client.Object {
	desired := shallowCopy(c.Desired)
	skew.SetUnknown(desired, skew.Unknown{}) // It may be derived from a cached object.
	skew.Declare(desired, skew.OldProxy)

	switch desired.(type) {
	case *clusterv1.LoadBalancer, *v1alpha1.Route:
		if setting := w.lackedTenantSetting(c.Current); setting != "" {
			desired.SetAnnotations(labels.Merge(desired.GetAnnotations(), labels.Set{v1alpha1.AnnotationAgentLacks: setting}))
		}
	}
	return desired
}

// lackedTenantSetting returns the value of v1alpha1.AnnotationAgentLacks that the Tenant requires, or "". Until the
// Tenant has been read, an object keeps its value. current may be nil.
func (w *Writer) lackedTenantSetting(current client.Object) string {
	tenant := w.env.Defaults.Tenant()
	switch {
	case tenant == nil && exists(current):
		return current.GetAnnotations()[v1alpha1.AnnotationAgentLacks]
	case tenant != nil && skew.UnknownOf(tenant).Required != "":
		return skew.UnknownOf(tenant).Required + " of the Tenant"
	}
	return ""
}

// shallowCopy shares the maps and slices of obj, which can be large.
func shallowCopy(obj client.Object) client.Object {
	copied := reflect.New(reflect.TypeOf(obj).Elem())
	copied.Elem().Set(reflect.ValueOf(obj).Elem())
	return copied.Interface().(client.Object)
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
