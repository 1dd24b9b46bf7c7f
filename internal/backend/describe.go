package backend

import (
	"cmp"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// refusedAll is why no port can be served at all; false: some can.
func refusedAll(problems []lb.Problem, ports []clusterv1.Port) (lb.Problem, bool) {
	if p, ok := translate.RefusalOfAll(problems); ok {
		return p, true
	}
	var last lb.Problem
	for _, port := range ports {
		p, ok := translate.Refusal(problems, port)
		if !ok {
			return lb.Problem{}, false
		}
		last = p
	}
	return last, len(ports) > 0
}

// Bounds of what a status says of a selector, and of what it selects; a tenant may write more than fits.
const (
	maxSelector = 4000
	maxTargets  = 1000
)

// Describe returns the new status of a LoadBalancer. It keeps the fields that other controllers own.
func Describe(f *Request, b Status) clusterv1.LoadBalancerStatus {
	s := *f.LoadBalancer.Status.DeepCopy()
	ports := translate.Ports(f.LoadBalancer)
	refusal, refused := refusedAll(f.Problems, ports)
	s.Addresses, s.TargetKind, s.TargetSelector = b.Addresses, f.TargetKind, diag.Truncate(f.Selector, maxSelector)
	if f.Resolved == "" {
		s.Targets, s.ActiveTargets, s.Members = nil, nil, ""
		for i := range f.Groups[:min(len(f.Groups), maxTargets)] {
			s.Targets = append(s.Targets, clusterv1.TargetStatus{Name: f.Groups[i].Name})
		}
	}
	s.Ports = b.Ports

	set := func(kind string, status metav1.ConditionStatus, reason, message string) {
		conditions.Set(&s.Conditions, f.LoadBalancer.Generation, kind, status, reason, diag.Sentence(message))
	}
	const yes, no = metav1.ConditionTrue, metav1.ConditionFalse

	// The first rung that fails is the reason of Ready.
	var cause *diag.Problem
	fail := func(reason, message string) {
		if cause == nil {
			cause = &diag.Problem{Reason: reason, Message: message}
		}
	}
	if refused {
		set(clusterv1.ConditionAccepted, no, refusal.Reason, located(refusal))
		fail(refusal.Reason, located(refusal))
	} else {
		set(clusterv1.ConditionAccepted, yes, clusterv1.ReasonAccepted, "")
	}
	switch ok, reason, message := b.Allocated.OK, b.Allocated.Reason, b.Allocated.Message; {
	case ok:
		set(clusterv1.ConditionAddressGranted, yes, reason, message)
	case refused:
		set(clusterv1.ConditionAddressGranted, no, clusterv1.ReasonPending, "no address is granted before the LoadBalancer is accepted")
	default:
		set(clusterv1.ConditionAddressGranted, no, reason, message)
		fail(reason, message)
	}
	switch {
	case refused:
		set(clusterv1.ConditionProgrammed, no, clusterv1.ReasonPending, "nothing is served before the LoadBalancer is accepted")
	case b.Programmed.OK:
		set(clusterv1.ConditionProgrammed, yes, b.Programmed.Reason, b.Programmed.Message)
	default:
		set(clusterv1.ConditionProgrammed, no, b.Programmed.Reason, b.Programmed.Message)
		fail(b.Programmed.Reason, b.Programmed.Message)
	}
	if c := translate.Unpublished(f.LoadBalancer); c != nil {
		fail(c.Reason, c.Message)
	}
	if cause == nil {
		set(clusterv1.ConditionReady, yes, clusterv1.ReasonReady, "")
	} else {
		set(clusterv1.ConditionReady, no, cause.Reason, cause.Message)
	}
	if reason, message := degraded(f, b); b.Programmed.OK && !refused && reason != "" {
		set(clusterv1.ConditionDegraded, yes, reason, message)
	} else {
		set(clusterv1.ConditionDegraded, no, clusterv1.ReasonAsExpected, "")
	}
	mirror(&s, b.Conditions, f.LoadBalancer.Generation)
	return s
}

// located is a Problem's message after the field that it is about.
func located(p lb.Problem) string {
	if p.Field == "" {
		return p.Message
	}
	return p.Field + ": " + p.Message
}

// degraded says what is amiss with a LoadBalancer that is served; empty: nothing.
func degraded(f *Request, b Status) (reason, message string) {
	ports, failed := b.Ports, FailedPorts(b.Ports)
	amiss := membersAmiss(f.Resolved, &f.LoadBalancer.Status)
	switch failure := trafficFailure(f, b); {
	case len(failed) > 0 && len(failed) == len(ports):
		return clusterv1.ReasonNotServed, "no port is served everywhere: " + PortErrors(failed)
	case len(failed) > 0:
		return clusterv1.ReasonPartlyServed, "some ports are not served: " + PortErrors(failed)
	case failure != nil:
		return failure.Reason, failure.Message
	case b.AddressProblem != nil:
		return b.AddressProblem.Reason, b.AddressProblem.Message
	case f.Resolved != "" && amiss.Reason != "":
		return amiss.Reason, amiss.Message
	case b.Degraded != nil:
		return b.Degraded.Reason, b.Degraded.Message
	}
	var fields []string
	first := ""
	for _, p := range f.Problems {
		if p.Effect == lb.ServedWithout {
			first = cmp.Or(first, p.Reason)
			fields = append(fields, located(p))
		}
	}
	for _, p := range b.Ignored {
		first = cmp.Or(first, p.Reason)
		fields = append(fields, p.Field+": "+p.Message)
	}
	return first, strings.Join(fields, "; ")
}

// trafficFailure returns why connections to a programmed LoadBalancer fail, or nil.
func trafficFailure(f *Request, b Status) *diag.Problem {
	switch forService := translate.ForService(f.LoadBalancer); {
	case f.Resolved != "":
		if membersAmiss(f.Resolved, &f.LoadBalancer.Status).Reason != "" {
			return nil // The status of the Machines or Nodes is more specific.
		}
	case f.Unusable != nil && forService && f.Unusable.Reason == clusterv1.ReasonTargetNotAllowed:
		return &diag.Problem{Reason: clusterv1.ReasonNoTargets, Message: "the addresses of the Service's Nodes or Pods are outside the ranges allowed for this cluster, so connections are refused. " +
			"Ask the hub's operator to add their range to the Tenant's spec.targetCIDRs"}
	case f.Unusable != nil && forService:
		return &diag.Problem{Reason: clusterv1.ReasonNoTargets, Message: f.Unusable.Message}
	case f.Unusable != nil:
		return f.Unusable
	case len(f.Groups) == 0, f.Empty && (forService || !b.ReportsNoTargets):
		return &diag.Problem{Reason: clusterv1.ReasonNoTargets, Message: translate.NoTargets(f.LoadBalancer)}
	}
	for _, p := range b.Ignored {
		if clusterv1.IsTrafficFailure(p.Reason) {
			return &diag.Problem{Reason: p.Reason, Message: p.Message + ". " + translate.TrafficFix(f.LoadBalancer, p.Reason)}
		}
	}
	return nil
}

// membersAmiss is what the controller of members says that clients would notice; empty: nothing.
func membersAmiss(kind lifecycle.Kind, s *clusterv1.LoadBalancerStatus) diag.Problem {
	c := meta.FindStatusCondition(s.Conditions, clusterv1.ConditionTargetsFollowed)
	switch {
	case c == nil:
		return diag.Problem{}
	case c.Status != metav1.ConditionTrue:
		return diag.Problem{Reason: c.Reason, Message: c.Message}
	case len(s.Targets) == 0:
		return diag.Problem{Reason: clusterv1.ReasonNoTargets, Message: fmt.Sprintf("no %s matches the selector: label one, or mend the selector; clients are refused meanwhile", kind)}
	case len(s.ActiveTargets) == 0:
		return diag.Problem{Reason: clusterv1.ReasonNoActiveTargets, Message: "no target takes new connections: status.targets says why of each"}
	}
	return diag.Problem{}
}

// PortErrors summarizes failed ports for a condition message.
func PortErrors(failed []clusterv1.PortStatus) string {
	var out []string
	for _, p := range failed {
		name, message := fmt.Sprintf("%s/%d ", p.Protocol, p.Port), strings.TrimSuffix(p.Message, ".")
		if strings.Contains(message, name) {
			name = "" // it is named once
		}
		out = append(out, fmt.Sprintf("%s%s (%s)", name, p.Error, message))
	}
	return diag.Clauses(out, 3)
}

// mirror shows what the provider object says of itself, in the proposal's conditions; without one they are nobody's.
func mirror(s *clusterv1.LoadBalancerStatus, conditions []metav1.Condition, generation int64) {
	for _, kind := range []string{clusterv1.ConditionExists, clusterv1.ConditionMatchesConfig, clusterv1.ConditionDNSResolvable} {
		if c := meta.FindStatusCondition(conditions, kind); c != nil {
			next := *c
			next.ObservedGeneration, next.Message = generation, diag.Sentence(c.Message)
			meta.SetStatusCondition(&s.Conditions, next)
		} else {
			meta.RemoveStatusCondition(&s.Conditions, kind)
		}
	}
}
