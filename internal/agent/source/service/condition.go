package service

import (
	"cmp"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Outcome is the content of a Service's Programmed condition. The zero value leaves the condition
// unchanged.
type Outcome struct {
	Status  metav1.ConditionStatus
	Reason  string
	Message string
	// Summary, if set, replaces Message in the condition. The event has the whole Message.
	Summary string
	// Quiet is true if no event should be emitted, because the state is transient.
	Quiet bool
}

// OK reports whether the Service is programmed without any problem.
func (v Outcome) OK() bool {
	return v.Status == metav1.ConditionTrue && v.Reason == clusterv1.ReasonProgrammed
}

func newOutcome(status metav1.ConditionStatus, reason, message string) Outcome {
	return Outcome{Status: status, Reason: reason, Message: feedback.Truncate(message)}
}

// Evaluate returns the Outcome to report in the Service's Programmed condition. It returns the zero
// value for transient states, such as a pending address allocation.
func Evaluate(s *v1.Service, problems []servicespec.Problem, l *clusterv1.LoadBalancer) Outcome {
	const yes, no = metav1.ConditionTrue, metav1.ConditionFalse
	for _, p := range problems {
		if p.Fatal {
			v := newOutcome(no, p.Reason, p.Text())
			v.Quiet = p.Quiet
			return v
		}
	}
	if allPortsRejected(s, problems) {
		return newOutcome(no, problems[0].Reason, problems[0].Text())
	}
	if l == nil || l.DeletionTimestamp != nil {
		return Outcome{}
	}
	if c := conditions.Current(l.Status.Conditions, clusterv1.ConditionAccepted, l.Generation); c != nil && c.Reason == clusterv1.ReasonNoPorts {
		return Outcome{} // The agent closed the ports because of a problem that has since been fixed.
	}
	for _, kind := range []string{clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated} {
		if c := conditions.Current(l.Status.Conditions, kind, l.Generation); c != nil && c.Status != yes && !clusterv1.IsTransient(c.Reason) {
			return newOutcome(no, c.Reason, serviceMessage(c))
		}
	}
	c := conditions.Current(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	if c == nil {
		return Outcome{}
	}
	failed := portProblems(s, problems, l)
	switch {
	case c.Status != yes && clusterv1.IsTransient(c.Reason):
		return Outcome{}
	case c.Status != yes && c.Reason == clusterv1.ReasonNotServed && len(failed) > 0:
		return newOutcome(no, failed[0].Reason, failed[0].Text())
	case c.Status != yes:
		return newOutcome(no, c.Reason, serviceMessage(c))
	case len(failed) > 0:
		return newOutcome(no, failed[0].Reason, failed[0].Text())
	}
	if d := conditions.Current(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation); d != nil && d.Status == yes {
		if clusterv1.IsTrafficFailure(d.Reason) {
			return newOutcome(no, d.Reason, serviceMessage(d))
		}
		problems = append([]servicespec.Problem{{Reason: d.Reason, Message: serviceMessage(d)}}, problems...)
	}
	if len(problems) > 0 {
		message := problems[0].Text()
		for _, p := range problems[1:] {
			message = strings.TrimSuffix(message, ".") + ". " + p.Text()
		}
		v := newOutcome(yes, problems[0].Reason, message)
		if len(message) > conditions.MaxMessage {
			v.Summary = summarize(problems)
		}
		return v
	}
	var at []string
	for _, a := range l.Status.Addresses {
		at = append(at, a.Value)
	}
	return newOutcome(yes, clusterv1.ReasonProgrammed, "Served at "+strings.Join(at, ", "))
}

// summarize returns the first warning and counts the others.
func summarize(warnings []servicespec.Problem) string {
	first := cmp.Or(warnings[0].Summary, warnings[0].Text())
	if len(warnings) == 1 {
		return first
	}
	return fmt.Sprintf("Warning 1 of %d (see the events): %s", len(warnings), first)
}

// PendingOutcome explains why the hub has not applied the current spec of a Service yet.
func PendingOutcome(l *clusterv1.LoadBalancer) Outcome {
	v := newOutcome(metav1.ConditionFalse, clusterv1.ReasonPending,
		"The hub has not processed the load balancer request yet; contact the hub administrator if this persists")
	if l != nil {
		for _, kind := range []string{clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed, clusterv1.ConditionDirectForwarding} {
			if c := conditions.Current(l.Status.Conditions, kind, l.Generation); c != nil && c.Status != metav1.ConditionTrue {
				v = newOutcome(metav1.ConditionFalse, c.Reason, serviceMessage(c))
				break
			}
		}
	}
	v.Quiet = true
	return v
}

// serviceMessage returns the message to show on a Service for a condition of its LoadBalancer.
func serviceMessage(c *metav1.Condition) string {
	switch {
	case c.Reason == clusterv1.ReasonNoProxies:
		return "No load balancer proxy is running for this Service; contact the hub administrator"
	case c.Reason == clusterv1.ReasonNoClass:
		return "There is no default load balancer class; set the annotation " + v1alpha1.AnnotationClass + ", or ask the hub administrator to configure a default"
	case c.Type == clusterv1.ConditionAccepted:
		return "The load balancer configuration was rejected: " + c.Message
	}
	return c.Message
}

func allPortsRejected(s *v1.Service, problems []servicespec.Problem) bool {
	n := 0
	for _, p := range problems {
		if p.Port != 0 {
			n++
		}
	}
	return n > 0 && n == len(s.Spec.Ports)
}

func portProblems(s *v1.Service, problems []servicespec.Problem, l *clusterv1.LoadBalancer) []servicespec.Problem {
	var out []servicespec.Problem
	for _, p := range s.Spec.Ports {
		if x := portProblem(p, problems, l); x != nil {
			out = append(out, *x)
		}
	}
	return out
}

// portProblem returns why a Service port is not served, or nil. It checks the agent's own problems first, and then
// the port's error in the status of l, which may be nil.
func portProblem(p v1.ServicePort, problems []servicespec.Problem, l *clusterv1.LoadBalancer) *servicespec.Problem {
	protocol := p.Protocol
	if protocol == "" {
		protocol = v1.ProtocolTCP
	}
	for _, x := range problems {
		if x.Fatal && !x.External || x.Port == p.Port && x.Protocol == protocol {
			x.Port, x.Protocol = p.Port, protocol
			return &x
		}
	}
	if l == nil {
		return nil
	}
	for _, x := range l.Status.Ports {
		if x.Port == p.Port && x.Protocol == clusterv1.Protocol(protocol) && x.Error != "" {
			return &servicespec.Problem{Port: p.Port, Protocol: protocol, Reason: x.Error, Message: x.Message}
		}
	}
	return nil
}
