package multicluster

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
)

// With these defaults, proxies detect a cluster that stops responding within 2.2 seconds.
const (
	checkInterval           = 500 * time.Millisecond
	checkUnhealthyThreshold = 3
)

// inputs holds the objects that a plan depends on. They are shared with the cache.
type inputs struct {
	service *v1alpha1.MultiClusterService
	// class is nil if it does not exist.
	class *v1alpha1.LoadBalancerClass
	// system holds the objects in the system namespace. tenants omits missing Tenants.
	system  *namespace
	tenants map[string]*namespace
}

// namespace holds the objects of a hub namespace, sorted by name.
type namespace struct {
	tenant    *v1alpha1.Tenant
	admission translate.Admission
	balancers []*clusterv1.LoadBalancer
	routes    []*v1alpha1.Route
	groups    []*v1alpha1.TargetGroup
}

// plan is the desired state of a MultiClusterService. Either balancer or route is set.
type plan struct {
	balancer *clusterv1.LoadBalancer
	route    *v1alpha1.Route
	// agreedRules is the value for status.agreedRules.
	agreedRules string
	// members is in the order of spec.members.
	members []*member
}

// member is an entry of spec.members, with the objects of its Tenant and the result of planning for it.
type member struct {
	v1alpha1.Member
	service *v1alpha1.MultiClusterService
	from    *namespace
	// problem is why the member gets no traffic, or nil.
	problem *diagnostic.Problem
	// groups holds the copies of the member's TargetGroups.
	groups []*v1alpha1.TargetGroup
}

func (m *member) weight() int32   { return ptr.Deref(m.Weight, 1) }
func (m *member) priority() int32 { return cmp.Or(m.Priority, 1) }

func (m *member) String() string {
	return fmt.Sprintf("%s %s/%s of Tenant %s", m.Kind, m.Namespace, m.Name, m.Tenant)
}

// newPlan computes the objects for a MultiClusterService. A member that cannot be served gets a problem and is
// left out, without affecting the other members.
func newPlan(in inputs) plan {
	var p plan
	for _, spec := range in.service.Spec.Members {
		m := &member{Member: spec, service: in.service, from: in.tenants[spec.Tenant]}
		m.problem = m.checkTenant()
		p.members = append(p.members, m)
	}
	if in.service.Spec.HTTP != nil {
		p.route, p.agreedRules = planRoute(in, p.members)
	} else {
		p.balancer = planLoadBalancer(in, p.members)
	}
	return p
}

// checkTenant returns a problem if the member's Tenant is missing, is suspended or may not use the class,
// or if it or the MultiClusterService has a setting that this version lacks.
func (m *member) checkTenant() *diagnostic.Problem {
	switch class := m.service.Spec.ClassName; {
	case translate.LackedSetting(m.service) != nil:
		return translate.LackedSetting(m.service)
	case m.from == nil:
		return diagnostic.Problemf(v1alpha1.ReasonMemberNotFound, "Tenant %s does not exist or has no namespace; create it, or correct spec.members", m.Tenant)
	case m.from.tenant.Spec.Suspend:
		return diagnostic.Problemf(clusterv1.ReasonSuspended, "Tenant %s is suspended; set its spec.suspend to false", m.Tenant)
	case translate.LackedSetting(m.from.tenant) != nil:
		return translate.LackedSetting(m.from.tenant)
	case !m.from.tenant.AllowsClass(class):
		return diagnostic.Problemf(clusterv1.ReasonClassNotAllowed, "Tenant %s cannot use class %s; add it to the Tenant's spec.classes", m.Tenant, class)
	}
	return nil
}

// find returns the hub object that the agent wrote for m, if its owner consents and it has the right
// class. Requiring the same class keeps an internal Service off a public address.
func find[T metav1.Object](m *member, objects []T, classOf func(T) string) (none T, problem *diagnostic.Problem) {
	problem = diagnostic.Problemf(v1alpha1.ReasonMemberNotFound, "Fairlead does not serve %s; check that it exists and that the Tenant's agent is running, or correct spec.members", m)
	origin := v1alpha1.Origin{Kind: v1alpha1.OriginKind(m.Kind), Namespace: m.Namespace, Name: m.Name}
	for _, o := range objects {
		switch {
		case v1alpha1.OriginOf(o) != origin, o.GetDeletionTimestamp() != nil:
		case !slices.ContainsFunc(strings.Split(o.GetAnnotations()[v1alpha1.AnnotationMultiCluster], ","), func(name string) bool { return strings.TrimSpace(name) == m.service.Name }):
			problem = diagnostic.Problemf(v1alpha1.ReasonNoConsent, "the owner of %s has not consented; ask them to annotate it with %s=%s", m, v1alpha1.AnnotationMultiCluster, m.service.Name)
		case classOf(o) != m.service.Spec.ClassName:
			problem = m.mismatch("has class %q; change it to %s", classOf(o), m.service.Spec.ClassName)
		case translate.LackedSetting(o) != nil:
			problem = translate.LackedSetting(o)
		default:
			return o, nil
		}
	}
	return none, problem
}

