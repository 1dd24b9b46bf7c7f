package translate

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// isTargetAlias reports whether a is an alias that the owner of a block may use as a target.
func isTargetAlias(block netip.Prefix, a netip.Addr) bool {
	if !block.IsValid() || !block.Contains(tunneladdr.IPv4(a)) {
		return false
	}
	index := tunneladdr.IndexOf(a)
	return tunneladdr.LaneOf(a) == 0 && index >= tunneladdr.FirstTargetIndex && index <= tunneladdr.LastTargetIndex
}

// updateAliasRanges collects the ranges of tunnel aliases from the status of all classes. Only the owner of an alias
// may use it as a target, so a change makes all namespaces stale. Call it when the status of a class has changed.
func (b *Builder) updateAliasRanges() {
	var cidrs []string
	for _, class := range b.classes {
		if class.Status.Tunnel != nil {
			cidrs = append(cidrs, class.Status.Tunnel.AliasRange)
		}
	}
	slices.Sort(cidrs)

	ranges := parsePrefixes(slices.Compact(cidrs))
	if !slices.Equal(ranges, b.targetRules.aliasRanges) {
		b.targetRules.aliasRanges = ranges
		maps.Copy(b.targetRules.stale, b.namespaces)
	}
}

func (rules *targetRules) isAlias(a netip.Addr) bool {
	return slices.ContainsFunc(rules.aliasRanges, func(p netip.Prefix) bool { return p.Contains(tunneladdr.IPv4(a)) })
}

// hasAliases reports whether a target of g is behind a tunnel.
func (rules *targetRules) hasAliases(g *lb.Group) bool {
	return len(rules.aliasRanges) > 0 && slices.ContainsFunc(g.Targets, func(m lb.Target) bool { return rules.isAlias(m.Address) })
}

func (b *Builder) ownsAlias(namespace string, a netip.Addr) bool {
	n := b.namespaces[namespace]
	return n != nil && isTargetAlias(tenancy.AliasBlock(n.tenant), a)
}

// reachesOnlyWireGuard reports whether a pool uses no port but that of WireGuard on a proxy's host.
func reachesOnlyWireGuard(p *lb.Pool, protocol lb.Protocol) bool {
	return protocol == lb.UDP && p.Port == tunneladdr.Port && p.Check.Kind == lb.CheckNone
}

func directThroughTunnel(object lb.ObjectRef) lb.Problem {
	return lb.Problem{
		Object:  object,
		Field:   forwardingField,
		Effect:  lb.Degraded,
		Reason:  clusterv1.ReasonDirectForwardingUnavailable,
		Message: "direct forwarding does not work through a tunnel; use NAT, with the PROXY protocol for the client's address",
	}
}

// validateTunnelBackend rejects the classes that cannot reach a Tenant through its tunnel.
func (f *validator) validateTunnelBackend(class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	if tenant != nil && tenant.Spec.Tunnel && BackendOfClass(class).Delegated {
		f.reject("spec.className", clusterv1.ReasonNotSupported,
			"load balancer class %q cannot reach a cluster through a tunnel; use a class with Fairlead's proxies", class.Name)
	}
}

// validateTunnelPorts rejects the ports that a Tenant's tunnel cannot carry.
func (f *validator) validateTunnelPorts(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	for i, p := range Ports(l) {
		if obstacle := TunnelObstacle(p, class, tenant); obstacle != "" {
			port := f.forPort(p)
			port.reject(fmt.Sprintf("spec.ports[%d]", i), clusterv1.ReasonNotSupported, "%s", obstacle)
			f.problems = append(f.problems, port.problems...)
		}
	}
}

// TunnelObstacle returns why a Tenant's tunnel cannot carry a port, or "". class and tenant may be nil.
func TunnelObstacle(p clusterv1.Port, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) string {
	switch {
	case tenant == nil || !tenant.Spec.Tunnel || class == nil || class.Spec.Proxy == nil:
		return ""
	case protocol(p) == lb.SCTP:
		return "the cluster's tunnel does not carry SCTP; use TCP or UDP, or join the cluster without a tunnel"
	case class.Spec.Proxy.SourceIP == v1alpha1.SourceIPPreserve && httpMode(p) == "":
		return "the class has sourceIP Preserve, which does not work through a tunnel; use another class and the PROXY protocol"
	}
	return ""
}

// UsesTunnel reports whether a target of g, which may be draining, is one of the Tenant's aliases.
func UsesTunnel(g *v1alpha1.TargetGroup, tenant *v1alpha1.Tenant) bool {
	block := tenancy.AliasBlock(tenant)
	return block.IsValid() && slices.ContainsFunc(g.Spec.Targets, func(t v1alpha1.Target) bool {
		v4, v6 := t.IPs()
		return isTargetAlias(block, v4) || isTargetAlias(block, v6)
	})
}

// TunnelFailure returns a problem if the targets of a LoadBalancer or Route depend on a tunnel that is not
// known to work. A cluster that is switching to a tunnel does not depend on it yet. tenant may be nil. The
// manager reports the problem in the object's status, in preference to the target failures that it causes.
func TunnelFailure(tenant *v1alpha1.Tenant, class string, groups iter.Seq[*v1alpha1.TargetGroup]) *diagnostic.Problem {
	if tenant == nil || slices.Contains(tenant.Status.TunnelConnectedClasses, class) {
		return nil
	}
	c := meta.FindStatusCondition(tenant.Status.Conditions, v1alpha1.ConditionTunnelConnected)
	if c == nil || c.Status == metav1.ConditionTrue {
		return nil
	}

	problem := &diagnostic.Problem{Reason: clusterv1.ReasonTunnelDown, Message: c.Message}
	routed := false
	for g := range groups {
		if UsesTunnel(g, tenant) {
			return problem
		}
		routed = routed || CountUsableTargets(g, tenant, Admission{}) > 0
	}
	if routed || !tenant.Spec.Tunnel {
		return nil
	}
	return problem
}

// TunnelDrainTimeout returns how long proxies keep the connections of l to an alias that was removed.
func TunnelDrainTimeout(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) time.Duration {
	return cmp.Or(capDrain(DrainTimeout(l, class), maxDrainTimeout(tenant)), maxDuration)
}

// aliasPattern matches the text that can be an alias in either form.
var aliasPattern = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+|fd[0-9a-f:]+[0-9a-f]`)

// WithoutAliases replaces the aliases in a proxy's message with the addresses that the targets have in their cluster.
func WithoutAliases(message string, targets []v1alpha1.Target) string {
	if !slices.ContainsFunc(targets, func(t v1alpha1.Target) bool { return t.TunneledAddress != "" }) {
		return message
	}
	return aliasPattern.ReplaceAllStringFunc(message, func(text string) string {
		for i := range targets {
			if slices.Contains(targets[i].Addresses, text) {
				return cmp.Or(targets[i].TunneledAddress, text)
			}
		}
		return text
	})
}
