package cli_test

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/cli/status"
)

func TestOutputEscapesControlCharacters(t *testing.T) {
	const odd = "node-1\x1b[2J\x1b]0;title\a\u202eexe\r\n\u0085\u200b\x00 узел ☃"
	reports := map[string]func(*strings.Builder) error{
		"explain": func(b *strings.Builder) error {
			return (&explain.Explanation{Subject: odd, Stages: []output.Stage{{Name: odd, State: output.Broken, Reason: "R", Message: odd, Fix: odd, Evidence: []output.Evidence{{State: output.Broken, Text: odd}}}}}).WriteText(b)
		},
		"check": func(b *strings.Builder) error {
			return (&check.Report{Checks: []check.Result{{Area: "agents", Object: odd, State: output.Warning, Message: odd, Fix: odd}}}).WriteText(b)
		},
		"status": func(b *strings.Builder) error {
			return (&status.Overview{Problems: []status.Problem{{Object: odd, Reason: odd, Message: odd}}}).WriteText(b, time.Now(), status.Wide)
		},
	}
	for name, write := range reports {
		var b strings.Builder
		if err := write(&b); err != nil {
			t.Fatal(err)
		}
		if strings.ContainsAny(b.String(), "\x1b\a\r\x00\u0085\u202e\u200b") || !strings.Contains(b.String(), `exe\r\n\u0085`) || !strings.Contains(b.String(), `node-1\x1b[2J`) || !strings.Contains(b.String(), "узел ☃") {
			t.Errorf("%s prints %q", name, b.String())
		}
	}
}
