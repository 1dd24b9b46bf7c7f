package drain

import (
	"fmt"
	"io"

	"fairlead.dev/fairlead/internal/cli/output"
)

// WriteText prints the plan or result of a drain.
func (d *Result) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	p.Line("%s", d.Subject)
	var targets, lbs [][]string
	for _, t := range d.Targets {
		targets = append(targets, []string{t.Name, t.Address, t.State, fmt.Sprint(t.OpenConnections)})
	}
	for _, l := range d.LoadBalancers {
		lbs = append(lbs, []string{l.Namespace, l.Name, l.Origin + l.Route, fmt.Sprint(l.Before), fmt.Sprint(l.After), fmt.Sprintf("%d%%", l.ShiftedPercent), formatDrainTimeout(l.DrainTimeout)})
	}
	p.Table("TARGET ADDRESS STATE CONNECTIONS", targets)
	p.Table("NAMESPACE LOADBALANCER SERVICE TARGETS AFTER SHIFTED DRAIN-TIMEOUT", lbs)
	p.Line("")
	switch d.State {
	case Planned:
		p.Line("TARGETS and AFTER count the active targets before and after the drain. SHIFTED is the share of new connections that move to other targets.")
		p.Line("Dry run: nothing was changed.")
	case Rejected:
		p.Line("✗ Rejected: %s.", d.Message)
		p.Line("  → %s", d.Fix)
	case Draining:
		p.Line("… Not drained yet: %s.", d.Message)
		if d.Fix != "" {
			p.Line("  → %s", d.Fix)
		}
	case Unknown:
		p.Line("✗ Drain status unknown: %s.", d.Message)
		p.Line("  → %s", d.Fix)
	case Drained:
		p.Line("✓ Drained: %s.", d.Message)
	case Undone:
		p.Line("✓ %s.", d.Message)
	}
	return p.Err()
}
