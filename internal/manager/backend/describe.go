package backend

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// rejectionOfAllPorts returns the problem that prevents every port from being served, or false if at least
// one port is valid. If no port is valid, the whole LoadBalancer counts as rejected: its Accepted condition
// is False, and the proxy backend allocates no new address for it.
func rejectionOfAllPorts(problems []lb.Problem, ports []clusterv1.Port) (lb.Problem, bool) {
	if p, ok := translate.Rejection(problems); ok {
		return p, true
	}
	var last lb.Problem
	for _, port := range ports {
		p, ok := translate.PortRejection(problems, port)
		if !ok {
			return lb.Problem{}, false
		}
		last = p
	}
	return last, len(ports) > 0
}

// These limits keep the fields of the status within the CRD's maximum
// lengths.
const (
	maxSelector    = 4000
	maxTargets     = 1000
	maxAnnouncedBy = 500
)

// Describe computes the new status of a LoadBalancer from the validated request and from b, the result of its
// backend. All backends get their conditions from it. It keeps the fields that other controllers own.
func Describe(req *Request, b Status) clusterv1.LoadBalancerStatus {
	s := *req.LoadBalancer.Status.DeepCopy()
	ports := translate.Ports(req.LoadBalancer)
	rejection, rejected := rejectionOfAllPorts(req.Problems, ports)
	s.Addresses, s.TargetKind, s.TargetSelector = b.Addresses, req.TargetKind, diagnostic.Truncate(req.Selector, maxSelector)
	if req.Resolved == "" {
		s.Targets, s.ActiveTargets, s.TargetSummary = nil, nil, targetSummary(req)
		for i := range req.Groups[:min(len(req.Groups), maxTargets)] {
			s.Targets = append(s.Targets, clusterv1.TargetStatus{Name: req.Groups[i].Name})
		}
	}
	s.Ports, s.AnnouncedBy = b.Ports, diagnostic.Truncate(b.AnnouncedBy, maxAnnouncedBy)

	set := func(kind string, status metav1.ConditionStatus, reason, message string) {
		conditions.Set(&s.Conditions, req.LoadBalancer.Generation, kind, status, reason, diagnostic.Sentence(message))
	}
	const yes, no = metav1.ConditionTrue, metav1.ConditionFalse

	// Ready takes its reason and message from the first condition that fails.
	var cause *diagnostic.Problem
	fail := func(reason, message string) {
		if cause == nil {
			cause = &diagnostic.Problem{Reason: reason, Message: message}
		}
	}
	if rejected {
		message := translate.WithField(req.LoadBalancer, rejection.Field, rejection.Message)
		set(clusterv1.ConditionAccepted, no, rejection.Reason, message)
		fail(rejection.Reason, message)
	} else {
		set(clusterv1.ConditionAccepted, yes, clusterv1.ReasonAccepted, "")
	}
	switch ok, reason, message := b.Allocated.OK, b.Allocated.Reason, b.Allocated.Message; {
	case ok:
		set(clusterv1.ConditionAddressAllocated, yes, reason, message)
	case rejected:
		set(clusterv1.ConditionAddressAllocated, no, clusterv1.ReasonPending, "no address is allocated because the load balancer's configuration was rejected")
	default:
		set(clusterv1.ConditionAddressAllocated, no, reason, message)
		fail(reason, message)
	}
	switch {
	case rejected:
		set(clusterv1.ConditionProgrammed, no, clusterv1.ReasonPending, "no traffic is served because the load balancer's configuration was rejected")
	case b.Programmed.OK:
		set(clusterv1.ConditionProgrammed, yes, b.Programmed.Reason, b.Programmed.Message)
	default:
		set(clusterv1.ConditionProgrammed, no, b.Programmed.Reason, b.Programmed.Message)
		fail(b.Programmed.Reason, b.Programmed.Message)
	}
	if c := translate.EndpointPublishFailure(req.LoadBalancer); c != nil {
		fail(c.Reason, c.Message)
	}
	degradedReason, degradedMessage := degraded(req, b)
	// Users pass the address of a control plane to kubeadm once it is Ready. A later conflict is only Degraded.
	wasReady := meta.IsStatusConditionTrue(s.Conditions, clusterv1.ConditionReady)
	if req.LoadBalancer.Spec.Role == clusterv1.RoleControlPlane && degradedReason == clusterv1.ReasonDuplicateAddress && !wasReady {
		fail(degradedReason, degradedMessage)
	}
	if cause == nil {
		set(clusterv1.ConditionReady, yes, clusterv1.ReasonReady, "")
	} else {
		set(clusterv1.ConditionReady, no, cause.Reason, cause.Message)
	}
	if b.Programmed.OK && !rejected && degradedReason != "" {
		for i := range req.Groups {
			degradedMessage = translate.WithoutAliases(degradedMessage, req.Groups[i].Spec.Targets)
		}
		set(clusterv1.ConditionDegraded, yes, degradedReason, degradedMessage)
	} else {
		set(clusterv1.ConditionDegraded, no, clusterv1.ReasonAsExpected, "")
	}
	setDirectForwarding(&s, req, b)
	copyProviderConditions(&s, b.Conditions, req.LoadBalancer.Generation)
	return s
}

