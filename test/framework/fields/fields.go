// Package fields finds the fields of a struct that a function ignores. Tests use it so that a new
// field cannot be forgotten in one of the stages that must handle it.
package fields

import "reflect"

// Ignored returns the paths, such as "CORS.MaxAge", of the exported fields of T that have no effect on
// stage. A field has an effect if clearing it in one of the examples changes the result, so a field
// that no example sets is ignored too. In a slice, only the first element is cleared.
//
// examples must return new values each time.
func Ignored[T any](examples func() []*T, stage func(*T) any) (ignored []string) {
	for _, field := range leaves(reflect.TypeFor[T](), leaf{}) {
		hasEffect := false
		originals := examples()
		for i, changed := range examples() {
			field.clear(reflect.ValueOf(changed))
			if !reflect.DeepEqual(stage(originals[i]), stage(changed)) {
				hasEffect = true
			}
		}
		if !hasEffect {
			ignored = append(ignored, field.path)
		}
	}
	return ignored
}

// leaf is a field that has no fields of its own.
type leaf struct {
	path string
	// indexes holds the number of the field in each struct on the path.
	indexes []int
}

func leaves(t reflect.Type, parent leaf) (all []leaf) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct {
		for i := range t.NumField() {
			if field := t.Field(i); field.IsExported() {
				all = append(all, leaves(field.Type, parent.child(field.Name, i))...)
			}
		}
	}
	if len(all) == 0 {
		return []leaf{parent}
	}
	return all
}

func (l leaf) child(name string, index int) leaf {
	if l.path != "" {
		name = l.path + "." + name
	}
	return leaf{path: name, indexes: append(l.indexes[:len(l.indexes):len(l.indexes)], index)}
}

// clear sets the field in v to its zero value, unless a nil pointer or an empty slice is on the way.
func (l leaf) clear(v reflect.Value) {
	for _, index := range l.indexes {
		for v.Kind() != reflect.Struct {
			switch {
			case v.Kind() == reflect.Pointer && !v.IsNil():
				v = v.Elem()
			case v.Kind() == reflect.Slice && v.Len() > 0:
				v = v.Index(0)
			default:
				return
			}
		}
		v = v.Field(index)
	}
	v.SetZero()
}
