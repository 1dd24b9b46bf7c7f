package migrate

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/util/commalist"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

var (
	internalName = regexp.MustCompile(`(?i)internal|private|intranet|tailscale|\b(int|intern|priv|lan|local|vpn|corp|office)\b`)
	publicName   = regexp.MustCompile(`(?i)external|public|internet|\b(ext|extern|pub|wan|dmz)\b`)

	firewallAnnotation = regexp.MustCompile(`firewall|security-groups$|(allow|deny)-rules|allowed-(ip|service|cidr)|\bacl\b`)
	addressAnnotation  = regexp.MustCompile(`(?i)(ips|pool|addresses)$`)
	ipv4Address        = regexp.MustCompile(`\d+(\.\d+){3}`)
)

// services returns the Services that lead to the Pods of this ingress-nginx installation, from which
// translateExposure infers who can reach it. The Service in --publish-service comes first, and then the
// internal ones, because the class copies the first of type LoadBalancer.
func (c *controller) services(o *Objects) []*corev1.Service {
	if c.workload == nil {
		return nil
	}

	var published, internal, others []*corev1.Service
	for i := range o.Services {
		svc := &o.Services[i]
		selectsPods := svc.Namespace == c.workload.GetNamespace() && len(svc.Spec.Selector) > 0 &&
			labels.SelectorFromSet(svc.Spec.Selector).Matches(labels.Set(c.pod.Labels))
		switch {
		case nameOf(svc) == c.flags["publish-service"]:
			published = append(published, svc)
		case !selectsPods:
		case lbclass.RequestOf(svc.Annotations).InternalBy() != "":
			internal = append(internal, svc)
		default:
			others = append(others, svc)
		}
	}
	return slices.Concat(published, internal, others)
}

func (c *controller) usesHostPorts() bool {
	return c.pod.Spec.HostNetwork || slices.ContainsFunc(c.pod.Spec.Containers, func(container corev1.Container) bool {
		return slices.ContainsFunc(container.Ports, func(port corev1.ContainerPort) bool { return port.HostPort != 0 })
	})
}

// translateExposure keeps a private ingress-nginx from becoming public by the migration. It infers who can reach the
// controller from its name and Services, and makes the class internal if those suggest so. If it cannot tell, it
// reports a finding.
func (c *class) translateExposure(o *Objects) {
	services := c.controller.services(o)
	var balancers []*corev1.Service
	onNodes := false
	for _, svc := range services {
		if svc.Spec.Type == corev1.ServiceTypeLoadBalancer {
			balancers = append(balancers, svc)
		}
		onNodes = onNodes || svc.Spec.Type == corev1.ServiceTypeNodePort || len(svc.Spec.ExternalIPs) > 0
	}

	if internalName.MatchString(c.oldName + " " + c.controller.object) {
		c.makeInternal("of the name of its controller or class")
	}
	switch {
	case c.controller.workload == nil:
	case len(balancers) > 0:
		c.translateService(o, balancers[0])
		for _, other := range balancers[1:] {
			c.report(Changes, "The class replaces Service %s, but clients also use Service %s; "+
				"let them use the new address, or copy the Ingresses to a second class", nameOf(balancers[0]), nameOf(other))
		}
	case len(services) > 0 && !onNodes && !c.controller.usesHostPorts():
		c.makeInternal("the controller is reachable only inside the cluster")
	default:
		c.report(Changes, "No Service of type LoadBalancer was found for the controller, so the check cannot tell who can reach it; "+
			"add the Service, or set spec.internal or spec.sourceRanges unless the hosts are public")
	}

	becomesPublic := func(ing *networkingv1.Ingress) bool {
		name := requestedClass(ing)
		return name != c.oldName && internalName.MatchString(name) && !c.spec.Internal
	}
	c.reportFor(becomesPublic, Blocked, "Some Ingresses have a class whose name looks internal, but this class is not; "+
		"move them to a copy of it with spec.internal")
}

func (c *class) makeInternal(because string) {
	if c.spec.Internal {
		return
	}
	c.spec.Internal = true
	c.advise("It is internal because %s; set the Tenant's spec.internalClass, or remove spec.internal if the hosts are public", because)
}

