// Package migrate predicts what changes if Fairlead replaces ingress-nginx, MetalLB or kube-vip. It
// only reads, and needs no Fairlead installation.
//
// It implements "fairlead migrate check". Start with Check, whose input comes from ReadCluster or ReadFiles. Check
// first plans a class, which is a Fairlead IngressClass with parameters, for each ingress-nginx installation (a
// controller). It then previews each Ingress (a candidate) with the agent's own translation. Each difference becomes
// a Finding of a class, host, Service or Gateway API object.
package migrate

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
)

// State says whether something can move to Fairlead.
type State string

const (
	// Ready means that the check found no difference, apart from notes.
	Ready State = "ready"
	// Note is only the state of a Finding. It concerns unusual requests, and leaves its host ready.
	Note State = "note"
	// Changes means that it can move, but behaves differently or needs a setting.
	Changes State = "changes"
	// Blocked means that it would stop working or lose a protection.
	Blocked State = "blocked"
)

// Finding is one difference or obstacle.
type Finding struct {
	State State `json:"state"`
	// Object is the kind, namespace and name of the cause.
	Object  string `json:"object"`
	Message string `json:"message"`
	// Difference names the row of docs/reference/nginx-differences.md that the finding stands for, if any.
	Difference ingressnginx.DifferenceID `json:"difference,omitempty"`
}

// Result is the result for a host, a Service, a control plane or a class. Its state is that of its worst finding.
// For a host, that includes the findings of its class that concern it.
type Result struct {
	Name  string `json:"name"`
	State State  `json:"state"`
	// Class is the IngressClass of Fairlead to which a host moves.
	Class string `json:"class,omitempty"`
	// Replaces names the controller whose settings a class has.
	Replaces string `json:"replaces,omitempty"`
	// Ingresses lists the Ingresses of a host, which must move together.
	Ingresses []string  `json:"ingresses,omitempty"`
	Findings  []Finding `json:"findings,omitempty"`
}

func (r *Result) add(findings ...Finding) {
	for _, f := range findings {
		if !slices.Contains(r.Findings, f) {
			r.Findings = append(r.Findings, f)
		}
		r.worsen(f.State)
	}
}

// worsen sets the state, unless the current one is worse.
func (r *Result) worsen(state State) {
	if r.State != Blocked && state != Ready && state != Note {
		r.State = state
	}
}

func newFinding(state State, object, format string, args ...any) Finding {
	return Finding{State: state, Object: object, Message: fmt.Sprintf(format, args...)}
}

// Report is the result of Check.
type Report struct {
	// OK is true if nothing is blocked, and no important input was skipped.
	OK       bool     `json:"ok"`
	Classes  []Result `json:"classes"`
	Hosts    []Result `json:"hosts"`
	Services []Result `json:"services"`
	// ControlPlanes has an entry for each control plane endpoint, named by its host and port.
	ControlPlanes []Result `json:"controlPlanes,omitempty"`
	// Moves lists the Ingresses that no blocked host holds back, in the order in which to copy them.
	Moves []Move `json:"moves"`
	// GatewayAPI holds Gateways, routes, and the policies of other implementations.
	GatewayAPI []GatewayResult `json:"gatewayAPI,omitempty"`
	// Manifests holds the IngressClasses and IngressClassParameters that the results assume.
	Manifests []any `json:"manifests,omitempty"`
	// Notes says what could not be checked.
	Notes []string `json:"notes,omitempty"`
	// Skipped lists the input that was not checked.
	Skipped []Skipped `json:"skipped,omitempty"`
}

