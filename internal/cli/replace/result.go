package replace

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/cli/output"
	"k8s.io/apimachinery/pkg/types"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// State is the outcome of the command.
type State string

const (
	// Possible is the outcome of a dry run that finds no blocker.
	Possible State = "Possible"
	// Refused means that nothing was changed.
	Refused State = "Refused"
	// AwaitingAgent means that the Tenant is bound to the new cluster, in which the user must install the agent.
	AwaitingAgent State = "AwaitingAgent"
	// Incomplete means that the old cluster still serves some objects.
	Incomplete State = "Incomplete"
	// Moved means that the new cluster serves all objects.
	Moved State = "Moved"
	// Finished means that nothing of the old cluster is left in the hub.
	Finished State = "Finished"
)

// Result is the output of the command.
type Result struct {
	Tenant string `json:"tenant"`
	State  State  `json:"state"`
	// Objects is sorted by kind, namespace and name.
	Objects []*Object `json:"objects"`
	// Conflicts holds the causes for which the move is refused even if it is forced.
	Conflicts []string `json:"conflicts,omitempty"`
	// Blockers holds those that concern no single object, and that --force overrides.
	Blockers []string `json:"blockers,omitempty"`
	// AddedCIDRs and RemovedCIDRs hold the changes to the Tenant's target ranges. A dry run only proposes them.
	AddedCIDRs   []string `json:"addedCIDRs,omitempty"`
	RemovedCIDRs []string `json:"removedCIDRs,omitempty"`
	// Notes includes what could not be compared.
	Notes []string `json:"notes,omitempty"`
	// NextSteps holds lines for a shell.
	NextSteps []string `json:"nextSteps,omitempty"`
}

// Cluster names one of the two clusters.
type Cluster string

// The values of Object.ServedBy.
const (
	OldCluster Cluster = "Old"
	NewCluster Cluster = "New"
)

// Object describes a Service, Ingress, Gateway, ListenerSet or route.
type Object struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// ServedBy is omitted for an object that only the new cluster has.
	ServedBy Cluster `json:"servedBy,omitempty"`
	// Blockers says what would stop working or lose a restriction. Changes holds the other differences.
	Blockers []string `json:"blockers,omitempty"`
	Changes  []string `json:"changes,omitempty"`

	// WaitsFor says why an object without a blocker has not moved, although the Tenant is bound to the new cluster.
	WaitsFor string `json:"waitsFor,omitempty"`

	// missing is true if the new cluster has no such object.
	missing bool
	// idle is true if a backend gets no traffic in either cluster. The agent must not wait for it.
	idle bool
}

func (o *Object) String() string { return fmt.Sprintf("%s %s/%s", o.Kind, o.Namespace, o.Name) }

func (o *Object) ref() ref {
	return ref{Kind: o.Kind, Key: types.NamespacedName{Namespace: o.Namespace, Name: o.Name}}
}

func (o *Object) blockf(format string, args ...any) {
	appendNew(&o.Blockers, fmt.Sprintf(format, args...))
}

func (o *Object) changef(format string, args ...any) {
	appendNew(&o.Changes, fmt.Sprintf(format, args...))
}

func appendNew(list *[]string, item string) {
	if !slices.Contains(*list, item) {
		*list = append(*list, item)
	}
}

func (o *Object) isWithOldCluster() bool { return o.ServedBy == OldCluster }

// isBlocked reports whether the object has a blocker that still matters.
func (o *Object) isBlocked() bool { return o.isWithOldCluster() && len(o.Blockers) > 0 }

// Succeeded reports whether the command should exit with the code 0.
func (r *Result) Succeeded() bool { return r.State != Refused && r.State != Incomplete }

func (r *Result) notef(format string, args ...any) { appendNew(&r.Notes, fmt.Sprintf(format, args...)) }

func (r *Result) countObjects(matches func(*Object) bool) int {
	return len(slices.DeleteFunc(slices.Clone(r.Objects), func(o *Object) bool { return !matches(o) }))
}

// WriteText prints the result for people. If all is false, it omits the objects without a problem.
func (r *Result) WriteText(w io.Writer, all bool) error {
	p := output.NewPrinter(w)
	for _, o := range r.Objects {
		if all || o.isBlocked() || o.WaitsFor != "" {
			writeObject(p, o)
		}
	}
	for _, problem := range slices.Concat(r.Conflicts, r.Blockers) {
		p.Line("✗ %s", problem)
	}
	if len(r.AddedCIDRs) > 0 && (all || r.State != Refused) {
		p.Line("The move adds the target CIDRs %s. If other hosts are in them, choose narrower ones with --target-cidr.", strings.Join(r.AddedCIDRs, ", "))
	}
	for _, note := range r.Notes {
		p.Line("Note: %s", note)
	}

	p.Line("%s", r.summary())
	for _, step := range r.NextSteps {
		p.Line("  %s", step)
	}
	return p.Err()
}

func writeObject(p *output.Printer, o *Object) {
	switch {
	case o.isBlocked() || o.WaitsFor != "":
		p.Line("✗ %s", o)
	case o.ServedBy == NewCluster:
		p.Line("✓ %s (moved)", o)
	default:
		p.Line("✓ %s", o)
	}
	for _, blocker := range o.Blockers {
		p.Line("    blocked: %s", blocker)
	}
	if o.WaitsFor != "" {
		p.Line("    waiting: %s", o.WaitsFor)
	}
	for _, change := range o.Changes {
		p.Line("    changes: %s", change)
	}
}

func (r *Result) summary() string {
	remaining := r.countObjects((*Object).isWithOldCluster)
	blocked := r.countObjects((*Object).isBlocked)
	switch {
	case r.State == Possible && blocked > 0:
		return fmt.Sprintf("✓ With --force, the move can start, although %d of %s have a blocker.", blocked, output.Count(remaining, "object"))
	case r.State == Possible:
		return fmt.Sprintf("✓ The new cluster can take over %s.", output.Count(remaining, "object"))
	case r.State == Refused && len(r.Conflicts) > 0:
		return "✗ The cluster cannot be replaced, even with --force. Nothing was changed."
	case r.State == Refused:
		return "✗ Some traffic would stop or lose a restriction. Nothing was changed. Fix the causes above, or add --force."
	case r.State == AwaitingAgent:
		return "The old cluster keeps serving, without updates, until the new one has an agent. Run these commands now:"
	case r.State == Incomplete:
		return fmt.Sprintf("✗ The old cluster still serves %s, without updates. Fix the causes above, and repeat the command.",
			output.Count(remaining, "object"))
	case r.State == Moved:
		return fmt.Sprintf("✓ The new cluster serves Tenant %s. To go back, swap the contexts. Otherwise, run:", r.Tenant)
	case len(r.NextSteps) > 0:
		return fmt.Sprintf("✓ Replaced the cluster of Tenant %s. To remove the rest of the old agent:", r.Tenant)
	}
	return fmt.Sprintf("✓ Replaced the cluster of Tenant %s.", r.Tenant)
}
