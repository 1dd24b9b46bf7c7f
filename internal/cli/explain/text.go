package explain

import (
	"cmp"
	"io"
	"unicode/utf8"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
)

// The explain command also supports these kinds, for which it shows no events.
const (
	kindRoute    = "Route"
	kindHostname = "Hostname"
	kindNode     = "Node"
	kindAddress  = "Address"
	kindProxy    = "Proxy"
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
	p := output.NewPrinter(w)
	p.Line("%s", e.Subject)
	width := 0
	for _, r := range e.Stages {
		width = max(width, utf8.RuneCountInString(r.Name))
	}
	for _, r := range e.Stages {
		text := r.Message
		if r.State != output.OK && r.Reason != "" {
			text = r.Reason
			if r.Message != "" {
				text += ": " + r.Message
			}
		}
		p.Line("%s %-*s  %s%s", r.State.Symbol(), width, r.Name, text, output.FormatSince(e.Now, r.State, r.Since))
		for _, ev := range r.Evidence {
			p.Line("  %-*s  %s %s%s", width, "", ev.State.Symbol(), ev.Text, output.FormatSince(e.Now, ev.State, ev.Since))
		}
		if r.Fix != "" {
			p.Line("  %-*s  → %s", width, "", r.Fix)
		}
	}
	if len(e.Advice) > 0 {
		p.Line("Advice:")
	}
	for _, step := range e.Advice {
		p.Line("- %s", step)
	}
	e.writeEvents(p)
	words := conclusionFor(e.Kind)
	connectionsFailing := e.stageWith(clusterv1.ReasonConnectionsFailing)
	httpsFailing := cmp.Or(e.stageWith(v1alpha1.ReasonNoCertificate), e.stageWith(v1alpha1.ReasonCertificateExpired))
	switch first := e.FirstFailure(); {
	case first == nil && e.Degraded:
		p.Line("%s, but a proxy has a fault; see the %q line above.", words.ok, e.stageWith(reasonProxyFault).Name)
	case first == nil && connectionsFailing != nil:
		p.Line("%s, but many connections fail; see the %q line above.", words.ok, connectionsFailing.Name)
	case first == nil && e.Partial:
		p.Line("The status in the tenant cluster shows no failure. The hub was not checked.")
	case first != nil && first.Name == requestsStageName:
		p.Line("The result is incomplete; see the %q line above.", first.Name)
	case first == nil && httpsFailing != nil:
		p.Line("%s. HTTPS has no valid certificate; see the %q line above.", words.ok, httpsFailing.Name)
	case first == nil:
		p.Line("%s.", words.ok)
	case first.Name == connectStage:
		p.Line("The load balancer is configured, but not reachable from this host.")
	case first.State == output.Waiting:
		p.Line("%s; see the %q line above.", words.waiting, first.Name)
	case e.isServing && first.Name == "process":
		p.Line("Serving, but with a fault; see the %q line above.", first.Name)
	default:
		p.Line("%s; see the %q line above.", words.broken, first.Name)
	}
	return p.Err()
}
