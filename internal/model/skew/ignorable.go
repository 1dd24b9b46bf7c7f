package skew

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Audience is the key of the struct tags for one group of older readers.
type Audience string

const (
	// OldProxy stands for the readers of hub objects, which are proxies and managers.
	OldProxy Audience = "oldProxy"
	// OldAgent stands for the readers of a Tenant's copy.
	OldAgent Audience = "oldAgent"
)

// exemption lets a reader ignore an unknown field. Older versions read its JSON form, so a new
// property could not narrow an exemption.
type exemption struct {
	// Value limits the exemption to one value: a string as it is, or any other value in JSON.
	Value *string `json:"value,omitempty"`
	// Warn makes the reader report that it ignores the field.
	Warn bool `json:"warn,omitempty"`
	// ExceptManager is true for a field of a Tenant that agents need. A manager that lacks it cannot pass it on.
	ExceptManager bool `json:"exceptManager,omitempty"`
}

// exemptions is the content of v1alpha1.AnnotationIgnorableFields. Its keys are like Field.SchemaPath.
type exemptions map[string]exemption

// exemptionsOf returns no exemptions if the annotation is invalid.
func exemptionsOf(o metav1.Object) exemptions {
	var all exemptions
	if err := json.Unmarshal([]byte(o.GetAnnotations()[v1alpha1.AnnotationIgnorableFields]), &all); err != nil {
		return nil
	}
	return all
}

// lookUp returns the exemption that lets a reader ignore a field with its value.
func (all exemptions) lookUp(field Field, reader string) (_ exemption, found bool) {
	e, found := all[field.SchemaPath]
	if e.ExceptManager && reader == Manager {
		return exemption{}, false
	}
	return e, found && (e.Value == nil || *e.Value == format(field.Value))
}

func format(value any) string {
	if text, isString := value.(string); isString {
		return text
	}
	encoded, _ := json.Marshal(value) // It comes from JSON.
	return string(encoded)
}

// Declare lists the spec fields that older readers can ignore in an annotation of o, or removes the annotation
// if there are none. Call it before each write of the spec. o must point to a struct.
func Declare(o metav1.Object, audience Audience) {
	setAnnotation(o, v1alpha1.AnnotationIgnorableFields, declarationFor(o, audience))
}

// IsDeclared reports whether Declare would leave a hub object unchanged.
func IsDeclared(o metav1.Object) bool {
	return o.GetAnnotations()[v1alpha1.AnnotationIgnorableFields] == declarationFor(o, OldProxy)
}

// NeedsRewrite reports whether another version wrote a hub object, so that its owner must write it again even
// if the decoded spec is up to date.
func NeedsRewrite(o metav1.Object) bool { return UnknownOf(o).InSpec || !IsDeclared(o) }

func declarationFor(o metav1.Object, audience Audience) string {
	return declaration(declarationKey{kind: reflect.TypeOf(o).Elem(), audience: audience})
}

type declarationKey struct {
	kind     reflect.Type
	audience Audience
}

// declaration returns the annotation's value, or "" if no field of the kind has a tag for the audience.
var declaration = memoize(func(key declarationKey) string {
	all := taggedFields(key.kind, key.audience)
	if len(all) == 0 {
		return ""
	}
	if key.kind == reflect.TypeFor[v1alpha1.Tenant]() && key.audience == OldProxy {
		all.requireAgentsFields(taggedFields(key.kind, OldAgent))
	}
	return format(all)
})

func taggedFields(kind reflect.Type, audience Audience) exemptions {
	all := exemptions{}
	if spec, found := jsonFields(kind)["spec"]; found {
		all.addTagged("spec", spec.Type, audience)
	}
	return all
}

// requireAgentsFields sets ExceptManager for the fields that an agent cannot always ignore.
func (all exemptions) requireAgentsFields(ofAgent exemptions) {
	for path, e := range all {
		agents, found := ofAgent[path]
		e.ExceptManager = !found || agents.Value != nil && !reflect.DeepEqual(agents.Value, e.Value)
		all[path] = e
	}
}

// addTagged adds an exemption for each field below path that has a tag for the audience.
func (all exemptions) addTagged(path string, goType reflect.Type, audience Audience) {
	switch goType.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		all.addTagged(path, goType.Elem(), audience)

	case reflect.Struct:
		for name, field := range jsonFields(goType) {
			if tag, found := field.Tag.Lookup(string(audience)); found {
				all[path+"."+name] = parseTag(tag)
			}
			all.addTagged(path+"."+name, field.Type, audience)
		}
	}
}

// parseTag panics if the tag is invalid, which any test that writes the kind shows.
func parseTag(tag string) exemption {
	if value, found := strings.CutPrefix(tag, "ignore="); found {
		return exemption{Value: &value}
	}
	if tag != "ignore" && tag != "warn" {
		panic(fmt.Sprintf("invalid struct tag %q; use ignore, ignore=VALUE or warn", tag))
	}
	return exemption{Warn: tag == "warn"}
}
