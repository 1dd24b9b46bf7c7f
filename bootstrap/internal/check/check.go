// Package check finds the problems that keep Services from serving a cluster's API, for the command
// "fairlead-bootstrap check". It does no I/O: the caller collects a State and passes it to Run.
package check

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/render"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// State is what is known about a cluster.
type State struct {
	Cluster   *cluster.Cluster
	Addresses []address.Address
	// NoOutbound is true if the control plane's subnet has no outbound access.
	NoOutbound bool
	// Running is true if the remaining fields were read from the cluster.
	Running  bool
	Nodes    []corev1.Node
	Pods     []corev1.Pod
	Services []corev1.Service
}

// Severity says whether a finding is certain to be a problem.
type Severity string

const (
	Error   Severity = "error"
	Warning Severity = "warning"
)

// Finding is a problem. Its message includes the fix.
type Finding struct {
	Severity Severity `json:"severity"`
	Object   string   `json:"object"`
	Message  string   `json:"message"`
}

// Run returns the problems that keep the API's load balancers from working. It always checks the addresses and
// outbound access. For a running cluster, it also checks the Services, the control plane Nodes and the Service
// controller. The result is not nil, so it encodes as a JSON array.
func Run(s State) []Finding {
	out := []Finding{}
	report := func(severity Severity, object, format string, args ...any) {
		out = append(out, Finding{severity, object, fmt.Sprintf(format, args...)})
	}
	for _, a := range s.Addresses {
		if problem := s.addressProblem(a); problem != "" {
			report(Error, "address "+a.String(), "%s", problem)
		}
	}
	if s.NoOutbound {
		report(Error, "subnet "+s.Cluster.Subnet, "an internal cluster has no public load balancer, so its nodes cannot reach the internet or Azure's API; attach a NAT gateway, or a route table that leads to a firewall")
	}
	if !s.Running {
		return out
	}
	served, usesNodes := true, s.Cluster.Controller != cluster.Fairlead // Only Fairlead gets Pod targets.
	for _, t := range render.Targets(s.Cluster) {
		object, service := "Service "+t.Namespace+"/"+t.Name, &corev1.Service{Spec: corev1.ServiceSpec{Selector: t.Selector}}
		if i := slices.IndexFunc(s.Services, func(o corev1.Service) bool { return o.Namespace == t.Namespace && o.Name == t.Name }); i >= 0 {
			service = &s.Services[i]
			usesNodes = usesNodes || service.Annotations[v1alpha1.AnnotationTargetType] != string(v1alpha1.TargetTypePod)
			if len(service.Status.LoadBalancer.Ingress) == 0 {
				report(Error, object, "it has no ingress address; see its events")
			}
		} else {
			report(Error, object, `it does not exist; apply the output of "fairlead-bootstrap render", or correct --publish`)
		}
		selector := labels.SelectorFromSet(service.Spec.Selector)
		if selector.Empty() || !slices.ContainsFunc(s.Pods, func(p corev1.Pod) bool { return p.Namespace == t.Namespace && selector.Matches(labels.Set(p.Labels)) }) {
			report(Error, object, "its selector %q matches no Pod; wait for a control plane node to join, or correct --profile", selector)
		}
		served = served && len(service.Status.LoadBalancer.Ingress) > 0
		for _, a := range s.Addresses {
			if have := ingressIPs(service); a.Scope == t.Scope && a.IP.IsValid() && len(have) > 0 && !slices.Contains(have, a.IP.String()) {
				report(Error, object, "it has the address %s instead of %s, so the DNS records do not lead to it; see its events", strings.Join(have, ","), a.IP)
			}
		}
	}
	for _, n := range s.Nodes {
		_, excluded := n.Labels[corev1.LabelNodeExcludeBalancers]
		if usesNodes && excluded && (labels.Set(n.Labels).Has("node-role.kubernetes.io/control-plane") || labels.Set(n.Labels).Has("node-role.kubernetes.io/master")) {
			severity := Error
			if s.Cluster.Controller == cluster.Fairlead { // The Tenant's default can be Pod targets.
				severity = Warning
			}
			report(severity, "Node "+n.Name, "load balancers that target nodes skip it; run: kubectl label node %s %s-", n.Name, corev1.LabelNodeExcludeBalancers)
		}
	}
	if !slices.ContainsFunc(s.Pods, s.isController) {
		severity := Error
		if served { // The controller can run outside the cluster.
			severity = Warning
		}
		report(severity, "controller "+string(s.Cluster.Controller), "it has no ready Pod, so nothing maintains the load balancers; run it on the control plane nodes, or correct --controller")
	}
	return out
}

// addressProblem returns why the API's load balancer cannot use a, and the fix, or "" if it can.
func (s *State) addressProblem(a address.Address) string {
	switch {
	case a.Problem != "":
		return a.Problem
	case !a.IP.IsValid():
		return `it is not reserved; run "fairlead-bootstrap reserve"`
	case !a.IP.IsGlobalUnicast():
		return "other hosts cannot reach a loopback, link-local or multicast address; choose another"
	case !slices.Contains(s.Cluster.Families, a.Family):
		return fmt.Sprintf("the cluster does not use %s; choose another address, or correct --ip-families", a.Family)
	}
	for _, n := range s.Nodes {
		if slices.ContainsFunc(n.Status.Addresses, func(own corev1.NodeAddress) bool { return own.Address == a.IP.String() }) {
			return fmt.Sprintf("it belongs to Node %s; choose an unused address", n.Name)
		}
	}
	for _, o := range s.Services {
		ours := slices.ContainsFunc(render.Targets(s.Cluster), func(t render.Target) bool { return t.Namespace == o.Namespace && t.Name == o.Name })
		if !ours && slices.Contains(ingressIPs(&o), a.IP.String()) {
			return fmt.Sprintf("it is in use by Service %s/%s; give that Service another address", o.Namespace, o.Name)
		}
	}
	return ""
}

func ingressIPs(s *corev1.Service) (out []string) {
	for _, i := range s.Status.LoadBalancer.Ingress {
		if i.IP != "" {
			out = append(out, i.IP)
		}
	}
	return out
}

// isController recognizes a ready Pod of the Service controller by the names that its charts use.
func (s *State) isController(p corev1.Pod) bool {
	words := []string{string(s.Cluster.Controller)}
	switch s.Cluster.Controller {
	case cluster.Fairlead:
		words = []string{"fairlead-agent"}
	case cluster.MetalLB:
		words = append(words, "controller")
	}
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(p.Namespace+"/"+p.Name, word) }) &&
		slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue })
}
