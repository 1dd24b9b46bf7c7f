package ingressnginx

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestSnippetChangesTheCompressionOfTheClass(t *testing.T) {
	for snippet, want := range map[string]string{"": "&{[gzip]}", "brotli on;": "&{[gzip br]}", "gzip off;": "<nil>"} {
		in := Input{Main: newIngress("a.test Prefix / web", "configuration-snippet="+snippet)}
		in.Class.Compression = &v1alpha1.Compression{Encodings: []v1alpha1.Encoding{v1alpha1.EncodingGzip}}
		if got := fmt.Sprint(translateIngress(in).hosts[0].Rules[0].Compression); got != want {
			t.Errorf("%q: got %s, want %s", snippet, got, want)
		}
	}
}
