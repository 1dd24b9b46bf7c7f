package kube

import (
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AnnotationOwnedKeys lists the keys of the labels and annotations that were copied from a class or a pool.
const AnnotationOwnedKeys = "fairlead.dev/class-keys"

// SetOwnedMetadata copies the labels and annotations that a class or pool specifies to a generated object. It
// records their keys in an annotation, so that a later call can remove those that are no longer wanted, and keep
// those that others have added. Afterward, neither map of o is nil.
func SetOwnedMetadata(o *metav1.ObjectMeta, labels, annotations map[string]string) {
	if o.Labels == nil {
		o.Labels = map[string]string{}
	}
	if o.Annotations == nil {
		o.Annotations = map[string]string{}
	}

	for _, key := range strings.Split(o.Annotations[AnnotationOwnedKeys], ",") {
		kind, key, _ := strings.Cut(key, ":")
		switch kind {
		case "label":
			delete(o.Labels, key)
		case "annotation":
			delete(o.Annotations, key)
		}
	}

	var keys []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		keys = append(keys, "label:"+key)
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		keys = append(keys, "annotation:"+key)
	}
	maps.Copy(o.Labels, labels)
	maps.Copy(o.Annotations, annotations)
	delete(o.Annotations, AnnotationOwnedKeys)
	if len(keys) > 0 {
		o.Annotations[AnnotationOwnedKeys] = strings.Join(keys, ",")
	}
}
