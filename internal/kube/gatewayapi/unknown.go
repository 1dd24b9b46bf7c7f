package gatewayapi

// The CRDs of another release can have fields that the Go types lack, such as the filters of a listener in
// Gateway API 1.7. A typed client drops them silently, although they may require a login. This file records
// their paths in the object first.

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// unknownAnnotation holds paths, separated by spaces. It is invalid for the same reason as unreadableAnnotation.
const unknownAnnotation = "unknown fields"

// UnknownFields returns the paths of the fields of o's spec that the Go type lacks, such as
// "spec.listeners[1].filters". It omits those that have their schema's default. The caller must refuse
// the part of the object that has such a field.
func UnknownFields(o metav1.Object) []string {
	return strings.Fields(o.GetAnnotations()[unknownAnnotation])
}

// IsClientAnnotation reports whether this package adds the annotation with that key. A cache must keep it.
func IsClientAnnotation(key string) bool {
	return key == unreadableAnnotation || key == unknownAnnotation
}

// unknownField is a field that has been removed from an object.
type unknownField struct {
	path string
	// schemaPath is path without its indexes.
	schemaPath string
	value      any
}

// removeUnknown removes the fields for which goType has no place from a value, and returns them. They come
// from another release of Gateway API. A typed client would drop them silently although they may restrict
// access, so the caller records their paths.
func removeUnknown(at unknownField, goType reflect.Type) (removed []unknownField) {
	switch goType.Kind() {
	case reflect.Pointer:
		return removeUnknown(at, goType.Elem())

	case reflect.Slice:
		entries, _ := at.value.([]any)
		for i, entry := range entries {
			child := unknownField{path: fmt.Sprintf("%s[%d]", at.path, i), schemaPath: at.schemaPath, value: entry}
			removed = append(removed, removeUnknown(child, goType.Elem())...)
		}

	case reflect.Struct:
		fields, _ := at.value.(object)
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			child := unknownField{path: at.path + "." + name, schemaPath: at.schemaPath + "." + name, value: fields[name]}
			if known := typeOfField(goType, name); known != nil {
				removed = append(removed, removeUnknown(child, known)...)
			} else {
				removed = append(removed, child)
				delete(fields, name)
			}
		}
	}
	return removed
}

// typeOfField takes the JSON name of a field, and returns nil if the struct lacks it.
func typeOfField(structType reflect.Type, jsonName string) reflect.Type {
	for _, field := range reflect.VisibleFields(structType) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name == jsonName {
			return field.Type
		}
	}
	return nil
}

// schemaFunc returns the schema of a kind's CRD, or nil if it is not available.
type schemaFunc func() (*fieldSchema, error)

// markUnknown removes the unknown fields of o's spec, and lists them in unknownAnnotation. The API server
// adds a new field's default to every existing object, so an upgrade of the CRDs must not refuse those.
func (k kind) markUnknown(o object, readSchema schemaFunc) error {
	spec := unknownField{path: "spec", schemaPath: "spec", value: o["spec"]}
	var paths []string
	for _, field := range removeUnknown(spec, typeOfField(k.goType, "spec")) {
		schema, err := readSchema()
		if err != nil {
			return fmt.Errorf("reading CRD %s for the default of %s: %w", k.crdName(), field.path, err)
		}
		if !schema.lookUp(field.schemaPath).isDefault(field.value) {
			paths = append(paths, field.path)
		}
	}

	if len(paths) > 0 {
		annotate(o, unknownAnnotation, strings.Join(paths, " "))
	}
	return nil
}

// schemaReader reads the CRDs that describe the objects in responses. It is safe for concurrent use.
type schemaReader struct {
	client func() (client.Client, error)

	mu sync.Mutex
	// known holds the last definition of each kind, so that an unchanged CRD is not downloaded again.
	known map[string]*definition
}

func newSchemaReader(cfg *rest.Config) *schemaReader {
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(CRDKind(), meta.RESTScopeRoot)
	newClient := func() (client.Client, error) { return client.New(cfg, client.Options{Mapper: mapper}) }
	return &schemaReader{client: sync.OnceValues(newClient), known: map[string]*definition{}}
}

// read returns the current schema of a kind's CRD, from which markUnknown learns the defaults of unknown fields. It
// returns nil if the CRD is deleted, or if the user may not read it.
func (r *schemaReader) read(ctx context.Context, k kind) (*fieldSchema, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	known := r.known[k.name]
	r.mu.Unlock()

	current, err := readDefinition(ctx, c, k, known)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.known[k.name] = current
	return current.schema, nil
}
