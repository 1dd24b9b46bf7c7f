package provider

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/provider/contract"
)

// targetObserver reads the state of a LoadBalancer's targets from its provider object.
type provided struct {
	of      *clusterv1.LoadBalancer
	class   *v1alpha1.LoadBalancerClass
	members func(context.Context, *clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass) (*Members, string, error)
}

// Targets implements backend.Backend.
func (k *Kinds) Targets(req backend.TargetRequest) backend.TargetObserver {
	return &provided{of: req.LoadBalancer, class: req.Class, members: k.Members}
}

// State polls, because the kind may not be watched yet.
func (*provided) State() backend.ObserverState {
	return backend.ObserverState{RequeueAfter: backend.TargetPollInterval}
}

// Observe implements backend.TargetObserver. It uses a reported state only if the provider has
// observed the target's latest change and both the name and the address match.
func (o *provided) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) lifecycle.Sight, error) {
	said, why, err := o.members(ctx, o.of, o.class)
	if err != nil {
		return nil, err
	}
	return func(at int) lifecycle.Sight {
		s := lifecycle.Sight{By: "the provider", Waits: why}
		if said == nil {
			return s
		}
		s.By = said.Name
		t := &g.Spec.Targets[at]
		if seen := said.Generation(g); seen < entered(t).Generation {
			s.Waits = fmt.Sprintf("the provider has observed TargetGroup %s at generation %d, but the current generation is %d", g.Name, seen, g.Generation)
			return s
		}
		m, known := said.Of(t.Name, t.ServedAddress())
		switch {
		case !known:
			s.Waits = fmt.Sprintf("the provider reports no status for target %s", t.Name)
		case g.Drains(at):
			s.Gone = m.State == contract.StateRemoved || m.State == contract.StateDisabled
			s.Waits = strings.TrimSpace(fmt.Sprintf("the provider reports target %s as %s. %s", t.Name, m.State, m.Message))
		case m.State == contract.StateActive:
			s.Live, s.Healthy = 1, 1
		case m.State == contract.StateUnhealthy:
			s.Live, s.Unhealthy, s.Why = 1, 1, strings.TrimSuffix(strings.TrimSpace(said.Name+": the health check failed. "+m.Message), ".")
		default:
			s.Live = 1 // The provider is still adding the target.
		}
		return s
	}, nil
}
