package migrate

import (
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// GatewayResult is the result for an object of Gateway API, or for a policy of another implementation.
type GatewayResult struct {
	Kind string `json:"kind"`
	Result
	// DependsOn names the objects whose findings also concern this one. Its state includes theirs.
	DependsOn []string `json:"dependsOn,omitempty"`
}

// addGateways adds the results for Gateways, routes and policies to r, using the agent's own translation. It clears
// r.OK if one is blocked, so the caller must set r.OK first.
func (r *Report) addGateways(o *Objects) {
	var converted []unstructured.Unstructured
	for _, object := range o.Others {
		copied := object.DeepCopy()
		gatewayapi.Convert(copied.Object)
		converted = append(converted, *copied)
	}
	findings := gatewaygraph.Preview(gatewaygraph.PreviewInput{
		Objects:  converted,
		Services: o.Services,
		Secrets:  o.Secrets,
		Complete: o.FromCluster,
		Tunnel:   o.Tunnel,
	})
	for _, object := range o.Others {
		found := findings["Gateway "+nameOf(&object)]
		if found != nil && object.GetKind() == "Gateway" && mayBecomePublic(tree{object.Object}) {
			found.Changes = append(found.Changes, "its name or class looks internal, but it requests no address or pool; "+
				"unless its hosts are public, set the annotation "+v1alpha1.AnnotationInternal+` to "true"`)
		}
	}

	if len(o.ForbiddenKinds) > 0 {
		message := "Gateways cannot be checked without the permission to list " + strings.Join(o.ForbiddenKinds, ", ")
		if len(findings) == 0 {
			r.Notes = append(r.Notes, diagnostic.Sentence(message))
		}
		for title, found := range findings {
			if strings.HasPrefix(title, "Gateway ") {
				found.Blockers = append(found.Blockers, message)
			}
		}
	}

	for _, title := range slices.Sorted(maps.Keys(findings)) {
		result := gatewayResult(findings, title)
		r.GatewayAPI = append(r.GatewayAPI, result)
		r.OK = r.OK && result.State != Blocked
	}
	if len(findings) > 0 {
		r.Notes = append(r.Notes, "For Gateways, the hub's address pools, the contents of certificates and passwords, "+
			"and the old controller's own configuration were not checked.")
	}
}

// mayBecomePublic reports whether a Gateway's name or class suggests that it is internal, although it requests
// no Fairlead class, pool or address. It would get an address of the default class, which may be public, so the
// report warns about it.
func mayBecomePublic(g tree) bool {
	annotations := g.stringMap("metadata.annotations")
	maps.Copy(annotations, g.stringMap("spec.infrastructure.annotations"))
	request := lbclass.RequestOf(annotations)
	class := g.text("spec.gatewayClassName")

	selectsClass := request.InternalBy() != "" || request.Named != "" || strings.HasPrefix(class, "fairlead-")
	selectsAddress := g.has("spec.addresses") || slices.ContainsFunc(slices.Collect(maps.Keys(annotations)), addressAnnotation.MatchString)
	return !selectsClass && !selectsAddress && internalName.MatchString(g.text("metadata.name")+" "+class)
}

// gatewayResult converts the findings for one Gateway API object, whose title is its kind and name, into a report
// entry. The entry is no better than the objects on which it depends.
func gatewayResult(findings map[string]*gatewaygraph.Findings, title string) GatewayResult {
	found := findings[title]
	kind, name, _ := strings.Cut(title, " ")
	r := GatewayResult{Kind: kind, Result: Result{Name: name, State: Ready}}
	for _, message := range found.Blockers {
		r.add(Finding{State: Blocked, Object: title, Message: message})
	}
	for _, message := range found.Changes {
		r.add(Finding{State: Changes, Object: title, Message: message})
	}

	for _, other := range found.DependsOn {
		if state := gatewayResult(findings, other).State; state != Ready && !slices.Contains(r.DependsOn, other) {
			r.DependsOn = append(r.DependsOn, other)
			r.worsen(state)
		}
	}
	return r
}

// writeGatewayResults prints, for "migrate check", whether each Gateway, route and policy can move to Fairlead.
// A "See" line names another object whose findings also count toward this one's state.
func writeGatewayResults(p *output.Printer, results []GatewayResult) {
	for _, r := range results {
		p.Line("%s %s: %s", r.Kind, r.Name, r.State)
		for _, f := range r.Findings {
			p.Line("  %s: %s", f.State, f.Message)
		}
		for _, other := range r.DependsOn {
			p.Line("  See %s", other)
		}
		p.Line("")
	}
}

// writeGatewaySummary prints how many Gateways, routes and policies are ready, change or are blocked. format takes
// the group's name and those three counts.
func writeGatewaySummary(p *output.Printer, format string, results []GatewayResult) {
	groups := map[string][]Result{}
	for _, r := range results {
		group := "Policies"
		if r.Kind == "Gateway" || r.Kind == "ListenerSet" {
			group = "Gateways"
		} else if strings.HasSuffix(r.Kind, "Route") {
			group = "Routes"
		}
		groups[group] = append(groups[group], r.Result)
	}

	for _, name := range slices.Sorted(maps.Keys(groups)) {
		group := groups[name]
		p.Line(format, name, countState(group, Ready), countState(group, Changes), countState(group, Blocked))
	}
}
