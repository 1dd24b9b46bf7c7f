package output

import (
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	"sigs.k8s.io/yaml"
)

// WriteAs prints v as json or yaml.
func WriteAs(w io.Writer, form string, v any) error {
	var b []byte
	var err error
	switch form {
	case "json":
		b, err = json.MarshalIndent(v, "", "  ")
		b = append(escapeJSON(b), '\n')
	case "yaml":
		b, err = marshalYAML(v)
	default:
		return fmt.Errorf("output %q: must be json or yaml", form)
	}
	if err != nil {
		return fmt.Errorf("printing as %s: %w", form, err)
	}
	_, err = w.Write(b)
	return err
}

// WriteJSONLine prints v as JSON on one line, for commands that print a stream of values.
func WriteJSONLine(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("printing as json: %w", err)
	}
	_, err = w.Write(append(escapeJSON(b), '\n'))
	return err
}

// marshalYAML is like yaml.Marshal, which fails if a string contains a control character above U+007E.
func marshalYAML(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return yaml.JSONToYAML(escapeJSON(b))
}

// escapeJSON escapes the control and invisible characters that encoding/json leaves as they are. Tenants
// supply some of the text, and a terminal acts on such characters. The decoded value does not change.
func escapeJSON(encoded []byte) []byte {
	// Later code points contain no terminal controls, and need surrogate pairs, which YAML rejects.
	const lastEscapable = 0xffff

	out := make([]byte, 0, len(encoded))
	for _, r := range string(encoded) {
		isIndentation := r == '\n'
		if isIndentation || unicode.IsPrint(r) || r > lastEscapable {
			out = utf8.AppendRune(out, r)
		} else {
			out = fmt.Appendf(out, `\u%04x`, r)
		}
	}
	return out
}
