package gatewayapi

// The schemas of the CRDs accept values that do not fit the Go types, such as a time in lower case or, before
// Kubernetes 1.36, an integer with more than 32 bits. A typed client fails a whole list or watch for one such
// value, so this file removes them from each object first.

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	kjson "sigs.k8s.io/json"
)

// unknownTime is the value that the CRDs use in their default conditions.
const unknownTime = "1970-01-01T00:00:00Z"

// decodesCompletely reports whether a typed client can read every field of an object of kind k.
func (k kind) decodesCompletely(encoded []byte) bool {
	unknown, err := kjson.UnmarshalStrict(encoded, reflect.New(k.goType).Interface(), kjson.DisallowUnknownFields)
	return err == nil && len(unknown) == 0
}

// fits reports whether a typed client can read o, apart from unknown fields.
func (k kind) fits(o any) bool {
	encoded, err := json.Marshal(o)
	return err == nil && utiljson.Unmarshal(encoded, reflect.New(k.goType).Interface()) == nil
}

// makeReadable removes the values of a Gateway API object that do not fit its Go type, because one such value
// would fail a whole list or watch. It records a removal in an annotation, so that the object is refused.
// Other controllers write parts of the status, so a value there is replaced and does not count against the
// object.
func (k kind) makeReadable(o object) {
	if k.fits(o) {
		return
	}

	var removed []string
	for _, name := range slices.Sorted(maps.Keys(o)) {
		r := repair{usePlaceholders: name == "status"}
		r.field(o, name, name, k.fits)
		if !r.usePlaceholders {
			removed = append(removed, r.removed...)
		}
	}
	if len(removed) > 0 {
		annotate(o, skew.UnreadableAnnotation, removed[0])
	}
}

func annotate(o object, key, value string) {
	u := unstructured.Unstructured{Object: o}
	annotations := map[string]string{key: value}
	maps.Copy(annotations, u.GetAnnotations())
	u.SetAnnotations(annotations)
}

// fitFunc reports whether an object is readable if it has only the given value, at a certain path.
type fitFunc func(value any) bool

// repair finds unreadable values by decoding ever smaller parts of an object. It therefore needs no
// knowledge of the fields, and cannot disagree with the decoder.
type repair struct {
	// usePlaceholders keeps required times and numbers, without which the API server would refuse a status.
	usePlaceholders bool
	// removed holds the paths of the removed values.
	removed []string
}

// field repairs or removes a field of parent.
func (r *repair) field(parent object, name, path string, parentFits fitFunc) {
	fits := func(value any) bool { return parentFits(object{name: value}) }
	if repaired, keep := r.value(parent[name], path, fits); keep {
		parent[name] = repaired
	} else {
		delete(parent, name)
	}
}

// value returns value without the parts that the Go type cannot decode, such as an integer that is too large. It
// descends into objects and lists to remove as little as possible, and returns false if the whole value must go.
func (r *repair) value(value any, path string, fits fitFunc) (repaired any, keep bool) {
	if fits(value) {
		return value, true
	}

	if fields, ok := value.(object); ok && fits(object{}) {
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			r.field(fields, name, path+"."+name, fits)
		}
		return fields, true
	}
	if entries, ok := value.([]any); ok && fits([]any{}) {
		return r.entries(entries, path, fits), true
	}

	if r.usePlaceholders {
		for _, placeholder := range []any{int64(0), unknownTime} {
			if fits(placeholder) {
				return placeholder, true
			}
		}
	}
	r.removed = append(r.removed, path)
	return nil, false
}

// entries repairs each entry of a list, and omits those that cannot be made readable.
func (r *repair) entries(entries []any, path string, listFits fitFunc) []any {
	fits := func(entry any) bool { return listFits([]any{entry}) }
	kept := []any{}
	for i, entry := range entries {
		if repaired, keep := r.value(entry, fmt.Sprintf("%s[%d]", path, i), fits); keep {
			kept = append(kept, repaired)
		}
	}
	return kept
}
