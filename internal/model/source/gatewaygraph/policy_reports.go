package gatewaygraph

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// PolicyReports collects where a policy is used, and with which problems. The result does not depend on the
// order in which routes are added and removed.
type PolicyReports struct {
	graph     *Graph
	ref       ObjectRef
	byGateway map[*Gateway]*gatewayReports
}

// gatewayReports holds the reports of a Gateway and its routes. The nil route stands for the Gateway.
type gatewayReports struct {
	users    sets.Set[*Route]
	problems map[*Route]*diagnostic.Problem
}

func (gr *Graph) newPolicyReports(kind string, o Object) PolicyReports {
	return PolicyReports{graph: gr, ref: ObjectRef{kind, keyOf(o)}, byGateway: map[*Gateway]*gatewayReports{}}
}

// report records, for the policy's status.ancestors, that route r uses the policy on Gateway g. It keeps the first
// problem of each route. r is nil if g itself uses the policy, and problem may be nil.
func (p *PolicyReports) report(g *Gateway, r *Route, problem *diagnostic.Problem) {
	reports := p.byGateway[g]
	if reports == nil {
		reports = &gatewayReports{users: sets.New[*Route](), problems: map[*Route]*diagnostic.Problem{}}
		p.byGateway[g] = reports
	}
	if problem != nil && reports.problems[r] == nil {
		reports.problems[r] = problem
	}
	if reports.users.Has(r) {
		return
	}

	reports.users.Insert(r)
	p.graph.Affected.Insert(p.ref)
	r.onRemoval(func() {
		reports.users.Delete(r)
		delete(reports.problems, r)
		p.graph.Affected.Insert(p.ref)
	})
}

// IsUsedBy reports whether g or one of its routes uses the policy.
func (p *PolicyReports) IsUsedBy(g *Gateway) bool {
	return p.byGateway[g] != nil && len(p.byGateway[g].users) > 0
}

// ProblemOn returns the problem to show in the policy's status.ancestors entry for g, or nil. The entry has
// room for one, so it prefers the problem of the Gateway itself, and then that of its oldest route.
func (p *PolicyReports) ProblemOn(g *Gateway) *diagnostic.Problem {
	problems := p.byGateway[g].problems
	if len(problems) == 0 {
		return nil
	}
	if own := problems[nil]; own != nil {
		return own
	}
	oldest := slices.MinFunc(slices.Collect(maps.Keys(problems)), compareRoutes)
	return problems[oldest]
}
