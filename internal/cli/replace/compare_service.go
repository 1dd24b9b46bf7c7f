package replace

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/tenancy"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
)

// compareService compares the LoadBalancer that the new cluster's Service would request with the one in the hub, so
// it does not need the old cluster.
func (c *comparison) compareService(o *Object, key types.NamespacedName) {
	s := c.next.services[key]
	if s == nil {
		o.reportMissing()
		return
	}
	class, isServed := c.agent.filter.Class(s)
	if !isServed {
		o.blockf("the new cluster's agent would not serve it; check its type and its loadBalancerClass, or set --default-controller")
		return
	}
	current, ok := c.hub.byOrigin[ref{Kind: gatewaygraph.KindService, Key: key}][0].(*clusterv1.LoadBalancer)
	if !ok {
		return
	}

	c.checkBackend(o, key, c.hub.tenant.Spec.TargetType)

	isLocal := s.Spec.ExternalTrafficPolicy == v1.ServiceExternalTrafficPolicyLocal
	if isLocal && c.next.canAnswer(key) && !c.podBackends.Has(key) && !c.next.hasEndpointOnEligibleNode(key) {
		o.blockf("its externalTrafficPolicy is Local, but no Node that runs one of its Pods can be a target; check those Nodes' labels")
	}

	request := lbclass.RequestOf(s.Annotations)
	request.Named = class
	if request.Named != current.Spec.ClassName && !request.Produced(lbclass.CurrentOf(current)) {
		o.blockf("it selects its class in another way, so its address may change; it has the class %s now", current.Spec.ClassName)
	}

	want := servicespec.Preview(s)
	if c.agent.filter.Fronts(s) {
		want = servicespec.BuildFronting(s, "", nil)
		c.checkFrontedBalancer(o, s)
	}
	comparePorts(o, current, &want)
	compareAddresses(o, current, &want.Spec)
	compareClients(o, &current.Spec, &want.Spec)
	if want.Annotations[v1alpha1.AnnotationMultiCluster] != current.Annotations[v1alpha1.AnnotationMultiCluster] {
		o.blockf("its annotation %s differs", v1alpha1.AnnotationMultiCluster)
	}

	if c.old != nil && c.old.services[key] != nil && c.old.services[key].Spec.ExternalTrafficPolicy != s.Spec.ExternalTrafficPolicy {
		o.changef("its externalTrafficPolicy differs, which can reset connections and change the client address that Pods see")
	}
}

// checkFrontedBalancer is for a Service that another load balancer serves, to which Fairlead forwards.
func (c *comparison) checkFrontedBalancer(o *Object, s *v1.Service) {
	if len(s.Status.LoadBalancer.Ingress) == 0 {
		o.blockf("the new cluster's own load balancer has not given it an address; check that controller")
	}
	for _, address := range s.Status.LoadBalancer.Ingress {
		c.frontedAddresses = append(c.frontedAddresses, hostPrefixes(address.IP)...)
	}
}

// comparePorts reports the ports that the Service would lose or gain.
func comparePorts(o *Object, current *clusterv1.LoadBalancer, want *servicespec.Request) {
	for _, problem := range want.Problems {
		if problem.Fatal && len(current.Spec.Ports) > 0 {
			o.blockf("%s", problem.Text())
			return
		}
	}

	has := func(ports []clusterv1.Port, wanted clusterv1.Port) bool {
		return slices.ContainsFunc(ports, func(p clusterv1.Port) bool { return p.Port == wanted.Port && p.Protocol == wanted.Protocol })
	}
	for _, port := range current.Spec.Ports {
		if !has(want.Spec.Ports, port) {
			o.blockf("it lacks the port %d/%s in the new cluster; add the port", port.Port, port.Protocol)
		}
	}
	for _, port := range want.Spec.Ports {
		if !has(current.Spec.Ports, port) {
			o.changef("it gains the port %d/%s", port.Port, port.Protocol)
		}
	}
}

// compareAddresses reports the settings that would take an address from the LoadBalancer.
func compareAddresses(o *Object, current *clusterv1.LoadBalancer, want *clusterv1.LoadBalancerSpec) {
	for _, address := range want.Addresses {
		isCurrent := func(a clusterv1.LoadBalancerAddress) bool { return a.Value == address }
		if !slices.ContainsFunc(current.Status.Addresses, isCurrent) && !slices.Contains(current.Spec.Addresses, address) {
			o.blockf("it requests the address %s, which it does not have now; correct the request", address)
		}
	}
	for _, family := range current.Spec.IPFamilies {
		if !slices.Contains(want.IPFamilies, family) {
			o.blockf("it lacks the family %s in the new cluster; correct spec.ipFamilies", family)
		}
	}
	if !slices.Equal(current.Spec.AddressPools, want.AddressPools) {
		o.blockf("it requests other address pools, so its address may change")
	}
	if current.Spec.SharingKey != want.SharingKey || !slices.Equal(current.Spec.SharingNamespaces, want.SharingNamespaces) {
		o.blockf("it shares its address with other Services than now, so the address may change")
	}
}

// compareClients reports the differences in which clients are served, and how.
func compareClients(o *Object, current, want *clusterv1.LoadBalancerSpec) {
	if tenancy.NarrowsSources(want.SourceRanges, current.SourceRanges) {
		o.blockf("it admits clients that the source ranges %s exclude now; correct spec.loadBalancerSourceRanges", listFields(current.SourceRanges))
	} else if tenancy.NarrowsSources(current.SourceRanges, want.SourceRanges) {
		o.changef("its source ranges are narrower, which applies as soon as the move starts")
	}

	for _, setting := range []struct {
		name      string
		old, next any
	}{
		{"PROXY protocol", current.ProxyProtocol, want.ProxyProtocol},
		{"session affinity", current.SessionAffinity, want.SessionAffinity},
		{"drain timeout", current.DrainTimeout, want.DrainTimeout},
		{"idle timeout", current.IdleTimeout, want.IdleTimeout},
	} {
		if !equality.Semantic.DeepEqual(setting.old, setting.next) {
			o.changef("its %s differs", setting.name)
		}
	}
}

// hasPort reports whether s has a port to which the same references lead as to wanted.
func hasPort(s *v1.Service, wanted v1.ServicePort) bool {
	return slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool {
		return p.Port == wanted.Port && p.Name == wanted.Name && cmp.Or(p.Protocol, v1.ProtocolTCP) == cmp.Or(wanted.Protocol, v1.ProtocolTCP)
	})
}