// setDirectForwarding sets or removes the DirectForwarding condition. Its reason is NotSupported if the
// configuration, rather than the network, rules out direct forwarding.
func setDirectForwarding(s *clusterv1.LoadBalancerStatus, req *Request, b Status) {
	l := req.LoadBalancer
	if !translate.RequestsDirect(l) {
		meta.RemoveStatusCondition(&s.Conditions, clusterv1.ConditionDirectForwarding)
		return
	}
	set := func(status metav1.ConditionStatus, reason, message string) {
		conditions.Set(&s.Conditions, l.Generation, clusterv1.ConditionDirectForwarding, status, reason, diagnostic.Sentence(message))
	}

	switch obstacle := translate.DirectObstacle(l, req.Class); {
	case obstacle != "":
		set(metav1.ConditionFalse, clusterv1.ReasonNotSupported, obstacle)
	case !conditions.IsTrue(s.Conditions, clusterv1.ConditionProgrammed, l.Generation):
		set(metav1.ConditionUnknown, clusterv1.ReasonPending, "the load balancer is not programmed yet")
	case b.Direct == nil:
		set(metav1.ConditionUnknown, clusterv1.ReasonProbingDirectForwarding,
			"the proxies are testing whether the targets can answer clients directly; "+
				"if this lasts, check that the cluster has a ready Node that is not excluded from load balancers")
	case b.Direct.OK:
		set(metav1.ConditionTrue, b.Direct.Reason, b.Direct.Message)
	default:
		set(metav1.ConditionFalse, b.Direct.Reason, b.Direct.Message)
	}
}

// targetSummary names the kind of targets in a LoadBalancer's TargetGroups, such as "Nodes". It includes no
// counts, because one unhealthy Node would then cause a status write for each LoadBalancer of its tenant.
func targetSummary(req *Request) string {
	nodes, pods := 0, 0
	for i := range req.Groups {
		groupLabels := req.Groups[i].Labels
		if v1alpha1.NamesNodes(groupLabels) {
			nodes++
		} else if groupLabels[v1alpha1.LabelPods] != "" {
			pods++
		}
	}

	switch len(req.Groups) {
	case 0:
		if translate.HasHTTPPorts(req.LoadBalancer) {
			return "Routes"
		}
		return "None"
	case nodes:
		return "Nodes"
	case pods:
		return "Pods"
	}
	return "TargetGroups"
}

// degraded returns the reason and message of the Degraded condition of a programmed LoadBalancer. The
// reason is empty if there is no problem.
func degraded(req *Request, b Status) (reason, message string) {
	reason, message = worstProblem(req, b)

	skipped := slices.IndexFunc(b.Ignored, isSkippedProxy)
	// An unreachable proxy may still serve an earlier version with weaker access rules. Always mention it
	// in the message, but keep the reason, because controllers act on that.
	if skipped >= 0 && reason != v1alpha1.ReasonLeaseExpired {
		message = strings.TrimSuffix(message, ".") + "; " + b.Ignored[skipped].Message
	}
	return reason, message
}

// isSkippedProxy reports whether p warns of an unreachable proxy that Programmed did not wait for.
func isSkippedProxy(p proxystate.Problem) bool { return p.Reason == v1alpha1.ReasonLeaseExpired }

