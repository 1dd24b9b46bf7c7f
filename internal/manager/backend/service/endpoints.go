package service

import (
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// slices returns the desired EndpointSlices of s, one per TargetGroup and IP family with endpoints,
// and any problem with the targets. A group has at most 100 targets and targets never move between
// groups, so an endpoint stays in its slice.
func (w *Desired) slices(s *corev1.Service) (out []*discoveryv1.EndpointSlice, problem *diagnostic.Problem) {
	groups := slices.Clone(w.Groups)
	slices.SortFunc(groups, func(a, b v1alpha1.TargetGroup) int { return strings.Compare(a.Name, b.Name) })
	targets := map[discoveryv1.AddressType][]lb.Target{}
	fix := "check that the target Nodes or Pods are ready"
	for i := range groups {
		e := translate.EndpointsOf(&groups[i], w.Tenant, w.Admission)
		targets[discoveryv1.AddressTypeIPv4] = append(targets[discoveryv1.AddressTypeIPv4], e.IPv4...)
		targets[discoveryv1.AddressTypeIPv6] = append(targets[discoveryv1.AddressTypeIPv6], e.IPv6...)
		if len(e.Problems) > 0 && problem == nil {
			problem = &diagnostic.Problem{Reason: e.Problems[0].Reason, Message: translate.WithGroup(w.LoadBalancer, &groups[i], e.Problems[0].Message)}
			fix = problem.Message // This problem may explain why no target is active.
		}
	}
	for _, family := range s.Spec.IPFamilies {
		kind := discoveryv1.AddressType(family)
		built, active := w.slicesForFamily(s, kind, targets[kind])
		out = append(out, built...)
		if !active {
			problem = diagnostic.Problemf(clusterv1.ReasonNoActiveTargets, "no target accepts new %s connections: %s", family, fix)
		}
	}
	return out, problem
}

// slicesForFamily builds the EndpointSlices of one IP family. If no target is usable, it marks the unready
// targets as ready, unless spec.failOpen is false. That excludes draining targets and those with a weight
// of zero. active is true if any endpoint is ready.
func (w *Desired) slicesForFamily(s *corev1.Service, kind discoveryv1.AddressType, targets []lb.Target) (out []*discoveryv1.EndpointSlice, active bool) {
	best := map[netip.Addr]int{} // Deduplicate addresses, preferring a usable target.
	for i, m := range targets {
		if at, known := best[m.Address]; !known || !usable(targets[at]) && usable(m) {
			best[m.Address] = i
		}
		active = active || usable(m)
	}
	open := !active && (w.LoadBalancer.Spec.FailOpen == nil || *w.LoadBalancer.Spec.FailOpen)
	byGroup := map[string]*discoveryv1.EndpointSlice{}
	for i, m := range targets {
		if best[m.Address] != i {
			continue
		}
		if open && !m.Draining && m.Weight > 0 {
			m.Ready, active = true, true
		}
		slice := byGroup[m.TargetGroup]
		if slice == nil {
			slice = w.slice(s, m.TargetGroup, kind)
			byGroup[m.TargetGroup] = slice
			out = append(out, slice)
		}
		slice.Endpoints = append(slice.Endpoints, w.endpoint(m))
	}
	for _, slice := range out {
		slices.SortFunc(slice.Endpoints, func(a, b discoveryv1.Endpoint) int { return strings.Compare(a.Addresses[0], b.Addresses[0]) })
	}
	return out, active
}

// usable reports whether a target accepts new connections.
func usable(m lb.Target) bool { return m.Ready && !m.Draining && m.Weight > 0 }

// endpoint converts a target to an EndpointSlice endpoint. The terminating condition is true if the
// target is draining, and the serving condition is true if the target is ready.
func (w *Desired) endpoint(m lb.Target) discoveryv1.Endpoint {
	ready, serving, terminating := usable(m), m.Ready, m.Draining
	e := discoveryv1.Endpoint{
		Addresses:  []string{m.Address.String()},
		Conditions: discoveryv1.EndpointConditions{Ready: &ready, Serving: &serving, Terminating: &terminating},
	}
	if m.Zone != "" && len(validation.IsValidLabelValue(m.Zone)) == 0 {
		e.Zone = &m.Zone
		if w.LoadBalancer.Spec.TrafficDistribution == clusterv1.PreferSameZone {
			e.Hints = &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: m.Zone}}}
		}
	}
	return e
}

// slice returns the EndpointSlice for one TargetGroup and IP family, with its ports but without endpoints.
func (w *Desired) slice(s *corev1.Service, group string, kind discoveryv1.AddressType) *discoveryv1.EndpointSlice {
	yes := true
	out := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: s.Namespace, Name: sliceName(s.Name, group, kind),
			Labels: map[string]string{
				discoveryv1.LabelServiceName: s.Name, discoveryv1.LabelManagedBy: managedBy, v1alpha1.LabelLoadBalancerName: w.LoadBalancer.Name,
			},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: s.Name, UID: s.UID, Controller: &yes}},
		},
		AddressType: kind,
	}
	for _, p := range w.ports() {
		name, proto, number := portName(p), protocol(p), targetPort(p)
		out.Ports = append(out.Ports, discoveryv1.EndpointPort{Name: &name, Protocol: &proto, Port: &number})
	}
	return out
}
