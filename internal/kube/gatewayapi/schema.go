package gatewayapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

// CRDKind returns the kind of CustomResourceDefinitions.
func CRDKind() schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"}
}

// definition is the part of a CRD that Fairlead needs.
type definition struct {
	resourceVersion, release string
	// uid and generation identify the CRD's spec.
	uid        types.UID
	generation int64
	// schema is that of the API version that clients use, or nil if they can use none.
	schema *fieldSchema
}

type fieldSchema struct {
	Properties map[string]*fieldSchema
	Items      *fieldSchema
	Required   []string
	Enum       []any
	Default    any
}

// readDefinition reads the release and schema of a Gateway API kind's CRD. known is the previous result, or nil. If
// the CRD has not changed, it returns known without downloading the CRD again.
func readDefinition(ctx context.Context, cluster client.Reader, k kind, known *definition) (*definition, error) {
	key := client.ObjectKey{Name: k.crdName()}
	if known != nil {
		// The CRDs are large, so ask for the metadata in the API server's cache.
		current := &metav1.PartialObjectMetadata{}
		current.SetGroupVersionKind(CRDKind())
		err := cluster.Get(ctx, key, current, &client.GetOptions{Raw: &metav1.GetOptions{ResourceVersion: "0"}})
		if err == nil && current.ResourceVersion == known.resourceVersion {
			return known, nil
		}
	}

	crd := &unstructured.Unstructured{}
	crd.SetGroupVersionKind(CRDKind())
	if err := cluster.Get(ctx, key, crd); err != nil {
		return nil, err
	}
	served, err := servedSchema(crd, k)
	if err != nil {
		return nil, err
	}
	return &definition{
		resourceVersion: crd.GetResourceVersion(),
		uid:             crd.GetUID(),
		generation:      crd.GetGeneration(),
		release:         crd.GetAnnotations()[consts.BundleVersionAnnotation],
		schema:          served,
	}, nil
}

// servedSchema returns a CRD's schema for the API version that Fairlead's clients use: v1, or else the first served
// version in k.older. It returns nil if the CRD serves none of them.
func servedSchema(crd *unstructured.Unstructured, k kind) (*fieldSchema, error) {
	encoded, err := json.Marshal(crd.Object["spec"])
	if err != nil {
		return nil, err
	}
	var spec struct {
		Versions []struct {
			Name   string
			Served bool
			Schema struct{ OpenAPIV3Schema fieldSchema }
		}
	}
	if err := json.Unmarshal(encoded, &spec); err != nil {
		return nil, err
	}

	for _, name := range append([]string{currentVersion}, k.older...) {
		for _, version := range spec.Versions {
			if version.Name == name && version.Served {
				return &version.Schema.OpenAPIV3Schema, nil
			}
		}
	}
	return nil, nil
}

// Serves reports whether a kind has a CRD with an API version that Fairlead can read.
func (i Installation) Serves(kind string) bool {
	d := i.definitions[kind]
	return d != nil && d.schema != nil
}

// SchemaChanged reports whether a kind has a CRD whose spec is not the one in previous.
func (i Installation) SchemaChanged(kind string, previous Installation) bool {
	now, before := i.definitions[kind], previous.definitions[kind]
	if now == nil {
		return false
	}
	return before == nil || now.uid != before.uid || now.generation != before.generation
}

// Prunes reports whether the API server serves a kind, but drops the field at path.
func (i Installation) Prunes(kind, path string) bool {
	return i.Serves(kind) && !i.HasField(kind, path)
}

// HasField reports whether a kind has a field. A path has no indexes, as in "spec.rules.retry".
func (i Installation) HasField(kind, path string) bool { return i.field(kind, path) != nil }

// HasValue reports whether the enumeration at path includes value.
func (i Installation) HasValue(kind, path, value string) bool {
	f := i.field(kind, path)
	return f != nil && slices.ContainsFunc(f.Enum, func(allowed any) bool { return fmt.Sprint(allowed) == value })
}

// IsOptional reports whether the object at path can omit the field with the given name.
func (i Installation) IsOptional(kind, path, name string) bool {
	f := i.field(kind, path)
	return f != nil && !slices.Contains(f.Required, name)
}

// field returns the schema of a field, that of the entries if it is a list, or nil.
func (i Installation) field(kind, path string) *fieldSchema {
	if !i.Serves(kind) {
		return nil
	}
	return i.definitions[kind].schema.lookUp(path).entry()
}

// lookUp returns the schema of the field at a path without indexes, or nil. Like the methods below, it
// accepts a nil schema.
func (f *fieldSchema) lookUp(path string) *fieldSchema {
	for name := range strings.SplitSeq(path, ".") {
		if f == nil {
			return nil
		}
		f = f.entry().Properties[name]
	}
	return f
}

// entry returns the schema of the entries if f describes a list, and otherwise f.
func (f *fieldSchema) entry() *fieldSchema {
	if f != nil && f.Items != nil {
		return f.Items
	}
	return f
}

// isDefault reports whether value is what the API server sets if a manifest omits the field.
func (f *fieldSchema) isDefault(value any) bool {
	if f == nil || f.Default == nil {
		return false
	}
	got, gotErr := json.Marshal(value)
	want, wantErr := json.Marshal(f.withDefaults(f.Default))
	return gotErr == nil && wantErr == nil && bytes.Equal(got, want)
}

// withDefaults returns a copy of value in which every omitted field has its default.
// The API server also fills in the fields inside a default value, so isDefault must compare with this form.
func (f *fieldSchema) withDefaults(value any) any {
	if f == nil {
		return value
	}
	switch value := value.(type) {
	case []any:
		entries := make([]any, len(value))
		for i, entry := range value {
			entries[i] = f.Items.withDefaults(entry)
		}
		return entries
	case object:
		fields := maps.Clone(value)
		for name, property := range f.Properties {
			field, isSet := value[name]
			if !isSet {
				field = property.Default
			}
			if field != nil {
				fields[name] = property.withDefaults(field)
			}
		}
		return fields
	}
	return value
}
