package multicluster

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// observation is the state of the generated LoadBalancer or Route.
type observation struct {
	addresses []string
	// failure is why the object is not served as planned, and degradation is what does not work
	// although it is. Each can be nil.
	failure, degradation *diagnostic.Problem
}

func waiting() *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonWaitingForProxies, "waiting for the proxies to apply the change")
}

// observe converts the conditions of the generated LoadBalancer or Route to an observation. served is the
// condition type that must be true for the current generation: Ready or Programmed.
func observe(all []metav1.Condition, served string, generation int64) (o observation) {
	switch c := conditions.Current(all, served, generation); {
	case c == nil:
		o.failure = waiting()
	case c.Status != metav1.ConditionTrue:
		o.failure = &diagnostic.Problem{Reason: c.Reason, Message: c.Message}
	}
	if c := meta.FindStatusCondition(all, clusterv1.ConditionDegraded); c != nil && c.Status == metav1.ConditionTrue {
		o.degradation = &diagnostic.Problem{Reason: c.Reason, Message: c.Message}
	}
	return o
}

// health returns why an accepted member cannot get traffic, or nil. current holds the TargetGroups in
// the system namespace.
func (m *member) health(current []*v1alpha1.TargetGroup) *diagnostic.Problem {
	if down := translate.TunnelFailure(m.from.tenant, m.service.Spec.ClassName, slices.Values(m.groups)); down != nil {
		return diagnostic.Problemf(down.Reason, "Tenant %s: %s", m.Tenant, down.Message)
	}

	problem := diagnostic.Problemf(clusterv1.ReasonNoTargets, "%s has no target with an allowed IP address; check its Nodes or Pods, and the Tenant's spec.targetCIDRs", m)
	for _, want := range m.groups {
		g := cmp.Or(named(current, want.Name), want)
		for _, t := range want.Spec.Targets {
			switch i := slices.IndexFunc(g.Status.Targets, func(s v1alpha1.TargetStatus) bool { return s.UID == t.UID }); {
			case t.State == v1alpha1.TargetDraining:
			case g.Status.TargetCount == 0:
				problem = diagnostic.Problemf(clusterv1.ReasonPending, "waiting for the first health check of %s", m)
			case i < 0:
				return nil
			default:
				problem = diagnostic.Problemf(clusterv1.ReasonNoHealthyTargets, "%s has no healthy target; check its Pods, and that the proxies can reach the cluster. Target %s: %s", m, t.Name, g.Status.Targets[i].Message)
			}
		}
	}
	return problem
}

// status returns the status of the MultiClusterService. It is Ready if the generated object is served and a
// healthy member has a weight above 0. It is Degraded if any member or the generated object has a problem.
func (p plan) status(in inputs, o observation) v1alpha1.MultiClusterServiceStatus {
	old := in.service.Status.DeepCopy()
	s := v1alpha1.MultiClusterServiceStatus{Addresses: o.addresses, AgreedRules: p.agreedRules, Conditions: old.Conditions}
	set := func(to *[]metav1.Condition, kind string, problem *diagnostic.Problem, success string) {
		if problem == nil {
			conditions.Set(to, in.service.Generation, kind, metav1.ConditionTrue, success, "")
		} else {
			conditions.Set(to, in.service.Generation, kind, metav1.ConditionFalse, problem.Reason, diagnostic.Message(diagnostic.Sentence(problem.Message)))
		}
	}
	healthy, serving := 0, false
	var firstProblem *diagnostic.Problem
	for _, m := range p.members {
		status, problem := v1alpha1.MemberStatus{MemberReference: m.MemberReference}, m.problem
		if i := slices.IndexFunc(old.Members, func(o v1alpha1.MemberStatus) bool { return o.MemberReference == m.MemberReference }); i >= 0 {
			status = old.Members[i]
		}
		set(&status.Conditions, v1alpha1.ConditionAccepted, problem, clusterv1.ReasonAccepted)
		if problem == nil {
			problem = m.health(in.system.groups)
			set(&status.Conditions, v1alpha1.ConditionHealthy, problem, clusterv1.ReasonAsExpected)
		} else {
			meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionHealthy)
		}
		firstProblem = cmp.Or(firstProblem, problem)
		if problem == nil {
			healthy++
			serving = serving || m.weight() > 0
		}
		s.Members = append(s.Members, status)
	}
	s.MemberSummary = fmt.Sprintf("%d/%d", healthy, len(p.members))
	if o.failure == nil && !serving {
		o.failure = cmp.Or(firstProblem, diagnostic.Problemf(clusterv1.ReasonNoTargets, "no member has a weight above 0, so traffic is refused; add one to spec.members"))
	}
	set(&s.Conditions, v1alpha1.ConditionReady, o.failure, clusterv1.ReasonReady)
	if d := cmp.Or(firstProblem, o.degradation); d != nil {
		conditions.Set(&s.Conditions, in.service.Generation, clusterv1.ConditionDegraded, metav1.ConditionTrue, d.Reason, diagnostic.Message(diagnostic.Sentence(d.Message)))
	} else {
		conditions.Set(&s.Conditions, in.service.Generation, clusterv1.ConditionDegraded, metav1.ConditionFalse, clusterv1.ReasonAsExpected, "")
	}
	return s
}
