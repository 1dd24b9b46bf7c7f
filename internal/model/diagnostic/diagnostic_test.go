package diagnostic

import (
	"strings"
	"testing"
)

func TestFormatting(t *testing.T) {
	names := []string{"a", "b", "c"}
	for _, c := range []struct{ got, want string }{
		{Truncate("aé", 3), "aé"},
		{Truncate("aé", 2), "a…"},
		{Sentence(""), ""},
		{Sentence("no targets"), "No targets."},
		{Sentence("spec.ports is empty."), "spec.ports is empty."},
		{Sentence(strings.Repeat("X", 1001) + ". Fix it."), strings.Repeat("X", 988) + "…. Fix it."},
		{List(names, 3), "a, b, c"},
		{List(names, 2), "a, b and 1 more"},
		{Clauses(names, 2), "a; b; 1 more"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
