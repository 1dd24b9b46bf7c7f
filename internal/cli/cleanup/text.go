package cleanup

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"fairlead.dev/fairlead/internal/cli/output"
)

func (l *Line) String() string {
	if l.Namespace == "" {
		return "Node " + l.Name
	}
	return fmt.Sprintf("Machine %s/%s", l.Namespace, l.Name)
}

// summary returns a count such as "2 Machines and 1 Node".
func (l *Result) summary() string {
	nodes := 0
	for i := range l.Machines {
		if l.Machines[i].Namespace == "" {
			nodes++
		}
	}
	out := output.Count(len(l.Machines)-nodes, "Machine")
	if nodes > 0 {
		out += " and " + output.Count(nodes, "Node")
	}
	return out
}

func (l *Line) compare(o *Line) int {
	return cmp.Or(cmp.Compare(l.Namespace, o.Namespace), cmp.Compare(l.Name, o.Name))
}

// WriteText prints the plan or result of "fairlead manager cleanup", which removes the hooks and annotations
// that an uninstalled manager left on Machines and Nodes.
func (l *Result) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	var rows [][]string
	for _, m := range l.Machines {
		deleting := "-"
		if m.Deleting {
			deleting = "pending"
		}
		rows = append(rows, []string{m.Namespace, m.Name, string(m.State), deleting, strings.Join(m.RemovedKeys, ", ")})
	}
	p.Table("NAMESPACE NAME STATE DELETION KEYS", rows)
	if len(rows) > 0 {
		p.Line("")
	}
	switch l.State {
	case Planned:
		p.Line("Dry run: would clean up %s.", l.summary())
	case Rejected:
		p.Line("✗ Rejected: %s.", l.Message)
		p.Line("  → %s", l.Fix)
	case Incomplete:
		p.Line("✗ Cleanup incomplete: %s.", l.Message)
		p.Line("  → %s", l.Fix)
	case Done:
		p.Line("✓ Done: %s.", l.Message)
	}
	return p.Err()
}
