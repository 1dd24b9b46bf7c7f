package envoy

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// templateFormat returns the Envoy format string for a valid template.
func templateFormat(template lb.Template) string {
	parts, _ := template.Parts()
	var format strings.Builder
	for _, part := range parts {
		format.WriteString(partFormat(part))
	}
	return format.String()
}

// partFormat returns the Envoy format string for one part of a template, such as a header's value: a variable
// of the request, or escaped literal text. It has no format for a single query parameter, because Envoy would
// decode line breaks in it.
func partFormat(part lb.TemplatePart) string {
	switch part.Variable {
	case lb.VariableScheme:
		return shortHeaderFormat("X-FORWARDED-PROTO")
	case lb.VariableHost:
		return shortHeaderFormat(":AUTHORITY")
	case lb.VariablePort:
		return shortHeaderFormat("X-FORWARDED-PORT")
	case lb.VariableMethod:
		return shortHeaderFormat(":METHOD")
	case lb.VariablePath:
		return "%PATH(NQ:ORIG_OR_PATH)%"
	case lb.VariableURI:
		return "%PATH(WQ:ORIG_OR_PATH)%"
	case lb.VariableQuery:
		return "%QUERY_PARAMS(ORIG)%"
	case lb.VariableClient:
		return "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"
	case lb.VariableUser:
		return userFormat
	case lb.VariableHeader:
		if part.IsShort() {
			return shortHeaderFormat(storedHeader(part.Name))
		}
		return "%REQ(" + storedHeader(part.Name) + ")%"
	default:
		return escapeFormat(part.Text)
	}
}

// shortHeaderFormat reads a header whose valid values are short. See lb.TemplatePart.IsShort.
func shortHeaderFormat(name string) string {
	return fmt.Sprintf("%%REQ(%s):%d%%", name, lb.MaxShortValueBytes)
}

// storedHeader returns the name under which Envoy keeps a request header.
func storedHeader(name string) string {
	if strings.EqualFold(name, "host") {
		return ":authority"
	}
	return name
}
