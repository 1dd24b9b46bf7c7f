package migrate

import (
	"cmp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/ingressnginx"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// validateRoute returns what the proxies would refuse in the Route of c, and adds that Route to the budget.
func (h *hostCheck) validateRoute(c *candidate, preview ingressnginx.Preview) (findings []Finding) {
	route := &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Namespace: "tenant", Name: nameOf(c.ing), CreationTimestamp: c.ing.CreationTimestamp},
		Spec:       preview.Route,
	}
	model, problems := translate.PreviewRoute(route)
	if model != nil {
		request := translate.RouteCandidate(route, model, nil)
		request.Namespace = c.ing.Namespace
		h.admission.Set(request)
	}

	if preview.Rejected || len(preview.DeniedHosts) > 0 {
		return nil // The Ingress already has a finding with the cause.
	}
	for _, problem := range problems {
		findings = append(findings, c.finding(Blocked, "The proxies would not apply all of it: %s", problem.Message))
	}
	return findings
}

// checkBudget reports what the proxies would reject if the cluster were a Tenant with the default quota.
func (h *hostCheck) checkBudget() {
	h.admission.Decide()
	for _, c := range h.candidates {
		verdict := h.admission.Verdict(nameOf(c.ing))
		cause := cmp.Or(verdict.Rejection, verdict.Warning)
		if cause == "" {
			continue
		}
		for host := range c.hosts {
			h.result(c, host).add(c.finding(Blocked, "With Fairlead's default budget, %s", cause))
		}

		if verdict.Route == nil {
			continue
		}
		for _, host := range verdict.Route.Hosts {
			if lb.RefusesHost(host.Rules) {
				h.denyHost(c, host.Name)
			}
		}
	}
}
