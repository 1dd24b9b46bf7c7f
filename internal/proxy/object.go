package proxy

import (
	"maps"
	"reflect"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/resourceversion"
)

// Object is an object of the hub.
type Object interface {
	metav1.Object
	runtime.Object
}

// Key names an object within its resource.
type Key struct{ Namespace, Name string }

func keyOf(o metav1.Object) Key { return Key{o.GetNamespace(), o.GetName()} }

// Change is an object that is new or different, or gone (Object nil).
type Change struct {
	Resource Resource
	Key      Key
	Object   Object
}

// handTo tells a Builder.
func (c Change) handTo(b Builder) {
	if c.Object != nil {
		b.Set(c.Object)
		return
	}
	gone := c.Resource.New()
	gone.SetNamespace(c.Key.Namespace)
	gone.SetName(c.Key.Name)
	b.Delete(gone)
}

// Versions is a resource version for each resource; "" where nothing was listed yet.
type Versions [resources]string

// ByName returns the versions that are set, keyed by resource name.
func (v Versions) ByName() v1alpha1.ResourceVersions {
	out := v1alpha1.ResourceVersions{}
	for r := range resources {
		if v[r] != "" {
			out[r.String()] = v[r]
		}
	}
	return out
}

// newer reports whether resource version a is later than b, of the same resource. The empty
// version precedes all others. Client.UID rejects a hub whose versions are not integers.
func newer(a, b string) bool {
	if b == "" {
		return a != ""
	}
	c, err := resourceversion.CompareResourceVersion(a, b)
	return err == nil && c > 0
}

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// strip takes away what nothing is built from, so that it is neither kept nor
// compared. o is not shared with anybody yet.
func strip(r Resource, o Object) {
	o.SetManagedFields(nil)
	delete(o.GetAnnotations(), lastApplied)
	kinds[r].trim(o)
}

// servedAlike says that nothing that is built from differs: a write to
// somebody's status, or to the managed fields, changes no traffic.
func servedAlike(a, b Object) bool {
	return a.GetUID() == b.GetUID() &&
		a.GetGeneration() == b.GetGeneration() &&
		(a.GetDeletionTimestamp() == nil) == (b.GetDeletionTimestamp() == nil) &&
		maps.Equal(a.GetLabels(), b.GetLabels()) &&
		maps.Equal(a.GetAnnotations(), b.GetAnnotations()) &&
		reflect.DeepEqual(statusOf(a), statusOf(b))
}

// quotaOf is what a TargetGroup's status says that matters here: who is within the Tenant's quota, and whether that was judged.
func quotaOf(g *v1alpha1.TargetGroup) v1alpha1.TargetGroupStatus {
	s := v1alpha1.TargetGroupStatus{WithinQuota: g.Status.WithinQuota, BeyondQuota: g.Status.BeyondQuota}
	if len(s.WithinQuota) == 0 && s.BeyondQuota == 0 {
		s.TargetCount = min(g.Status.TargetCount, 1) // translate.Admit only checks for zero.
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
