package migrate

import (
	"cmp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (h *hostCheck) addToBudget(c *candidate, spec v1alpha1.RouteSpec) {
	route := &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Namespace: "tenant", Name: nameOf(c.ing), CreationTimestamp: c.ing.CreationTimestamp},
		Spec:       spec,
	}
	if model := translate.PreviewRoute(route); model != nil {
		request := translate.RouteCandidate(route, model, nil)
		request.Namespace = c.ing.Namespace
		h.admission.Set(request)
	}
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
