package skew

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"regexp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "sigs.k8s.io/json"
)

// AnnotationUnknown holds an Unknown as JSON. A process sets it only on its own copy of an object.
const AnnotationUnknown = "fairlead.dev/unknown-fields"

// These are values of Unknown.Reader.
const (
	Agent    = "the agent"
	Manager  = "the manager"
	Provider = "the provider"
)

// Unknown describes the fields that were dropped when an object was decoded. The zero value means none.
type Unknown struct {
	// Reader names the component that lacks the fields, such as "proxy edge-1".
	Reader string `json:"reader,omitempty"`
	// Required is the path of the first spec field without which the reader must not serve traffic.
	Required string `json:"required,omitempty"`
	// Ignored is the path of the first spec field that the reader must report as ignored.
	Ignored string `json:"ignored,omitempty"`
	// InSpec and InStatus are true if that section has any unknown field.
	InSpec   bool `json:"inSpec,omitempty"`
	InStatus bool `json:"inStatus,omitempty"`
}

// Setting returns the path of the most important field that the reader must report, or "".
func (u Unknown) Setting() string { return cmp.Or(u.Required, u.Ignored) }

// Find returns what was dropped when the JSON in data was decoded into o, which must point to a struct.
func Find(data []byte, o metav1.Object, reader string) (Unknown, error) {
	var object map[string]any
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &object); err != nil {
		return Unknown{}, err
	}
	kind := reflect.TypeOf(o).Elem()
	inSpec := RemoveUnknown(object, "spec", kind)
	u := Unknown{
		InSpec:   len(inSpec) > 0,
		InStatus: len(RemoveUnknown(object, "status", kind)) > 0,
	}

	exempt := exemptionsOf(o)
	for _, field := range inSpec {
		switch e, found := exempt.lookUp(field, reader); {
		case !found:
			u.Required = cmp.Or(u.Required, field.Path)
		case e.Warn:
			u.Ignored = cmp.Or(u.Ignored, field.Path)
		}
	}
	if u.Setting() != "" {
		u.Reader = reader
	}
	return u, nil
}

// UnknownOf returns what SetUnknown has recorded.
func UnknownOf(o metav1.Object) Unknown {
	text := o.GetAnnotations()[AnnotationUnknown]
	if text == "" {
		return Unknown{}
	}

	var u Unknown
	if err := json.Unmarshal([]byte(text), &u); err != nil {
		return Unknown{Reader: "a component", Required: "spec"}
	}
	return u
}

// SetUnknown records u on a process's own copy of an object. The zero value removes the record.
func SetUnknown(o metav1.Object, u Unknown) {
	text := ""
	if u != (Unknown{}) {
		text = format(u)
	}
	setAnnotation(o, AnnotationUnknown, text)
}

// AgentLacks returns the setting in v1alpha1.AnnotationAgentLacks, or "". Tenants control that annotation and
// administrators read the result, so a malformed value is replaced.
func AgentLacks(o metav1.Object) string {
	setting := o.GetAnnotations()[v1alpha1.AnnotationAgentLacks]
	if setting != "" && !settingPattern.MatchString(setting) {
		return "a setting"
	}
	return setting
}

var settingPattern = regexp.MustCompile(`^spec[A-Za-z0-9.*\[\]]{0,200}( of the [A-Za-z]{1,40})?$`)

// SameEffect reports whether unknown fields affect the traffic of two versions of an object in the same way.
func SameEffect(a, b metav1.Object) bool {
	x, y := UnknownOf(a), UnknownOf(b)
	return x.Required == y.Required && x.Ignored == y.Ignored && AgentLacks(a) == AgentLacks(b)
}

// setAnnotation removes the annotation if value is "". It copies the map, which objects may share.
func setAnnotation(o metav1.Object, key, value string) {
	if o.GetAnnotations()[key] == value {
		return
	}

	annotations := map[string]string{}
	maps.Copy(annotations, o.GetAnnotations())
	if value == "" {
		delete(annotations, key)
	} else {
		annotations[key] = value
	}
	o.SetAnnotations(annotations)
}
