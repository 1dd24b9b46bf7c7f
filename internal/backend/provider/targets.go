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

// provided object of a provider kind is the witness of the LoadBalancer that it implements.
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

// Observe returns what the object's status says of a TargetGroup's targets. It counts where it was made from the TargetGroup as the target stands in it
// now, and is said of that name and address.
func (o *provided) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) lifecycle.Sight, error) {
	said, why, err := o.members(ctx, o.of, o.class)
	if err != nil {
		return nil, err
	}
	return func(at int) lifecycle.Sight {
		s := lifecycle.Sight{By: "its provider", Waits: why}
		if said == nil {
			return s
		}
		s.By = said.Name
		t := &g.Spec.Targets[at]
		if seen := said.Generation(g); seen < entered(t).Generation {
			s.Waits = fmt.Sprintf("it has seen TargetGroup %s of generation %d, and that is of %d", g.Name, seen, g.Generation)
			return s
		}
		m, known := said.Of(t.Name, t.ServedAddress())
		switch {
		case !known:
			s.Waits = fmt.Sprintf("it doesn't speak of %s", t.Name)
		case g.Drains(at):
			s.Gone = m.State == contract.StateRemoved || m.State == contract.StateDisabled
			s.Waits = strings.TrimSpace(fmt.Sprintf("%s is %s there. %s", t.Name, m.State, m.Message))
		case m.State == contract.StateActive:
			s.Live, s.Healthy = 1, 1
		case m.State == contract.StateUnhealthy:
			s.Live, s.Unhealthy, s.Why = 1, 1, strings.TrimSuffix(strings.TrimSpace(said.Name+": it fails its check. "+m.Message), ".")
		default:
			s.Live = 1 // on its way in
		}
		return s
	}, nil
}
