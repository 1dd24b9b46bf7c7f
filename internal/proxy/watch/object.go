package watch

import (
	"maps"
	"reflect"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/resourceversion"
)

// Object is a Kubernetes API object.
type Object interface {
	metav1.Object
	runtime.Object
}

// Key identifies an object among those of the same kind.
type Key struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

func KeyOf(o metav1.Object) Key { return Key{o.GetNamespace(), o.GetName()} }

// Change is an added, updated or deleted object. Object is nil for a deletion.
type Change struct {
	Resource Resource
	Key      Key
	Object   Object
}

// Versions holds a resource version for each kind, or "" if the kind has not been listed.
type Versions [NumResources]string

// ByName returns the versions that are set, keyed by resource name.
func (v Versions) ByName() v1alpha1.ResourceVersions {
	out := v1alpha1.ResourceVersions{}
	for r := range NumResources {
		if v[r] != "" {
			out[r.String()] = v[r]
		}
	}
	return out
}

// Newer reports whether resource version a is later than b. Both must belong to the same resource
// type. The empty version precedes all others. Versions are known to be integers, because
// Client.UID returns an error for any other hub.
func Newer(a, b string) bool {
	if b == "" {
		return a != ""
	}
	c, err := resourceversion.CompareResourceVersion(a, b)
	return err == nil && c > 0
}

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// strip clears the fields of o that do not affect the proxy's configuration.
func strip(r Resource, o Object) {
	o.SetManagedFields(nil)
	if skew.UnknownOf(o).Setting() == "" {
		skew.SetUnknown(o, skew.Unknown{}) // The rest of the record concerns only the object's writer.
	}
	if o.GetNamespace() != "" { // Tenants write these objects.
		o.SetAnnotations(usedAnnotations(r, o.GetAnnotations()))
		o.SetFinalizers(nil)
		o.SetOwnerReferences(nil)
	} else {
		delete(o.GetAnnotations(), lastApplied)
	}
	skew.Declare(o, skew.OldProxy) // After a rollback, an older proxy reads this copy from the checkpoint.
	kinds[r].trim(o)
}

// usedAnnotations returns the annotations of a namespaced object that the proxy reads, cut
// to a length that no valid value reaches.
func usedAnnotations(r Resource, all map[string]string) (used map[string]string) {
	if list := all[v1alpha1.AnnotationReadyTargets]; list != "" && r == LoadBalancers {
		used = map[string]string{v1alpha1.AnnotationReadyTargets: list} // This list can be long, so it is not cut.
	}
	for _, key := range []string{
		clusterv1.MoveAnnotation, clusterv1.DisabledAnnotation, v1alpha1.AnnotationOrigin, v1alpha1.AnnotationProbes,
		v1alpha1.AnnotationAgentLacks, skew.AnnotationUnknown,
	} {
		if value, ok := all[key]; ok {
			if used == nil {
				used = map[string]string{}
			}
			used[key] = strings.Clone(strings.ToValidUTF8(value[:min(len(value), 1024)], ""))
		}
	}
	return used
}

// isEquivalent reports whether two objects produce the same proxy configuration. Both must have
// been passed to strip.
func isEquivalent(a, b Object) bool {
	return a.GetUID() == b.GetUID() &&
		a.GetGeneration() == b.GetGeneration() &&
		(a.GetDeletionTimestamp() == nil) == (b.GetDeletionTimestamp() == nil) &&
		maps.Equal(a.GetLabels(), b.GetLabels()) &&
		maps.Equal(a.GetAnnotations(), b.GetAnnotations()) &&
		reflect.DeepEqual(statusOf(a), statusOf(b))
}

// quotaStatus keeps only the status fields that show whether the Tenant's quota was evaluated and
// which targets it admits.
func quotaStatus(g *v1alpha1.TargetGroup) v1alpha1.TargetGroupStatus {
	s := v1alpha1.TargetGroupStatus{WithinQuota: g.Status.WithinQuota, OverQuota: g.Status.OverQuota}
	if len(s.WithinQuota) == 0 && s.OverQuota == 0 {
		s.TargetCount = min(g.Status.TargetCount, 1) // Record only whether there are any targets, so that a change in their number does not rebuild the configuration.
	}
	return s
}

// statusOf returns the object's status, or nil if its kind has none.
func statusOf(o Object) any {
	if status := reflect.ValueOf(o).Elem().FieldByName("Status"); status.IsValid() {
		return status.Addr().Interface()
	}
	return nil
}

// Objects holds objects by kind and key.
type Objects [NumResources]map[Key]Object

func NewObjects() (o Objects) {
	for r := range o {
		o[r] = map[Key]Object{}
	}
	return o
}

// All yields every object as a Change.
func (o *Objects) All(yield func(Change) bool) {
	for r := range NumResources {
		for k, object := range o[r] {
			if !yield(Change{r, k, object}) {
				return
			}
		}
	}
}

// Apply stores or deletes the changed object.
func (o *Objects) Apply(c Change) {
	if c.Object == nil {
		delete(o[c.Resource], c.Key)
	} else {
		o[c.Resource][c.Key] = c.Object
	}
}

// IsMoving reports whether the object is annotated as moving to another hub.
func IsMoving(o Object) bool {
	_, ok := o.GetAnnotations()[clusterv1.MoveAnnotation]
	return ok
}