// worstProblem selects the problem to show in the Degraded condition, which has only one reason. The cases
// are in order of priority. If none applies, it joins the warnings about ignored settings.
func worstProblem(req *Request, b Status) (reason, message string) {
	ports, failed := b.Ports, FailedPorts(b.Ports)
	syncProblem := targetSyncProblem(req.Resolved, &req.LoadBalancer.Status)
	passive := slices.IndexFunc(b.Ignored, func(p proxystate.Problem) bool { return p.Reason == clusterv1.ReasonConnectionsFailing })
	failingPods := slices.IndexFunc(b.Ignored, func(p proxystate.Problem) bool { return p.Reason == clusterv1.ReasonBackendFailing })
	unreachable := slices.IndexFunc(b.Ignored, func(p proxystate.Problem) bool { return translate.IsAddressFailure(p.Reason) })
	skipped := slices.IndexFunc(b.Ignored, isSkippedProxy)
	switch failure := trafficFailure(req, b); {
	// This comes first, so that an unreachable address is noticed before it becomes a Cluster's endpoint.
	case unreachable >= 0 && !translate.ForService(req.LoadBalancer):
		p := b.Ignored[unreachable]
		if b.AddressProblem != nil { // The user has already asked for another address, and needs to know why that failed.
			return p.Reason, p.Message + ". " + b.AddressProblem.Message
		}
		return p.Reason, p.Message + ". " + translate.TrafficFix(req.LoadBalancer, p.Reason)
	case len(failed) > 0 && len(failed) == len(ports):
		return clusterv1.ReasonNotServed, "every port is unavailable on at least one proxy: " + PortErrors(failed)
	case len(failed) > 0:
		return clusterv1.ReasonPartiallyServed, "some ports are not served: " + PortErrors(failed)
	case failure != nil:
		return failure.Reason, failure.Message
	case b.AddressProblem != nil:
		return b.AddressProblem.Reason, b.AddressProblem.Message
	case req.Resolved != "" && syncProblem.Reason != "":
		return syncProblem.Reason, syncProblem.Message
	case skipped >= 0:
		return b.Ignored[skipped].Reason, b.Ignored[skipped].Message
	// Clients can fake failed connections, so this must not hide the reasons above, which controllers act
	// on.
	case passive >= 0:
		p := b.Ignored[passive]
		return p.Reason, p.Message + ". " + translate.TrafficFix(req.LoadBalancer, p.Reason)
	case b.Degraded != nil:
		return b.Degraded.Reason, b.Degraded.Message
	case failingPods >= 0:
		p := b.Ignored[failingPods]
		return p.Reason, p.Message + ". " + translate.PodsFix
	}

	var warnings []diagnostic.Problem
	for _, p := range req.Problems {
		if p.Effect == lb.Degraded {
			warnings = append(warnings, diagnostic.Problem{Reason: p.Reason, Message: translate.WithField(req.LoadBalancer, p.Field, p.Message)})
		}
	}
	for _, p := range b.Ignored {
		warnings = append(warnings, diagnostic.Problem{Reason: p.Reason, Message: translate.WithField(req.LoadBalancer, p.Field, p.Message)})
	}
	joined := conditions.JoinWarnings(warnings, "; ")
	return joined.Reason, joined.Message
}

// trafficFailure returns why connections to a programmed LoadBalancer fail, or nil. It checks the tenant's
// tunnel, then whether there are usable targets, and then the failures that the backend reports.
func trafficFailure(req *Request, b Status) *diagnostic.Problem {
	down := translate.TunnelFailure(req.Tenant, req.LoadBalancer.Spec.ClassName, tenancy.Items(req.Groups))
	if down != nil && translate.HasTargets(req.LoadBalancer) {
		return down
	}

	switch forService := translate.ForService(req.LoadBalancer); {
	case !translate.NeedsTargets(req.LoadBalancer):
		if problem := backendFailure(req, b.addressesByTargetFamily()); problem != nil {
			return problem
		}
	case req.Resolved != "":
		if targetSyncProblem(req.Resolved, &req.LoadBalancer.Status).Reason != "" {
			return nil // The caller reports the target sync problem, which is more specific.
		}
	case req.Unusable != nil && forService && req.Unusable.Reason == clusterv1.ReasonTargetNotAllowed &&
		!tenancy.AliasBlock(req.Tenant).IsValid():
		return &diagnostic.Problem{Reason: clusterv1.ReasonNoTargets, Message: "the addresses of the Service's Nodes or Pods are outside the ranges allowed for this cluster, so connections are refused. " +
			"Ask the hub administrator to add their range to spec.targetCIDRs, or change the agent's --node-address-type"}
	case req.Unusable != nil && forService:
		return &diagnostic.Problem{Reason: clusterv1.ReasonNoTargets, Message: req.Unusable.Message}
	case req.Unusable != nil:
		return req.Unusable
	case len(req.Groups) == 0, req.Empty && (forService || !b.ReportsNoTargets):
		return &diagnostic.Problem{Reason: clusterv1.ReasonNoTargets, Message: translate.NoTargets(req.LoadBalancer)}
	case forService && req.Class != nil && req.Class.Spec.Proxy != nil: // Proxies do not translate between IP families.
		for _, a := range b.addressesByTargetFamily() {
			if !slices.ContainsFunc(req.Groups, func(g v1alpha1.TargetGroup) bool { return translate.ServesFamily(&g, a.Family) }) {
				return diagnostic.Problemf(clusterv1.ReasonNoTargets, "none of the Service's Nodes or Pods has an %[1]s address, so connections to %[2]s are refused. "+
					"Give them %[1]s addresses (for Nodes, with the kubelet's --node-ip), or remove %[1]s from spec.ipFamilies", a.Family, a.Value)
			}
			if slices.Contains(req.RejectedFamilies, a.Family) {
				return diagnostic.Problemf(clusterv1.ReasonNoTargets, "the %s addresses of the Service's Nodes or Pods are not allowed for this cluster, so connections to %s are refused. "+
					"Ask the hub administrator to add their range to your cluster's allowed ranges (spec.targetCIDRs)", a.Family, a.Value)
			}
		}
	}
	for _, p := range b.Ignored {
		if clusterv1.IsTrafficFailure(p.Reason) {
			return &diagnostic.Problem{Reason: p.Reason, Message: p.Message + ". " + translate.TrafficFix(req.LoadBalancer, p.Reason)}
		}
	}
	return nil
}

