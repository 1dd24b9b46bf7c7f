package migrate

import (
	"maps"
	"regexp"
	"strings"
)

// maxVariableBytes limits the value of a variable.
const maxVariableBytes = 4096

// fluxVariable captures an escape, the name, a default, and the three parts of a replacement.
var fluxVariable = regexp.MustCompile(`\$(\$?)\{([A-Za-z_]\w*)(?::?[=-]((?:\$\{[^}]*\}|[^}])*)|(//?)([^/}]+)/([^}]{0,16}))?\}`)

// variables substitutes the variables of Flux.
type variables struct {
	values map[string]string
	// unknown collects the variables without a value.
	unknown map[string]bool
	// keepsUnknown is true for the settings of controllers, because a class must not contain a placeholder.
	keepsUnknown bool
}

func (r *fileReader) substituteVariables(documents []document) {
	scopes := map[*document]map[string]string{}
	// Rendered charts belong to no Kustomization, so they get the variables on which all agree.
	common := map[string]string{}
	for _, owner := range documents {
		if !owner.is(fluxKustomizeGroup, "Kustomization") {
			continue
		}
		values := map[string]string{}
		for _, ref := range owner.list("spec.postBuild.substituteFrom") {
			maps.Copy(values, referencedData(owner, ref, documents))
		}
		maps.Copy(values, owner.stringMap("spec.postBuild.substitute"))

		for _, d := range r.deployedBy(owner, owner.text("spec.path"), documents) {
			scopes[d] = values
		}
		for name, value := range values {
			if other, known := common[name]; known && other != value {
				value = ""
			}
			common[name] = value
		}
	}
	maps.DeleteFunc(common, func(_, value string) bool { return value == "" })

	reported := map[string]bool{}
	for i := range documents {
		d := &documents[i]
		if d.stringMap("metadata.annotations")[fluxKustomizeGroup+"/substitute"] == "disabled" {
			continue
		}
		v := variables{values: scopes[d], unknown: map[string]bool{}}
		v.keepsUnknown = d.kind() == "ConfigMap" || d.has("spec.template") || d.text("spec.type") == "LoadBalancer"
		if len(v.values) == 0 {
			v.values = common
		}
		d.value = v.substitute("", d.value)

		for name := range v.unknown {
			if d.affectsRouting() && !reported[name] {
				reported[name] = true
				r.skip(skipVariable, d.path, "${"+name+"} has no value", true)
			}
		}
	}
}

// substitute returns a copy of value, which belongs to the named field.
func (v variables) substitute(field string, value any) any {
	switch value := value.(type) {
	case string:
		return fluxVariable.ReplaceAllStringFunc(value, func(text string) string { return v.expand(field, text) })
	case []any:
		items := make([]any, len(value))
		for i, item := range value {
			items[i] = v.substitute(field, item)
		}
		return items
	case map[string]any:
		fields := make(map[string]any, len(value))
		for key, item := range value {
			fields[key] = v.substitute(key, item)
		}
		return fields
	}
	return value
}

func (v variables) expand(field, text string) string {
	match := fluxVariable.FindStringSubmatch(text)
	escape, name, fallback := match[1], match[2], match[3]
	operator, old, replacement := match[4], match[5], match[6]
	lower := strings.ToLower(name)

	value, known := v.values[name]
	switch {
	case escape != "":
		return text[1:]
	case known && len(value) <= maxVariableBytes && !strings.Contains(value, "${"):
	case fallback != "":
		value = tree{v.substitute(field, fallback)}.String()
	case name == lower && !strings.HasPrefix(field, "host") && !strings.Contains(name, "domain"):
		return text // nginx has the same syntax, as in ${request_uri}.
	case v.keepsUnknown && field != "name" && field != "namespace":
		v.unknown[name] = true
		return text
	default:
		value = strings.Trim(strings.ReplaceAll(lower, "_", "-"), "-")
		if strings.Contains(lower, "domain") {
			value += ".invalid"
		}
		v.unknown[name] = true
	}

	switch operator {
	case "/":
		return strings.Replace(value, old, replacement, 1)
	case "//":
		return strings.ReplaceAll(value, old, replacement)
	}
	return value
}
