package output

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
)

// MaxListedNames is the number of names after which a list in a message is truncated.
const MaxListedNames = 5

// Count returns n followed by noun, in the plural unless n is 1.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// CountAddresses is Count for the noun "address".
func CountAddresses(n int32) string {
	if n == 1 {
		return "1 address"
	}
	return fmt.Sprintf("%d addresses", n)
}

// WithArticle returns "an agent" or "a manager".
func WithArticle(component string) string {
	if component == "agent" {
		return "an " + component
	}
	return "a " + component
}

// FormatDuration formats d like kubectl's AGE column.
func FormatDuration(d time.Duration) string { return duration.HumanDuration(d) }

// FormatSince returns a suffix such as " (for 4m5s)" for a state that began at t. It returns "" if
// the state is OK or t is unknown.
func FormatSince(now time.Time, s State, t *metav1.Time) string {
	if s == OK || t == nil || t.IsZero() {
		return ""
	}
	return fmt.Sprintf(" (for %s)", FormatDuration(max(now.Sub(t.Time), 0)))
}

// Printer writes lines until a write fails, and records that error.
type Printer struct {
	w   io.Writer
	err error
}

// NewPrinter returns a Printer that writes to w.
func NewPrinter(w io.Writer) *Printer { return &Printer{w: w} }

// Err returns the error of the first write that failed.
func (p *Printer) Err() error { return p.err }

// Line prints one line, with unprintable characters escaped.
func (p *Printer) Line(format string, args ...any) {
	if p.err == nil {
		_, p.err = fmt.Fprintln(p.w, trimRight(Escape(fmt.Sprintf(format, args...))))
	}
}

// Lines is like Line, for a text that can have several lines.
func (p *Printer) Lines(text string) {
	for line := range strings.SplitSeq(text, "\n") {
		p.Line("%s", line)
	}
}

// Escape escapes control and invisible characters, so that tenant-supplied text cannot
// inject terminal escape sequences.
func Escape(s string) string {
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

// Table prints rows under the space-separated column names in head. It prints nothing if there are
// no rows.
func (p *Printer) Table(head string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(head, " ", "\t"))
	for _, r := range rows {
		for i := range r {
			r[i] = Escape(r[i])
			if r[i] == "" {
				r[i] = "-"
			}
		}
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	if err := w.Flush(); p.err == nil {
		p.err = err
	}
	p.Line("")
	for l := range strings.Lines(b.String()) {
		p.Line("%s", strings.TrimSuffix(l, "\n"))
	}
}