// backendFailure checks the ports that split their traffic between weighted backends
// (spec.ports[].backends). It returns a problem if such a backend has no usable target in the IP family of
// one of the addresses. It ignores backends with a priority, because their share goes to the others.
func backendFailure(req *Request, addresses []clusterv1.LoadBalancerAddress) *diagnostic.Problem {
	for _, p := range req.LoadBalancer.Spec.Ports {
		for _, backend := range p.Backends {
			for _, a := range addresses {
				usable := func(g v1alpha1.TargetGroup) bool {
					return labels.SelectorFromSet(backend.Selector).Matches(labels.Set(g.Labels)) && translate.ServesFamily(&g, a.Family)
				}
				if len(backend.Selector) > 0 && backend.Weight > 0 && backend.Priority == 0 &&
					(req.Unusable != nil || slices.Contains(req.RejectedFamilies, a.Family) || !slices.ContainsFunc(req.Groups, usable)) {
					return diagnostic.Problemf(clusterv1.ReasonNoTargets, "connections to port %d/%s may fail because a backend has no usable Node or Pod with an %s address; "+
						"check that Pods are ready, and that the addresses are in the Tenant's spec.targetCIDRs", p.Port, cmp.Or(p.Protocol, clusterv1.ProtocolTCP), a.Family)
				}
			}
		}
	}
	return nil
}

// targetSyncProblem returns the problem with the selected Machines or Nodes that the targetsync
// controller reported in s, or the zero Problem if there is none.
func targetSyncProblem(kind targetstate.Kind, s *clusterv1.LoadBalancerStatus) diagnostic.Problem {
	c := meta.FindStatusCondition(s.Conditions, clusterv1.ConditionTargetsSynced)
	switch {
	case c == nil:
		return diagnostic.Problem{}
	case c.Status != metav1.ConditionTrue:
		return diagnostic.Problem{Reason: c.Reason, Message: c.Message}
	case len(s.Targets) == 0 && kind == targetstate.Machines:
		return diagnostic.Problem{
			Reason: clusterv1.ReasonNoTargets,
			Message: "no Machine matches the selector, so connections are refused; this is expected while the Cluster is being " +
				"created or deleted. Otherwise, label the intended targets, or correct the selector",
		}
	case len(s.Targets) == 0:
		return diagnostic.Problem{Reason: clusterv1.ReasonNoTargets, Message: fmt.Sprintf("no %s matches the selector, so connections are refused; label the intended targets, or correct the selector", kind)}
	case len(s.ActiveTargets) == 0:
		return diagnostic.Problem{Reason: clusterv1.ReasonNoActiveTargets, Message: "no target accepts new connections; see status.targets for the reasons"}
	}
	return diagnostic.Problem{}
}

// PortErrors summarizes failed ports for a condition message.
func PortErrors(failed []clusterv1.PortStatus) string {
	var out []string
	for _, p := range failed {
		name, message := fmt.Sprintf("%s/%d ", p.Protocol, p.Port), strings.TrimSuffix(p.Message, ".")
		if strings.Contains(message, name) {
			name = "" // The message already names the port.
		}
		out = append(out, fmt.Sprintf("%s%s (%s)", name, p.Error, message))
	}
	return diagnostic.Clauses(out, 3)
}

// copyProviderConditions copies the provider object's conditions to s, and removes those that the
// object does not report.
func copyProviderConditions(s *clusterv1.LoadBalancerStatus, reported []metav1.Condition, generation int64) {
	for _, kind := range []string{clusterv1.ConditionExists, clusterv1.ConditionMatchesConfig} {
		if c := meta.FindStatusCondition(reported, kind); c != nil {
			next := *c
			next.ObservedGeneration, next.Message = generation, diagnostic.Sentence(c.Message)
			conditions.Put(&s.Conditions, next)
		} else {
			meta.RemoveStatusCondition(&s.Conditions, kind)
		}
	}
}
