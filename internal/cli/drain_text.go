package cli

import (
	"fmt"
	"io"
)

// WriteText prints the plan or result of a drain.
func (d *Drain) WriteText(w io.Writer) error {
	p := &printer{w: w}
	p.line("%s", d.Subject)
	var targets, lbs [][]string
	for _, t := range d.Targets {
		targets = append(targets, []string{t.Name, t.Address, t.State, fmt.Sprint(t.OpenConnections)})
	}
	for _, l := range d.LoadBalancers {
		lbs = append(lbs, []string{l.Namespace, l.Name, l.Origin + l.Route, fmt.Sprint(l.Before), fmt.Sprint(l.After), fmt.Sprintf("%d%%", l.ShiftedPercent), formatDrainTimeout(l.DrainTimeout)})
	}
	p.table("TARGET ADDRESS STATE CONNECTIONS", targets)
	p.table("NAMESPACE LOADBALANCER SERVICE TARGETS AFTER SHIFTED DRAIN-TIMEOUT", lbs)
	p.line("")
	switch d.State {
	case DrainPlanned:
		p.line("TARGETS and AFTER count the active targets before and after the drain. SHIFTED is the share of new connections that move to other targets.")
		p.line("Dry run: nothing was changed.")
	case DrainRejected:
		p.line("✗ Rejected: %s.", d.Message)
		p.line("  → %s", d.Fix)
	case DrainDraining:
		p.line("… Not drained yet: %s.", d.Message)
		if d.Fix != "" {
			p.line("  → %s", d.Fix)
		}
	case DrainUnknown:
		p.line("✗ Drain status unknown: %s.", d.Message)
		p.line("  → %s", d.Fix)
	case DrainDrained:
		p.line("✓ Drained: %s.", d.Message)
	case DrainUndone:
		p.line("✓ %s.", d.Message)
	}
	return p.err
}
