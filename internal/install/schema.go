package install

import (
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// maxQuotedBytes limits the names and keys in messages, because they can come from an untrusted API server.
const maxQuotedBytes = 320

// fieldSchema is a node in the OpenAPI schema of a CRD. It is nil for an unknown field.
type fieldSchema map[string]any

// storedSpec returns the storage version of a CRD's kind, and the schema of its spec.
func storedSpec(definition *unstructured.Unstructured) (schema.GroupVersionKind, fieldSchema) {
	var kind schema.GroupVersionKind
	kind.Group, _, _ = unstructured.NestedString(definition.Object, "spec", "group")
	kind.Kind, _, _ = unstructured.NestedString(definition.Object, "spec", "names", "kind")

	versions, _, _ := unstructured.NestedSlice(definition.Object, "spec", "versions")
	for _, v := range versions {
		version, _ := v.(map[string]any)
		if isStored, _ := version["storage"].(bool); isStored {
			kind.Version, _ = version["name"].(string)
			return kind, fieldSchema(version).child("schema").child("openAPIV3Schema").field("spec")
		}
	}
	return kind, nil
}

func (s fieldSchema) child(key string) fieldSchema {
	child, _ := s[key].(map[string]any)
	return child
}

// field returns the schema of an object's field or a map's value.
func (s fieldSchema) field(name string) fieldSchema {
	if property := s.child("properties").child(name); property != nil {
		return property
	}
	return s.child("additionalProperties")
}

// covers reports whether s has every field of other, at any depth. If not, replacing a CRD's schema other with s
// could prune fields of stored objects.
func (s fieldSchema) covers(other fieldSchema) bool {
	if s == nil || other == nil {
		return other == nil
	}

	for name := range other.child("properties") {
		if !s.field(name).covers(other.field(name)) {
			return false
		}
	}
	return s.child("items").covers(other.child("items")) &&
		s.child("additionalProperties").covers(other.child("additionalProperties"))
}

// visitUnknown calls visit with the path of each field in value that s lacks. It ignores invalid
// values, because they must not block an upgrade.
func (s fieldSchema) visitUnknown(value any, path string, visit func(path string)) {
	if s == nil {
		visit(path)
		return
	}

	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			s.field(name).visitUnknown(value[name], path+"."+diagnostic.Truncate(name, maxQuotedBytes), visit)
		}
	case []any:
		for i, item := range value {
			s.child("items").visitUnknown(item, fmt.Sprintf("%s[%d]", path, i), visit)
		}
	}
}
