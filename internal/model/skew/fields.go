package skew

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Field is a field of an object in decoded JSON.
type Field struct {
	// Path is like spec.virtualHosts[0].rules. SchemaPath is the same without indexes and map keys.
	Path, SchemaPath string
	Value            any
}

// RemoveUnknown deletes the fields that a struct type lacks from one section of an object, such as "spec", and
// returns them in a stable order. It returns nil if the type lacks the whole section.
func RemoveUnknown(object map[string]any, section string, goType reflect.Type) []Field {
	known, found := jsonFields(goType)[section]
	if !found {
		return nil
	}
	return removeUnknown(Field{Path: section, SchemaPath: section, Value: object[section]}, known.Type)
}

func removeUnknown(at Field, goType reflect.Type) (removed []Field) {
	switch goType.Kind() {
	case reflect.Pointer:
		return removeUnknown(at, goType.Elem())

	case reflect.Slice:
		entries, _ := at.Value.([]any)
		for i, entry := range entries {
			child := Field{Path: fmt.Sprintf("%s[%d]", at.Path, i), SchemaPath: at.SchemaPath, Value: entry}
			removed = append(removed, removeUnknown(child, goType.Elem())...)
		}

	case reflect.Map:
		entries, _ := at.Value.(map[string]any)
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			child := Field{Path: at.Path + "[*]", SchemaPath: at.SchemaPath, Value: entries[key]}
			removed = append(removed, removeUnknown(child, goType.Elem())...)
		}

	case reflect.Struct:
		fields, _ := at.Value.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			child := Field{Path: at.Path + "." + name, SchemaPath: at.SchemaPath + "." + name, Value: fields[name]}
			if known, found := jsonFields(goType)[name]; found {
				removed = append(removed, removeUnknown(child, known.Type)...)
			} else {
				removed = append(removed, child)
				delete(fields, name)
			}
		}
	}
	return removed
}

// jsonFields returns the fields of a struct type by their JSON names, including those of inlined structs.
var jsonFields = memoize(func(structType reflect.Type) map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for _, field := range reflect.VisibleFields(structType) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			fields[name] = field
		}
	}
	return fields
})

// memoize caches the results of a pure function. During an upgrade, a reader inspects every object in the hub.
func memoize[K comparable, V any](compute func(K) V) func(K) V {
	var results sync.Map
	return func(key K) V {
		result, found := results.Load(key)
		if !found {
			result, _ = results.LoadOrStore(key, compute(key))
		}
		return result.(V)
	}
}
