package explain

import (
	"cmp"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

const (
	reasonHubNotRead  = "NotRead"
	requestsStageName = "requests"
)

// AddFailures records the requests that failed while the objects were read. It adds a failing stage, so that an
// incomplete explanation is not mistaken for a healthy one.
func (e *Explanation) AddFailures(failures []error) {
	s := output.Stage{
		Name:    requestsStageName,
		State:   output.Broken,
		Message: "some objects could not be read",
		Fix:     "Run the command again, or raise --timeout.",
	}
	for _, err := range failures {
		s.Evidence = append(s.Evidence, output.Evidence{State: output.Broken, Text: err.Error()})
	}
	e.Stages = append(e.Stages, s)
	e.conclude()
}

func unreadHubStage(o *inspect.Objects) output.Stage {
	return output.Stage{
		Name:    "hub",
		Reason:  reasonHubNotRead,
		State:   output.Skipped,
		Message: o.HubUnread + ", so proxies, rules and targets were not checked; that needs the hub's --context and --tenant",
	}
}

// withoutHub completes an explanation with stages that need only the tenant cluster.
func (e *Explanation) withoutHub(o *inspect.Objects, stages ...output.Stage) Explanation {
	e.Stages = append(e.Stages, stages...)
	e.Stages = append(e.Stages, unreadHubStage(o))
	e.conclude()
	return *e
}

// reportedServiceStage derives a stage from the Programmed condition that the agent set on svc, which may be nil. It
// replaces the hub's stages if only the tenant cluster was read.
func reportedServiceStage(svc *corev1.Service) output.Stage {
	s := output.Stage{Name: "programmed", State: output.Skipped}
	if svc == nil {
		return s
	}
	c := meta.FindStatusCondition(svc.Status.Conditions, feedback.ConditionProgrammed)
	switch {
	case c == nil:
		s.State, s.Message = output.Waiting, "the agent has not reported on this Service"
		s.Fix = "Check that Fairlead's agent runs in this cluster, and that it handles the Service's class."
		return s
	case clusterv1.IsTransient(c.Reason):
		s.FromCondition(c, output.Waiting)
	default:
		s.FromCondition(c, output.Broken)
	}

	if clusterv1.IsTrafficFailure(c.Reason) {
		s.State = output.Broken
	}
	if c.Reason == clusterv1.ReasonConnectionsFailing || c.Reason == clusterv1.ReasonBackendFailing {
		s.State = output.Warning
	}
	for _, a := range publishedLoadBalancer(svc).Status.Addresses {
		s.Evidence = append(s.Evidence, output.Evidence{State: output.OK, Text: "address " + a.Value})
	}
	return s
}

// publishedLoadBalancer builds a stand-in LoadBalancer from the addresses, ports and source ranges of a Service. It
// lets a user without access to the hub see and test the Service's addresses.
func publishedLoadBalancer(svc *corev1.Service) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{}
	l.Spec.SourceRanges = svc.Spec.LoadBalancerSourceRanges
	at, _ := publishedIn(svc)
	for _, ingress := range serviceclaim.PublishedIngress(svc, at) {
		l.Status.Addresses = append(l.Status.Addresses, clusterv1.LoadBalancerAddress{Value: cmp.Or(ingress.IP, ingress.Hostname)})
	}
	for _, p := range svc.Spec.Ports {
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: p.Port, Protocol: clusterv1.Protocol(p.Protocol)})
	}
	return l
}

// reportedIngressStage shows what the agent reported on the Ingress. An Ingress has no conditions, and
// keeps its address when it is rejected, so its events decide.
func reportedIngressStage(o *inspect.Objects) output.Stage {
	s := output.Stage{Name: "published", State: output.Skipped}
	if len(o.Ingresses) == 0 {
		return s
	}
	var addresses []string
	for _, ingress := range o.Ingresses[0].Status.LoadBalancer.Ingress {
		addresses = append(addresses, cmp.Or(ingress.IP, ingress.Hostname))
	}

	events := eventsOf(o, inspect.KindIngress, o.Ingresses[0])
	failure := unresolvedFailure(events)

	s.State, s.Message = output.OK, "the Ingress's status shows "+strings.Join(addresses, ", ")
	switch {
	case failure != nil:
		s.State, s.Reason, s.Message = output.Broken, failure.Reason, failure.Message
	case len(addresses) == 0:
		s.State, s.Message = output.Waiting, "the Ingress has no address"
		s.Fix = "Check the Ingress's events, that it has Fairlead's IngressClass, and that the agent runs with --ingress."
	case slices.ContainsFunc(events, func(e EventLine) bool { return e.State == output.Warning }):
		s.State = output.Warning
		s.Message += ", but it has Warning events"
	case len(events) == 0:
		s.State = output.Warning
		s.Message += ", but no recent event shows whether it is served"
	}
	return s
}

// unresolvedFailure returns the last event about failing requests, or nil if the Ingress became ready later. An
// Ingress has no conditions, so without access to the hub, only its events show whether it works.
func unresolvedFailure(events []EventLine) *EventLine {
	var failure *EventLine
	var readyAt time.Time
	for i, e := range events {
		switch {
		case e.Reason == clusterv1.ReasonProgrammed && e.LastSeen.After(readyAt):
			readyAt = e.LastSeen.Time
		case failsRequests(e.Reason) && (failure == nil || e.LastSeen.After(failure.LastSeen.Time)):
			failure = &events[i]
		}
	}

	if failure == nil || readyAt.After(failure.LastSeen.Time) {
		return nil
	}
	return failure
}

func failsRequests(reason string) bool {
	switch reason {
	case feedback.ReasonIngressRejected, feedback.ReasonInvalidBackend, feedback.ReasonNoReadyPods,
		feedback.ReasonInvalidIngressClass, clusterv1.ReasonRequestsRefused, v1alpha1.ReasonHostnameNotAllowed,
		clusterv1.ReasonNotServed:
		return true
	}
	return clusterv1.IsTrafficFailure(reason)
}
