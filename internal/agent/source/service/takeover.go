package service

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
)

// delayTakeover leaves the previous cluster's LoadBalancer l as it is while this cluster cannot serve s. It then
// reduces set to the TargetGroups, and adds the cause to want.Problems.
func (r *adapter) delayTakeover(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, want *Desired, set *syncer.Objects) error {
	if syncer.RestrictsClients(&l.Spec, &want.Spec) {
		return nil
	}

	cause, err := r.whyNotServable(ctx, s, l, want)
	if err != nil {
		return err
	}
	if cause == "" {
		// The targets are ready, so the LoadBalancer need not keep its previous ones for a while.
		set.Primary = r.loadBalancer(Key(s), *want, l)
		set.Fallback = nil
		return nil
	}

	if want.Fronts {
		set.Dependencies = nil // Both clusters use the same TargetGroup, so a write would move the traffic.
	}
	wait := r.DelayTakeover(cause)
	*set = syncer.Objects{Dependencies: set.Dependencies, RequeueAfter: syncer.Soonest(set.RequeueAfter, wait.RequeueAfter)}
	want.Problems = append(want.Problems, servicespec.Problem{
		Reason:   wait.Problem.Reason,
		Message:  wait.Problem.Message,
		Fatal:    true,
		External: true,
		Quiet:    wait.Routine,
	})
	return nil
}

// whyNotServable returns why this cluster cannot serve the traffic of s as want describes, or "".
func (r *adapter) whyNotServable(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, want *Desired) (string, error) {
	endpoints, err := podtargets.SlicesOf(ctx, r.Tenant, s)
	if err != nil {
		return "", err
	}
	if want.Fronts {
		return whyNotFronted(s, l, podtargets.PodStateOf(endpoints)), nil
	}

	backend := syncer.Backend{
		Name:     "Service " + Key(s).String(),
		Selector: want.Spec.Selector.MatchLabels,
		Pods:     podtargets.PodStateOf(endpoints),
	}
	if port, found := probedPort(s); found && v1alpha1.NamesNodes(backend.Selector) {
		backend.NodePort = podtargets.NewNodePort(s, port, endpoints)
	}
	if cause := r.WhyNotServable(ctx, l, backend); cause != "" {
		return cause, nil
	}

	isPublished := publicationOf(s, r.filter.PublishMode(s)) == publishedForDirect
	if want.forwarding.state == stateDirect && elapsedWhile(&r.publishedDirect, Key(s), isPublished) < switchDelay {
		return "kube-proxy has not had time to accept the address for direct forwarding", nil
	}
	return "", nil
}

// whyNotFronted returns why proxies cannot forward to the load balancer that this cluster has for s, or "".
func whyNotFronted(s *v1.Service, l *clusterv1.LoadBalancer, pods syncer.PodState) string {
	switch {
	case len(s.Status.LoadBalancer.Ingress) == 0:
		return "the Service has no address from this cluster's own load balancer; check that controller"
	case pods != syncer.PodsReady && !syncer.HasIdleBackends(l):
		return "the Service has no ready endpoint in this cluster"
	}
	return ""
}
