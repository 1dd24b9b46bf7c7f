package diagnostic_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

func TestAdviceForUnreachableProxiesSurvivesShortening(t *testing.T) {
	long := strings.Repeat("n", 63)
	for arguments, names := range map[string][]string{
		"a":   {"a"},
		"a b": {"b", "a", "b"},
		long:  {long, "x", "y"},
	} {
		got := diagnostic.Shorten(strings.Repeat("A cause. ", 40)+diagnostic.Sentence(diagnostic.UnreachableProxies(names...)), 300)
		if want := " off and run `kubectl fairlead fence " + arguments + "`."; !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want the suffix %q", got, want)
		}
	}
}
