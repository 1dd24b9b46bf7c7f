package migrate

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

const ingressController = v1alpha1.IngressController

// exposed is a Service of type LoadBalancer, and what the agent would request for it.
type exposed struct {
	svc       *corev1.Service
	want      servicespec.Request
	addresses sets.Set[string]
}

func newExposed(svc *corev1.Service) *exposed {
	want := servicespec.Preview(svc)
	addresses := sets.New[string](want.Spec.Addresses...).Insert(want.Spec.PublishedAddresses...)
	return &exposed{svc: svc, want: want, addresses: addresses}
}

// checkServices returns a result for each Service of type LoadBalancer that could move to Fairlead. It omits those
// that lead to Fairlead's own proxies, and those with the class of a product other than MetalLB or kube-vip.
func checkServices(o *Objects) []Result {
	var all []*exposed
	for i := range o.Services {
		svc := &o.Services[i]
		if svc.Spec.Type != corev1.ServiceTypeLoadBalancer || (hasForeignClass(svc) && !usesMetalLBOrKubeVIP(svc)) {
			continue
		}
		if !serviceclaim.LeadsToProxies(svc) {
			all = append(all, newExposed(svc))
		}
	}

	results := []Result{}
	for _, e := range all {
		results = append(results, e.check(o, all))
	}
	slices.SortFunc(results, func(a, b Result) int { return cmp.Compare(a.Name, b.Name) })
	return results
}

func hasForeignClass(svc *corev1.Service) bool {
	class := ptr.Deref(svc.Spec.LoadBalancerClass, "")
	return class != "" && !strings.HasPrefix(class, "fairlead.dev/")
}

func usesMetalLBOrKubeVIP(svc *corev1.Service) bool {
	names := append(slices.Collect(maps.Keys(svc.Annotations)), ptr.Deref(svc.Spec.LoadBalancerClass, ""))
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.Contains(name, "metallb") || strings.Contains(name, "kube-vip")
	})
}

// check predicts what changes if Fairlead takes over this Service of type LoadBalancer. all holds every checked
// Service, to find addresses that namespaces share without the consent that Fairlead requires.
func (e *exposed) check(o *Objects, all []*exposed) Result {
	r := Result{Name: nameOf(e.svc), State: Ready}
	object := "Service " + r.Name

	if hasForeignClass(e.svc) {
		r.add(newFinding(Blocked, object, "Fairlead ignores Services with the class %s, which is immutable; "+
			"recreate the Service without it, and request its address with the annotation %s",
			*e.svc.Spec.LoadBalancerClass, v1alpha1.AnnotationAddresses))
	}
	for _, p := range e.want.Problems {
		state := Changes
		message := p.Message
		if p.Fatal {
			state = Blocked
		}
		if p.Field != "" {
			message = p.Field + ": " + message
		}
		if strings.Contains(message, `"0.0.0.0"`) {
			message = p.Field + ": Fairlead does not use DHCP, and takes the address from a pool; remove the request for 0.0.0.0"
		}
		r.add(newFinding(state, object, "%s", message))
	}

	targetType, _ := targettype.Of(e.svc, v1alpha1.TargetTypeNodePort, nil)
	if o.Tunnel && slices.ContainsFunc(e.svc.Spec.Ports, isSCTP) {
		r.add(newFinding(Blocked, object, "The tunnel does not carry SCTP; remove those ports, or join without --tunnel"))
	}
	if !o.Tunnel && targetType == v1alpha1.TargetTypePod {
		r.add(newFinding(Changes, object, "It needs Pod targets; check and join with --tunnel, "+
			"or let the proxies reach the Pods and allow the Pod CIDR in the Tenant"))
	}
	if e.svc.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		means := "direct forwarding"
		if o.Tunnel {
			means = "the PROXY protocol"
		}
		r.add(newFinding(Changes, object, "Its Pods see the client's address only with %s; "+
			"if they or a NetworkPolicy restrict clients, set spec.loadBalancerSourceRanges first", means))
	}

	for _, other := range all {
		namespace := other.svc.Namespace
		if namespace == e.svc.Namespace || listsNamespace(e.want.Spec.SharingNamespaces, namespace) {
			continue
		}
		if e.addresses.Intersection(other.addresses).Len() > 0 {
			r.add(newFinding(Blocked, object, "It shares an address with Service %s; add %s to the annotation %s",
				nameOf(other.svc), namespace, v1alpha1.AnnotationSharingNamespaces))
		}
	}
	return r
}

func isSCTP(p corev1.ServicePort) bool { return p.Protocol == corev1.ProtocolSCTP }