// Check computes the report of "migrate check": whether each ingress-nginx host, Gateway, Service of type
// LoadBalancer and control plane endpoint can move to Fairlead unchanged, changes its behavior, or is blocked.
// The report also has the classes that replace ingress-nginx, and notes on what was not checked.
func Check(objects *Objects) Report {
	plan := planClasses(objects)
	hosts, moves := checkHosts(objects, plan.classes)
	r := Report{
		Classes:  []Result{},
		Hosts:    hosts,
		Moves:    moves,
		Services: checkServices(objects),

		ControlPlanes: checkControlPlanes(objects),
	}
	for _, c := range plan.classes {
		r.Classes = append(r.Classes, c.result)
		r.Manifests = append(r.Manifests, c.manifests...)
	}

	r.Skipped = objects.Skipped
	_, important := countSkipped(r.Skipped)
	r.OK = important == 0 && countState(slices.Concat(r.Classes, r.Hosts, r.Services, r.ControlPlanes), Blocked) == 0

	r.addGateways(objects)
	if len(r.Hosts)+len(r.Services)+len(r.GatewayAPI)+len(r.ControlPlanes) == 0 {
		r.Notes = append(r.Notes, "Nothing was checked. There is no Ingress of ingress-nginx, no Gateway, no Service of type LoadBalancer "+
			"and no control plane endpoint.")
	}
	if len(r.Services) > 0 {
		r.Notes = append(r.Notes, "The hub's address pools were not checked. They must contain the addresses that Services keep, "+
			"and have the names that Services request.")
	}
	if len(r.Services) > 0 && len(plan.running) > 0 {
		r.Notes = append(r.Notes, "A class replaces the Service of its controller. Ignore that Service's findings unless you keep ingress-nginx.")
	}
	if plan.foreign > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("Ingresses of Fairlead or of other controllers were not checked: %d.", plan.foreign))
	}
	if len(r.Hosts) == 0 {
		return r
	}
	if plan.assumesDefaults {
		r.Notes = append(r.Notes, "The files have no controller, so the check assumes the defaults for its missing settings. "+
			"Those may restrict access; check the cluster before you move a host.")
	}
	if objects.Secrets == nil {
		r.Notes = append(r.Notes, "Secrets were not checked. That needs a cluster, and the permission to list its Secrets.")
	}
	return r
}

func countState(results []Result, state State) int {
	n := 0
	for _, r := range results {
		if r.State == state {
			n++
		}
	}
	return n
}

// WriteText prints the report for people.
func (r Report) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	writeResults(p, "Class", r.Classes)
	writeResults(p, "Host", r.Hosts)
	writeResults(p, "Service", r.Services)
	writeResults(p, controlPlaneKind, r.ControlPlanes)
	writeGatewayResults(p, r.GatewayAPI)
	writeSkipped(p, r.Skipped)
	for _, note := range r.Notes {
		p.Line("Note: %s", note)
	}

	const summary = "%s: %d ready, %d with changes, %d blocked"
	p.Line(summary, "Hosts", countState(r.Hosts, Ready), countState(r.Hosts, Changes), countState(r.Hosts, Blocked))
	p.Line(summary, "Services", countState(r.Services, Ready), countState(r.Services, Changes), countState(r.Services, Blocked))
	if planes := r.ControlPlanes; len(planes) > 0 {
		p.Line(summary, "Control planes", countState(planes, Ready), countState(planes, Changes), countState(planes, Blocked))
	}
	writeGatewaySummary(p, summary, r.GatewayAPI)
	writeSkippedSummary(p, r.Skipped)
	return p.Err()
}

// writeSharedFindings shortens the report by printing, once and with a number, each message that occurs at least
// three times. It maps those messages to the text that replaces them, such as "see Host finding 1".
func writeSharedFindings(p *output.Printer, kind string, results []Result) map[string]string {
	const minShared = 3
	counts := map[string]int{}
	references := map[string]string{}
	for _, r := range results {
		for _, f := range r.Findings {
			counts[f.Message]++
			if counts[f.Message] == minShared {
				title := fmt.Sprintf("%s finding %d", kind, len(references)+1)
				references[f.Message] = "see " + title
				p.Line("%s: %s", title, f.Message)
				p.Line("")
			}
		}
	}
	return references
}

// writeResults prints the result and the findings for each class, host or Service. kind is the word that starts each
// entry.
func writeResults(p *output.Printer, kind string, results []Result) {
	references := writeSharedFindings(p, kind, results)
	for _, r := range results {
		title := kind + " " + r.Name
		if r.Name == unlistedHosts {
			title += " (default backends and rules without a host)"
		}
		p.Line("%s: %s", title, r.State)
		if r.Class != "" {
			p.Line("  Class %s", r.Class)
		}
		if r.Replaces != "" {
			p.Line("  Replaces %s", r.Replaces)
		}
		for _, name := range r.Ingresses {
			p.Line("  Ingress %s", name)
		}
		for _, f := range r.Findings {
			message := cmp.Or(references[f.Message], f.Message)
			if f.Object == title {
				p.Line("  %s: %s", f.State, message)
			} else {
				p.Line("  %s: %s: %s", f.State, f.Object, message)
			}
		}
		p.Line("")
	}
}