// translateService carries the settings of ingress-nginx's LoadBalancer Service over to the class: whether it is
// internal, its LoadBalancerClass and pool, and its source ranges. It reports what does not carry over, such as the
// address.
func (c *class) translateService(o *Objects, svc *corev1.Service) {
	name := "Service " + nameOf(svc)
	request := lbclass.RequestOf(svc.Annotations)
	e := newExposed(svc)
	pools := e.want.Spec.AddressPools
	addresses := e.addresses
	for _, status := range svc.Status.LoadBalancer.Ingress {
		addresses.Insert(status.IP)
	}
	addresses.Insert(svc.Spec.LoadBalancerIP).Insert(svc.Spec.ExternalIPs...).Delete("")

	balancerClass := ptr.Deref(svc.Spec.LoadBalancerClass, "")
	switch {
	case request.InternalBy() != "":
		c.makeInternal(name + " has the annotation " + request.InternalBy())
	case internalName.MatchString(svc.Name + " " + balancerClass + " " + strings.Join(pools, " ")):
		c.makeInternal("of the name, class or pool of " + name)
	case slices.ContainsFunc(sets.List(addresses), isPrivate) && !publicName.MatchString(c.oldName):
		c.makeInternal(name + " has a private address")
	case hasUnknownAddress(svc) && !publicName.MatchString(c.oldName):
		c.makeInternal("the address or pool of " + name + " is a variable, and may be private")
	case addresses.Len() == 0 && o.hasPrivatePool(pools) && !publicName.MatchString(c.oldName):
		c.makeInternal(name + " may get its address from a private pool")
	}

	// Either field could give an internal class a public address.
	if !c.spec.Internal {
		c.translate("the class of "+name, func(s *classSpec) {
			s.LoadBalancerClass = request.Named
			if named, isOurs := strings.CutPrefix(balancerClass, "fairlead.dev/"); isOurs {
				s.LoadBalancerClass = named
			}
		})
		c.translate("the pool of "+name, func(s *classSpec) { s.AddressPool = cmp.Or(pools...) })
	}
	if c.spec.AddressPool != "" {
		c.advise("It uses the pool of %s; create the AddressPool %s in the hub, or remove spec.addressPool", name, c.spec.AddressPool)
	}
	if addresses.Len() > 0 {
		c.advise("It gets a new address, because %s keeps %s during the move; "+
			"update DNS records and firewall rules, or set spec.addresses after you delete that Service",
			name, strings.Join(sets.List(addresses), " and "))
	}

	ranges := cmp.Or(strings.Join(svc.Spec.LoadBalancerSourceRanges, ","), svc.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey])
	c.restrict("the source ranges of "+name, func(s *classSpec) { s.SourceRanges = commalist.Split(ranges) })
	c.checkPorts(svc)
	c.checkCloudAnnotations(svc)
}

// checkCloudAnnotations looks for cloud features in the annotations of ingress-nginx's Service. A cloud firewall does
// not move with the class, so it blocks the migration unless the class has source ranges, which must be set before
// this call. It also notes whether the cloud sends the PROXY protocol.
func (c *class) checkCloudAnnotations(svc *corev1.Service) {
	const lacksFirewall = "The class lacks the firewall in the annotation %s of Service %s; "
	for _, key := range sets.List(sets.KeySet(svc.Annotations)) {
		switch {
		case slices.Contains([]string{"", "false", "none", "off"}, svc.Annotations[key]):
		case strings.Contains(strings.ReplaceAll(key, "-", ""), "proxyprotocol"):
			c.replacesProxyProtocolSender = true
		case !firewallAnnotation.MatchString(key):
		case len(c.spec.SourceRanges) > 0:
			c.report(Changes, lacksFirewall+"check that spec.sourceRanges admits the same clients", key, nameOf(svc))
		default:
			c.loseRestriction(lacksFirewall+"list the ranges that it admits in the Service's spec.loadBalancerSourceRanges", key, nameOf(svc))
		}
	}
}

// hasPrivatePool reports whether a pool of MetalLB or Cilium may have private addresses. Without names, all
// pools count. The class then becomes internal, if ingress-nginx's Service has no address yet that would show
// whether it is private.
func (o *Objects) hasPrivatePool(names []string) bool {
	for _, pool := range o.Others {
		isPool := pool.GetKind() == "IPAddressPool" || pool.GetKind() == "CiliumLoadBalancerIPPool"
		if !isPool || (len(names) > 0 && !slices.Contains(names, pool.GetName())) {
			continue
		}
		addresses := ipv4Address.FindAllString(tree{pool.Object}.text("spec"), -1)
		if len(addresses) == 0 || slices.ContainsFunc(addresses, isPrivate) {
			return true
		}
	}
	return false
}

func hasUnknownAddress(svc *corev1.Service) bool {
	for key, value := range svc.Annotations {
		if addressAnnotation.MatchString(key) && unsubstituted.MatchString(value) {
			return true
		}
	}
	return unsubstituted.MatchString(svc.Spec.LoadBalancerIP + strings.Join(svc.Spec.ExternalIPs, ","))
}

func isPrivate(text string) bool {
	address, err := netip.ParseAddr(text)
	return err == nil && (address.IsPrivate() || netip.MustParsePrefix("100.64.0.0/10").Contains(address))
}

// checkPorts reports where ingress-nginx's Service differs from a class, which serves the ports 80 and 443 and
// terminates TLS itself. If the Service maps 443 to the HTTP port, the load balancer in front holds the certificate,
// so hosts without a TLS Secret are blocked.
func (c *class) checkPorts(svc *corev1.Service) {
	ports := sets.New[int32]()
	for _, port := range svc.Spec.Ports {
		ports.Insert(port.Port)
		if port.Port == 443 && slices.Contains([]string{"http", "80"}, port.TargetPort.String()) {
			c.reportFor(c.lacksCertificate, Blocked,
				"The load balancer of Service %s terminates TLS; put its certificate in a Secret, and set spec.defaultCertificate", nameOf(svc))
		}
	}
	if !ports.HasAll(80, 443) {
		c.report(Changes, "The class serves the ports 80 and 443, unlike Service %s; "+
			"update the clients, and set the default annotation force-ssl-redirect if they must use HTTPS", nameOf(svc))
	}
}
