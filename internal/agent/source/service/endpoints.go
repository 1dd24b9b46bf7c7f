package service

import (
	"context"

	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
)

// verifyNodePortEndpoints checks the custom EndpointSlices of a Service with node port targets. kube-proxy forwards
// to whatever they list, so the caller closes the Service's ports if an endpoint is not allowed.
func (r *adapter) verifyNodePortEndpoints(ctx context.Context, s *v1.Service) (podtargets.VerifiedEndpoints, error) {
	if r.Pods == nil {
		return podtargets.VerifiedEndpoints{}, nil
	}
	from, err := podtargets.SlicesOf(ctx, r.Tenant, s)
	if err != nil {
		return podtargets.VerifiedEndpoints{}, err
	}
	return podtargets.VerifyEndpoints(ctx, r.Env, s, podtargets.CustomSlices(s, from))
}

// reportRefused reports the endpoints that a Service with Pod targets does not use. If no target is
// left, that is the Service's main problem.
func (w *Desired) reportRefused(s *v1.Service, verified podtargets.VerifiedEndpoints) {
	switch {
	case len(verified.Refused) == 0:
	case len(w.Pods) == 0:
		w.closeIfRefused(s, verified)
	default:
		w.Problems = append(w.Problems, servicespec.Problem{
			Reason:  feedback.ReasonEndpointNotAllowed,
			Message: "Some endpoints of the Service get no traffic because " + verified.Explain(s),
		})
	}
}

// closeIfRefused closes all ports if an endpoint was refused. A node port cannot leave one out.
func (w *Desired) closeIfRefused(s *v1.Service, verified podtargets.VerifiedEndpoints) {
	if len(verified.Refused) == 0 {
		return
	}
	w.Spec.Ports = nil
	w.Problems = append(w.Problems, servicespec.Problem{
		Reason:  feedback.ReasonEndpointNotAllowed,
		Message: "The Service is not served because " + verified.Explain(s),
		Fatal:   true,
	})
}
