package provider

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/sdk/contract"
)

// targetObserver reads the state of a LoadBalancer's targets from the status of the provider's
// custom resource.
type targetObserver struct {
	loadBalancer *clusterv1.LoadBalancer
	class        *v1alpha1.LoadBalancerClass
	readTargets  func(context.Context, *clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass) (*TargetReport, string, error)
}

// Targets implements backend.Backend.
func (k *Backend) Targets(req backend.TargetRequest) backend.TargetObserver {
	return &targetObserver{loadBalancer: req.LoadBalancer, class: req.Class, readTargets: k.ReadTargets}
}

// State implements backend.TargetObserver. It requests polling, because the manager may not be
// watching the provider's custom resources yet.
func (*targetObserver) State() backend.ObserverState {
	return backend.ObserverState{RequeueAfter: backend.TargetPollInterval}
}

// Observe implements backend.TargetObserver. It looks up each target in the provider's status by
// name and address, and ignores a status that predates the target's latest change.
func (o *targetObserver) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entryOf func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	report, explanation, err := o.readTargets(ctx, o.loadBalancer, o.class)
	if err != nil {
		return nil, err
	}
	return func(at int) targetstate.TargetObservation {
		s := targetstate.TargetObservation{Observer: "the provider", WaitReason: explanation}
		if report == nil {
			return s
		}
		s.Observer = report.Name
		t := &g.Spec.Targets[at]
		if seen := report.Generation(g); seen < entryOf(t).Generation {
			s.WaitReason = fmt.Sprintf("the provider has observed TargetGroup %s at generation %d, but the current generation is %d", g.Name, seen, g.Generation)
			return s
		}
		m, known := report.Find(t.Name, t.PrimaryAddress())
		switch {
		case !known:
			s.WaitReason = fmt.Sprintf("the provider reports no status for target %s", t.Name)
		case g.IsDraining(at):
			s.Drained = m.State == contract.StateRemoved || m.State == contract.StateDisabled
			s.WaitReason = strings.TrimSpace(fmt.Sprintf("the provider reports target %s as %s. %s", t.Name, m.State, m.Message))
		case m.State == contract.StateActive:
			s.Live, s.Healthy = 1, 1
		case m.State == contract.StateUnhealthy:
			s.Live, s.Unhealthy, s.UnhealthyReason = 1, 1, strings.TrimSuffix(strings.TrimSpace(report.Name+": the health check failed. "+m.Message), ".")
		default:
			s.Live = 1 // The provider is still adding the target.
		}
		return s
	}, nil
}
