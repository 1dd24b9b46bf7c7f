package diagnostic_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

func TestArgumentReplacesWhatShellsInterpret(t *testing.T) {
	for _, value := range []string{"node-1", "ip-10-0-0-1.internal", "2001:db8::1", "HTTPRoute"} {
		if got := diagnostic.Argument(value, "NAME"); got != value {
			t.Errorf("Argument(%q) = %q, want it unchanged", value, got)
		}
	}
	for _, value := range []string{"", "$(id)", "a;id", "a b", "a`id`", "a\n", "--kubeconfig=x", "-n", "a>b", "a|b", "*"} {
		if got := diagnostic.Argument(value, "NAME"); got != "NAME" {
			t.Errorf("Argument(%q) = %q, want the placeholder", value, got)
		}
	}
}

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
