package gateway

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// policyReports collects where a policy is used, and with which problems. The result does not depend on the
// order in which routes are added and removed.
type policyReports struct {
	model     *model
	subject   reference
	byGateway map[*gateway]*gatewayReports
}

// gatewayReports holds the reports of a Gateway and its routes. The nil route stands for the Gateway.
type gatewayReports struct {
	users    sets.Set[*route]
	problems map[*route]*diagnostic.Problem
}

func (m *model) newPolicyReports(kind string, o client.Object) policyReports {
	return policyReports{model: m, subject: reference{kind, keyOf(o)}, byGateway: map[*gateway]*gatewayReports{}}
}

// report records, for the policy's status.ancestors, that route r uses the policy on Gateway g. It keeps the first
// problem of each route. r is nil if g itself uses the policy, and problem may be nil.
func (p *policyReports) report(g *gateway, r *route, problem *diagnostic.Problem) {
	reports := p.byGateway[g]
	if reports == nil {
		reports = &gatewayReports{users: sets.New[*route](), problems: map[*route]*diagnostic.Problem{}}
		p.byGateway[g] = reports
	}
	if problem != nil && reports.problems[r] == nil {
		reports.problems[r] = problem
	}
	if reports.users.Has(r) {
		return
	}

	reports.users.Insert(r)
	p.model.affected.Insert(p.subject)
	r.onRemoval(func() {
		reports.users.Delete(r)
		delete(reports.problems, r)
		p.model.affected.Insert(p.subject)
	})
}

func (p *policyReports) isUsedBy(g *gateway) bool {
	return p.byGateway[g] != nil && len(p.byGateway[g].users) > 0
}

// problemOn returns the problem to show in the policy's status.ancestors entry for g, or nil. The entry has
// room for one, so it prefers the problem of the Gateway itself, and then that of its oldest route.
func (p *policyReports) problemOn(g *gateway) *diagnostic.Problem {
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