func (m *member) mismatch(format string, args ...any) *diagnostic.Problem {
	return diagnostic.Problemf(v1alpha1.ReasonMemberMismatch, "%s %s", m, fmt.Sprintf(format, args...))
}

func (m *member) restricted(format string, args ...any) *diagnostic.Problem {
	return diagnostic.Problemf(v1alpha1.ReasonMemberRestricted, "%s %s", m, fmt.Sprintf(format, args...))
}

// planLoadBalancer returns the LoadBalancer for a layer 4 MultiClusterService. Each port has one weighted
// backend for each usable member. It sets the problem of the other members.
func planLoadBalancer(in inputs, members []*member) *clusterv1.LoadBalancer {
	s := in.service.Spec.Layer4
	out := &clusterv1.LoadBalancer{ObjectMeta: objectMeta(in.service, in.service.Name, nil), Spec: clusterv1.LoadBalancerSpec{
		ClassName: in.service.Spec.ClassName, Addresses: s.Addresses, IPFamilies: s.IPFamilies,
		SourceRanges: s.SourceRanges, SessionAffinity: s.SessionAffinity, ProxyProtocol: s.ProxyProtocol,
	}}
	if len(s.IPFamilies) == 2 || len(s.Addresses) == 2 {
		out.Spec.IPFamilyPolicy = clusterv1.RequireDualStack
	}
	// The manager writes the addresses that it has allocated to the LoadBalancer's spec.addresses. Keep those
	// that still fit the request, so that an update does not change them.
	if current := named(in.system.balancers, out.Name); current != nil {
		pinned := slices.DeleteFunc(slices.Clone(current.Spec.Addresses), func(a string) bool {
			return !slices.Contains(s.Addresses, a) && len(s.IPFamilies)+len(s.Addresses) > 0 &&
				!slices.ContainsFunc(s.IPFamilies, func(f clusterv1.IPFamily) bool { return translate.MatchesFamily(a, f) })
		})
		if !slices.ContainsFunc(s.Addresses, func(a string) bool { return !slices.Contains(pinned, a) }) {
			out.Spec.Addresses = pinned
		}
	}
	for _, p := range s.Ports {
		out.Spec.Ports = append(out.Spec.Ports, clusterv1.Port{Protocol: p.Protocol, Port: p.Port})
	}
	for _, m := range members {
		if m.problem == nil {
			m.problem = m.addService(out, in.class)
		}
	}
	for i := range out.Spec.Ports {
		if p := &out.Spec.Ports[i]; len(p.Backends) == 0 {
			p.Backends = []clusterv1.PortBackend{{Weight: 1}} // Keep the address, and refuse connections.
		}
	}
	return out
}

// addService adds m as a backend to each port of the LoadBalancer to. If the member's Service is incompatible,
// or restricts its clients more than to does, it adds nothing and returns the problem.
func (m *member) addService(to *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) *diagnostic.Problem {
	l, problem := find(m, m.from.balancers, func(l *clusterv1.LoadBalancer) string { return l.Spec.ClassName })
	if problem != nil {
		return problem
	}
	selector, err := translate.Selector(l)
	switch {
	case err != nil:
		return m.mismatch("has an invalid selector (%v); check the agent's logs", err)
	case tenancy.NarrowsSources(to.Spec.SourceRanges, l.Spec.SourceRanges):
		return m.restricted("allows only clients in %s; set spec.layer4.sourceRanges to ranges within those", diagnostic.List(l.Spec.SourceRanges, 5))
	case len(l.Spec.IPFamilies) == 1 && slices.ContainsFunc(to.Spec.IPFamilies, func(f clusterv1.IPFamily) bool { return f != l.Spec.IPFamilies[0] }):
		return m.mismatch("has only %s; make it dual-stack, or change spec.layer4.ipFamilies", l.Spec.IPFamilies[0])
	}
	if problem := m.checkGroups(selector); problem != nil {
		return problem
	}

	var ports []clusterv1.Port
	for i, want := range m.service.Spec.Layer4.Ports {
		number := cmp.Or(want.ServicePort, want.Port)
		at := slices.IndexFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return p.Port == number && p.Protocol == want.Protocol })
		if at < 0 {
			return m.mismatch("does not serve port %d/%s; add the port to the Service and check its conditions, or set servicePort", number, want.Protocol)
		}
		if translate.PortProxyProtocol(l, l.Spec.Ports[at]) != translate.PortProxyProtocol(to, to.Spec.Ports[i]) {
			return m.mismatch("has another PROXY protocol setting on port %d; make %s and spec.layer4.proxyProtocol equal", number, v1alpha1.AnnotationProxyProtocol)
		}
		if obstacle := translate.TunnelObstacle(l.Spec.Ports[at], class, m.from.tenant); obstacle != "" {
			return m.mismatch("cannot serve port %d: %s", number, obstacle)
		}
		ports = append(ports, l.Spec.Ports[at])
	}
	for i, p := range ports {
		to.Spec.Ports[i].Backends = append(to.Spec.Ports[i].Backends, clusterv1.PortBackend{
			Selector: m.copyGroups(selector, 0, p.Protocol == clusterv1.ProtocolTCP, l.Spec.HealthCheck),
			Port:     cmp.Or(p.TargetPort, p.Port), Weight: m.weight(), Priority: m.priority(),
		})
	}
	return nil
}

