package check

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/cli/output"
)

// checkGatewayAPI reports whether the agent supports the tenant cluster's Gateway API CRDs. Problems are only
// warnings, because the cluster may have the CRDs for another controller.
func (r *Report) checkGatewayAPI(x *ClusterFacts) {
	add := func(result Result) {
		result.Area, result.Object = areaTenant, "Gateway API"
		r.add(result)
	}
	if x.GatewayAPIForbidden {
		add(Result{State: output.Skipped, Message: "no permission to get its CRDs", Fix: "Use a kubeconfig that can get CRDs."})
		return
	}

	problems := slices.Concat(x.GatewayAPI.Problems, x.GatewayAPI.Warnings)
	for _, problem := range problems {
		message, fix, _ := strings.Cut(problem, ". ")
		add(Result{State: output.Warning, Message: message, Fix: fix})
	}
	if len(problems) == 0 && x.GatewayAPI.Version != "" {
		add(Result{State: output.OK, Message: x.GatewayAPI.Version + " is supported"})
	}
}
