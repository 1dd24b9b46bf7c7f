package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
)

func (l *CleanupLine) String() string {
	if l.Namespace == "" {
		return "Node " + l.Name
	}
	return fmt.Sprintf("Machine %s/%s", l.Namespace, l.Name)
}

// summary returns a count such as "2 Machines and 1 Node".
func (l *Cleanup) summary() string {
	nodes := 0
	for i := range l.Machines {
		if l.Machines[i].Namespace == "" {
			nodes++
		}
	}
	out := count(len(l.Machines)-nodes, "Machine")
	if nodes > 0 {
		out += " and " + count(nodes, "Node")
	}
	return out
}

func (l *CleanupLine) compare(o *CleanupLine) int {
	return cmp.Or(cmp.Compare(l.Namespace, o.Namespace), cmp.Compare(l.Name, o.Name))
}

// WriteText prints the plan or result of a cleanup.
func (l *Cleanup) WriteText(w io.Writer) error {
	p := &printer{w: w}
	var rows [][]string
	for _, m := range l.Machines {
		deleting := "-"
		if m.Deleting {
			deleting = "pending"
		}
		rows = append(rows, []string{m.Namespace, m.Name, string(m.State), deleting, strings.Join(m.RemovedKeys, ", ")})
	}
	p.table("NAMESPACE NAME STATE DELETION KEYS", rows)
	if len(rows) > 0 {
		p.line("")
	}
	switch l.State {
	case CleanupPlanned:
		p.line("Dry run: would clean up %s.", l.summary())
	case CleanupRejected:
		p.line("✗ Rejected: %s.", l.Message)
		p.line("  → %s", l.Fix)
	case CleanupIncomplete:
		p.line("✗ Cleanup incomplete: %s.", l.Message)
		p.line("  → %s", l.Fix)
	case CleanupDone:
		p.line("✓ Done: %s.", l.Message)
	}
	return p.err
}