// checkGroups returns a problem if a selected TargetGroup has a setting that its copy would lack.
func (m *member) checkGroups(selector labels.Selector) *diagnostic.Problem {
	for _, g := range m.from.groups {
		if !selector.Matches(labels.Set(g.Labels)) {
			continue
		}
		if problem := translate.LackedSetting(g); problem != nil {
			return diagnostic.Problemf(problem.Reason, "TargetGroup %s/%s: %s", g.Namespace, g.Name, problem.Message)
		}
	}
	return nil
}

// copyGroups adds copies of the member's selected TargetGroups to m.groups, and returns the selector for the
// copies. They are needed because the generated LoadBalancer or Route selects only TargetGroups in its own
// namespace. own is the health check of the member's LoadBalancer, or nil.
//
// Each value of port gets separate copies, because a TargetGroup reports only one health status for a target.
// Callers pass 0 for all ports of a Service.
func (m *member) copyGroups(selector labels.Selector, port int32, tcp bool, own *clusterv1.HealthCheck) map[string]string {
	set := digest(m.service.Name, m.MemberReference, selector, port, tcp)
	for _, g := range m.from.groups {
		name := "multicluster-" + digest(set, g.Name)
		if !selector.Matches(labels.Set(g.Labels)) || named(m.groups, name) != nil {
			continue
		}
		// A Node's own check passes even if the Service has no Pods, so it is only the last resort.
		check := g.Spec.HealthCheck
		if tcp {
			check = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
		}
		m.groups = append(m.groups, &v1alpha1.TargetGroup{
			ObjectMeta: objectMeta(m.service, name, labels.Set{v1alpha1.LabelMember: set, v1alpha1.LabelCopiedFromNamespace: g.Namespace, v1alpha1.LabelCopiedFromUID: string(g.UID)}),
			Spec:       v1alpha1.TargetGroupSpec{HealthCheck: withFastDefaults(cmp.Or(m.service.Spec.HealthCheck, own, check)), Targets: m.from.allowedTargets(g)},
		})
	}
	return map[string]string{v1alpha1.LabelMember: set}
}

func withFastDefaults(c *clusterv1.HealthCheck) *clusterv1.HealthCheck {
	c = c.DeepCopy()
	if c != nil {
		c.Interval = cmp.Or(c.Interval, &metav1.Duration{Duration: checkInterval})
		c.Timeout = cmp.Or(c.Timeout, &metav1.Duration{Duration: checkInterval})
		c.UnhealthyThreshold = cmp.Or(c.UnhealthyThreshold, checkUnhealthyThreshold)
	}
	return c
}

// allowedTargets returns the targets of g within the Tenant's targetCIDRs and quota. It omits DNS names,
// which could resolve to any address. A MultiClusterService copies the targets to the system namespace, which
// has no Tenant, so the Tenant's limits must be applied first.
func (n *namespace) allowedTargets(g *v1alpha1.TargetGroup) (out []v1alpha1.Target) {
	allowed := translate.TargetFilter(n.tenant)
	for i, t := range g.Spec.Targets {
		v4, v6 := t.IPs()
		t.Addresses = nil
		for _, a := range []netip.Addr{v4, v6} {
			if a.IsValid() && allowed(a) {
				t.Addresses = append(t.Addresses, a.String())
			}
		}
		if g.IsDraining(i) {
			t.State = v1alpha1.TargetDraining
		}
		if len(t.Addresses) > 0 && !n.admission.Excludes(g, i) {
			out = append(out, t)
		}
	}
	return out
}

func objectMeta(s *v1alpha1.MultiClusterService, name string, more labels.Set) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: v1alpha1.SystemNamespace, Name: name, Labels: labels.Merge(more, labels.Set{v1alpha1.LabelMultiClusterService: s.Name}),
		OwnerReferences: []metav1.OwnerReference{{APIVersion: v1alpha1.GroupVersion.String(), Kind: "MultiClusterService", Name: s.Name, UID: s.UID, Controller: new(true)}},
	}
}

// named returns the object with the given name, or nil.
func named[T metav1.Object](objects []T, name string) (none T) {
	if i := slices.IndexFunc(objects, func(o T) bool { return o.GetName() == name }); i >= 0 {
		return objects[i]
	}
	return none
}

func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:10])
}
