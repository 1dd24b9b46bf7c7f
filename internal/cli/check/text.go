package check

import (
	"io"
	"strings"

	"fairlead.dev/fairlead/internal/cli/output"
)

// WriteText prints the checks grouped by area, with a suggested fix below each problem.
func (r *Report) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	area, width, bad, warnings, skipped := "", 0, 0, 0, 0
	for _, c := range r.Checks {
		width = max(width, len(c.Area))
	}
	for _, c := range r.Checks {
		shown := ""
		if c.Area != area {
			area, shown = c.Area, c.Area
		}
		switch {
		case c.State.IsFailing():
			bad++
		case c.State == output.Warning:
			warnings++
		case c.State == output.Skipped && c.Fix != "":
			skipped++
		}
		p.Line("%-*s  %s %s: %s%s", width, shown, c.State.Symbol(), c.Object, c.Message, output.FormatSince(r.Now, c.State, c.Since))
		if c.Fix != "" && c.State != output.OK {
			p.Line("%s→ %s", strings.Repeat(" ", width+4), c.Fix)
		}
	}
	if skipped > 0 {
		p.Line("%s skipped.", output.Count(skipped, "check"))
	}
	switch {
	case bad > 0:
		p.Line("%d of %s failed.", bad, output.Count(len(r.Checks), "check"))
	case warnings > 0:
		p.Line("Checks passed with %s.", output.Count(warnings, "warning"))
	default:
		p.Line("Checks passed.")
	}
	return p.Err()
}
