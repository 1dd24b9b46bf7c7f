package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
)

// formatDuration formats d like kubectl's AGE column.
func formatDuration(d time.Duration) string { return duration.HumanDuration(d) }

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Kinds that the explain command supports.
const (
	kindService      = "Service"
	kindLoadBalancer = "LoadBalancer"
	kindIngress      = "Ingress"
	kindRoute        = "Route"
	kindHostname     = "Hostname"
	kindNode         = "Node"
	kindAddress      = "Address"
	kindProxy        = "Proxy"
)

// conclusion holds the last line of an explanation for each outcome.
type conclusion struct{ ok, waiting, broken string }

func conclusionFor(kind string) conclusion {
	switch kind {
	case kindNode:
		return conclusion{"Receiving new connections", "Not receiving new connections", "Not receiving connections as expected"}
	case kindProxy:
		return conclusion{"Serving the current configuration", "Not serving the current configuration yet", "Not serving the current configuration"}
	}
	return conclusion{"Served", "Not served yet", "Not served correctly"}
}

// WriteText prints the explanation with one line per stage.
func (e *Explanation) WriteText(w io.Writer) error {
	p := &printer{w: w}
	p.line("%s", e.Subject)
	width := 0
	for _, r := range e.Stages {
		width = max(width, utf8.RuneCountInString(r.Name))
	}
	for _, r := range e.Stages {
		text := r.Message
		if r.State != OK && r.Reason != "" {
			text = r.Reason
			if r.Message != "" {
				text += ": " + r.Message
			}
		}
		p.line("%s %-*s  %s%s", r.State.Symbol(), width, r.Name, text, e.since(r.State, r.Since))
		for _, ev := range r.Evidence {
			p.line("  %-*s  %s %s%s", width, "", ev.State.Symbol(), ev.Text, e.since(ev.State, ev.Since))
		}
		if r.Fix != "" {
			p.line("  %-*s  → %s", width, "", r.Fix)
		}
	}
	e.writeEvents(p)
	words := conclusionFor(e.Kind)
	switch first := e.FirstFailure(); {
	case first == nil:
		p.line("%s.", words.ok)
	case first.Name == connectStage:
		p.line("The load balancer is configured, but not reachable from this host.")
	case first.State == Waiting:
		p.line("%s; see the %q line above.", words.waiting, first.Name)
	default:
		p.line("%s; see the %q line above.", words.broken, first.Name)
	}
	return p.err
}

func (e *Explanation) since(s State, t *metav1.Time) string {
	if s == OK || t == nil || t.IsZero() {
		return ""
	}
	return fmt.Sprintf(" (for %s)", formatDuration(max(e.Now.Sub(t.Time), 0)))
}

// printer writes lines until a write fails, and records that error.
type printer struct {
	w   io.Writer
	err error
}

func (p *printer) line(format string, args ...any) {
	if p.err == nil {
		_, p.err = fmt.Fprintln(p.w, trimRight(escapeUnprintable(fmt.Sprintf(format, args...))))
	}
}

// escapeUnprintable escapes control and invisible characters, so that tenant-supplied text cannot
// inject terminal escape sequences.
func escapeUnprintable(s string) string {
	var b strings.Builder
	for _, r := range s {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

func trimRight(s string) string {
	for len(s) > 0 && s[len(s)-1] == ' ' {
		s = s[:len(s)-1]
	}
	return s
}
