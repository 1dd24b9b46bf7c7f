package output

import (
	"io"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestStructuredOutputEscapesTerminalControls(t *testing.T) {
	const controls = "\x1b\x7f\u009b"
	value := map[string]string{"message": "café" + controls}

	for name, write := range map[string]func(io.Writer) error{
		"json":      func(w io.Writer) error { return WriteAs(w, "json", value) },
		"json line": func(w io.Writer) error { return WriteJSONLine(w, value) },
		"yaml":      func(w io.Writer) error { return WriteAs(w, "yaml", value) },
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			if err := write(&out); err != nil {
				t.Fatal(err)
			}
			if strings.ContainsAny(out.String(), controls) {
				t.Errorf("output %q contains a control character", out.String())
			}

			var decoded map[string]string
			if err := yaml.Unmarshal([]byte(out.String()), &decoded); err != nil || decoded["message"] != value["message"] {
				t.Errorf("output decodes to %q with error %v, want %q", decoded, err, value)
			}
		})
	}
}

func TestJSONOutputEscapesTextDirection(t *testing.T) {
	var out strings.Builder
	if err := WriteJSONLine(&out, "a\u202eb"); err != nil {
		t.Fatal(err)
	}
	if want := `"a\u202eb"` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
