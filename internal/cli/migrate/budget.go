package migrate

import (
	"cmp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// validateRoute runs the proxies' validation on the Route that the agent would create for Ingress c, and returns what
// they would refuse. It also registers the Route for checkBudget.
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

// checkBudget blocks the hosts of the Ingresses that would not fit a Tenant's default budget for Envoy's resources.
// validateRoute must have run for all Ingresses.
func (h *hostCheck) checkBudget() {
	h.admission.Decide()
	for _, c := range h.candidates {
		fit := h.admission.Result(nameOf(c.ing))
		cause := cmp.Or(fit.Rejection, fit.Warning)
		if cause == "" {
			continue
		}
		for host := range c.hosts {
			h.result(c, host).add(c.finding(Blocked, "With Fairlead's default budget, %s", cause))
		}

		if fit.Route == nil {
			continue
		}
		for _, host := range fit.Route.Hosts {
			if lb.RefusesHost(host.Rules) {
				h.denyHost(c, host.Name)
			}
		}
	}
}
