package multicluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	// maxSplit and maxBackends are the limits in the CRD of Route.
	maxSplit, maxBackends = 16, 256
	// maxBackendBytes keeps the encoded backends and shares within the API server's limit for an object.
	maxBackendBytes = 768 << 10
	// weightScale leaves room to divide a member's weight among its own weighted backends.
	weightScale = 1000
)

// planRoute returns the Route for an HTTP MultiClusterService, and the value for status.agreedRules. The Route
// has one set of rules, each of which splits its requests among the members that have those rules. It sets the
// problem of every other member.
func planRoute(in inputs, members []*member) (route *v1alpha1.Route, agreedRules string) {
	s := in.service
	out := &v1alpha1.Route{ObjectMeta: objectMeta(s, s.Name, nil), Spec: v1alpha1.RouteSpec{
		ClassName: s.Spec.ClassName, LoadBalancer: s.Spec.HTTP.LoadBalancer, Precedence: s.CreationTimestamp.UTC().Format(time.RFC3339),
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: s.Spec.HTTP.Hostnames, Certificate: s.Spec.HTTP.Certificate}},
	}}
	ours := named(in.system.balancers, translate.ParentOf(out, in.class).Name)

	var candidates []candidate
	entitled := 0
	for _, m := range members {
		if m.problem != nil { // Only the hub administrator can cause these, through the Tenant.
			continue
		}
		if m.weight() > 0 {
			entitled++
		}

		c := candidate{member: m}
		c.route, c.rules, m.problem = m.rules(in, ours)
		if m.problem == nil {
			c.hash = hashRules(c.rules)
			candidates = append(candidates, c)
		}
	}

	rules := agree(s.Status.AgreedRules, candidates, entitled)
	for _, c := range candidates {
		if c.hash == rules.served {
			c.problem = c.addRules(out, c.route, c.rules)
		} else {
			c.problem = c.mismatch("does not have the agreed rules, which apply until all members have the same new ones; " +
				"give all members the same paths, matches, filters, redirects to HTTPS and source ranges")
		}
		if c.problem != nil {
			c.groups = nil
		}
	}

	if host := &out.Spec.VirtualHosts[0]; len(host.Rules) == 0 {
		host.Rules = []v1alpha1.RouteRule{{}} // Answer with status 503.
	}
	return out, rules.agreed
}

func withoutBackends(r v1alpha1.RouteRule) v1alpha1.RouteRule {
	r.Backend, r.Split, r.Mirrors = "", nil, nil
	r.MirrorHostname = ""
	r.ErrorPages = nil
	return r
}

// rules returns the Route of m and the rules of the selected host, or why they cannot be shared. ours is the
// LoadBalancer of the MultiClusterService, or nil.
//
// Most of its checks keep the shared Route from bypassing a restriction of the member, such as a password or
// source ranges. For the same reason, the rules redirect to HTTPS if the member does not serve the host over
// plain HTTP.
func (m *member) rules(in inputs, ours *clusterv1.LoadBalancer) (*v1alpha1.Route, []v1alpha1.RouteRule, *diagnostic.Problem) {
	route, problem := find(m, m.from.routes, func(r *v1alpha1.Route) string { return r.Spec.ClassName })
	if problem != nil {
		return nil, nil, problem
	}
	parent := translate.ParentOf(route, in.class)
	theirs := named(m.from.balancers, parent.Name)
	if parent.Namespace != route.Namespace {
		theirs = named(in.system.balancers, parent.Name)
	}
	host, hostname := m.selectHost(route)
	switch {
	case host == nil || len(host.Rules) == 0:
		problem = m.mismatch("has no rules for the host %q; add them, or change the member's hostname", hostname)
	case len(route.Spec.Backends) == 0:
		problem = m.mismatch("has no valid backend; see that object's status and events")
	case slices.ContainsFunc(host.Rules, func(r v1alpha1.RouteRule) bool { return r.BasicAuth != nil || r.ExternalAuth != nil }):
		problem = m.mismatch("uses authentication, which cannot be shared; use spec.layer4")
	case m.verifiesClients(route, hostname) || host.AliasOf != "" && m.verifiesClients(route, *translate.AliasOf(host)):
		problem = m.mismatch("has a host that asks for client certificates, which cannot be shared; use spec.layer4")
	case slices.ContainsFunc(host.Rules, func(r v1alpha1.RouteRule) bool { return r.Affinity != nil }):
		problem = m.mismatch("uses affinity, which cannot keep a client in one cluster; remove it, or use spec.layer4")
	case host.Block != nil:
		problem = m.mismatch("has a block list, which cannot be shared; use an IngressClass without one, or spec.layer4")
	case len(host.Passthrough) > 0:
		problem = m.mismatch("uses TLS passthrough, which cannot be combined; use spec.layer4 with its Service")
	case slices.ContainsFunc(route.Spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.TLS != nil && b.TLS.ClientCertificate != "" }):
		problem = m.mismatch("presents a client certificate to its backends, which cannot be shared; use spec.layer4")
	case ours == nil:
		problem = diagnostic.Problemf(clusterv1.ReasonNotServed, "there is no LoadBalancer for the hostnames; set spec.http.loadBalancer to one in namespace %s, or set the class's spec.ingress.sharedLoadBalancer", v1alpha1.SystemNamespace)
	case theirs == nil:
		problem = diagnostic.Problemf(v1alpha1.ReasonMemberNotFound, "the load balancer of %s does not exist; check that object's status", m)
	case tenancy.NarrowsSources(ours.Spec.SourceRanges, theirs.Spec.SourceRanges):
		problem = m.restricted("allows only clients in %s; set spec.sourceRanges of LoadBalancer %s to ranges within those", diagnostic.List(theirs.Spec.SourceRanges, 5), ours.Name)
	case host.Listener != nil && !m.isOpen(theirs, *host.Listener):
		problem = m.restricted("is attached to a listener that verifies client certificates or is invalid; attach it to another listener")
	default:
		problem = m.checkOtherRoutes(route, hostname, host.Rules)
		if original := translate.AliasOf(host); problem == nil && original != nil {
			problem = m.checkOtherRoutes(route, *original, host.Rules)
		}
	}
	if problem != nil {
		return nil, nil, problem
	}
	rules := slices.Clone(host.Rules)
	if !slices.ContainsFunc(route.Spec.VirtualHosts, func(v v1alpha1.VirtualHost) bool { return hasHostname(v, hostname) && allowsHTTP(theirs, v.Listener) }) {
		for i := range rules {
			rules[i].RedirectToHTTPS = true
		}
	}
	return route, rules, nil
}

// verifiesClients reports whether any Route asks for client certificates on a hostname of route. If so, the
// member cannot join a MultiClusterService, whose Route would serve its backends without that check.
func (m *member) verifiesClients(route *v1alpha1.Route, hostname string) bool {
	asks := func(rule v1alpha1.RouteRule) bool { return rule.ClientAuth }
	for _, other := range m.from.routes {
		if other.Spec.ClassName != route.Spec.ClassName || other.Spec.LoadBalancer != route.Spec.LoadBalancer {
			continue
		}
		for _, host := range other.Spec.VirtualHosts {
			if hasHostname(host, hostname) && slices.ContainsFunc(host.Rules, asks) {
				return true
			}
		}
	}
	return false
}

func hasHostname(v v1alpha1.VirtualHost, name string) bool {
	return slices.Contains(v.Hostnames, name) || name == "" && len(v.Hostnames) == 0
}

// allowsHTTP reports whether a listener of l, or with nil any port of l, takes unencrypted requests.
func allowsHTTP(l *clusterv1.LoadBalancer, listener *v1alpha1.ListenerReference) bool {
	return slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool {
		return p.Mode == clusterv1.ModeHTTP && (listener == nil || listener.Port == p.Port)
	})
}

// isOpen reports whether a listener of l exists and serves clients without a certificate. A member that is
// attached to any other listener cannot join a MultiClusterService, whose Route would bypass the listener's
// checks.
func (m *member) isOpen(l *clusterv1.LoadBalancer, ref v1alpha1.ListenerReference) bool {
	for _, r := range m.from.routes {
		for _, listener := range r.Spec.Listeners {
			if r.Spec.LoadBalancer == l.Name && listener.ListenerReference == ref {
				return listener.ClientCABundle == "" && (len(listener.Certificates) > 0 || allowsHTTP(l, &ref))
			}
		}
	}
	return false
}

// selectHost returns the virtual host of a member's Route whose rules the MultiClusterService serves, or nil,
// and its hostname. That is "" for a virtual host without hostnames. Unless the member names a hostname, it
// prefers a host with one of the MultiClusterService's hostnames, and otherwise takes the first.
func (m *member) selectHost(r *v1alpha1.Route) (*v1alpha1.VirtualHost, string) {
	wanted := m.service.Spec.HTTP.Hostnames
	if m.Hostname != "" {
		wanted = []string{m.Hostname}
	}
	for v := range tenancy.Items(r.Spec.VirtualHosts) {
		if i := slices.IndexFunc(v.Hostnames, func(name string) bool { return slices.Contains(wanted, name) }); i >= 0 {
			return v, v.Hostnames[i]
		}
	}
	if m.Hostname != "" || len(r.Spec.VirtualHosts) == 0 {
		return nil, wanted[0]
	}
	return &r.Spec.VirtualHosts[0], cmp.Or(r.Spec.VirtualHosts[0].Hostnames...)
}

// checkOtherRoutes returns a problem if another Route of a member's tenant restricts a part of the member's
// host, such as /admin. A MultiClusterService copies only the member's own rules, so its Route would let
// those requests pass.
func (m *member) checkOtherRoutes(route *v1alpha1.Route, hostname string, own []v1alpha1.RouteRule) *diagnostic.Problem {
	for _, other := range m.from.routes {
		if other == route || other.Spec.ClassName != route.Spec.ClassName || other.Spec.LoadBalancer != route.Spec.LoadBalancer {
			continue
		}
		for _, host := range other.Spec.VirtualHosts {
			blocks := host.Block != nil && covers(host, hostname)
			restricts := precedes(host, hostname, own) && restrictsMore(host.Rules, own)
			if reaches(host, route, hostname) && (blocks || restricts) {
				name := cmp.Or(other.Annotations[v1alpha1.AnnotationOrigin], other.Name)
				return m.restricted("shares its host with %s, which refuses some requests; give the member a host of its own", name)
			}
		}
	}
	return nil
}

// reaches reports whether proxies can add the rules of other to a hostname of route. See lb.MergeHosts.
func reaches(other v1alpha1.VirtualHost, route *v1alpha1.Route, hostname string) bool {
	if hasHostname(other, hostname) || other.Listener != nil {
		return true
	}
	hasOtherOwner := func(v v1alpha1.VirtualHost) bool { return hasHostname(v, hostname) && v.Owner != other.Owner }
	return len(other.Hostnames) > 0 && !slices.ContainsFunc(route.Spec.VirtualHosts, hasOtherOwner)
}

// precedes reports whether the rules of other can take requests for hostname from own. The rules of a
// wildcard or of a host without hostnames come after the paths of own, but before its default backend.
func precedes(other v1alpha1.VirtualHost, hostname string, own []v1alpha1.RouteRule) bool {
	if hasHostname(other, hostname) {
		return true
	}
	hasDefaultBackend := slices.ContainsFunc(own, func(rule v1alpha1.RouteRule) bool { return rule.Path == nil })
	return hasDefaultBackend && covers(other, hostname)
}

func covers(host v1alpha1.VirtualHost, hostname string) bool {
	depth := translate.WildcardDepth(host.WildcardDepth)
	matches := func(pattern string) bool { return lb.HostCovers(pattern, depth, hostname) }
	return len(host.Hostnames) == 0 || slices.ContainsFunc(host.Hostnames, matches)
}

// restrictsMore reports whether one of rules refuses clients that one of own may allow. Only source ranges
// can be compared, so any other restriction counts. own holds the rules of a MultiClusterService's member,
// and rules those of another Route on its host. If the result is true, serving own alone could bypass a
// restriction.
func restrictsMore(rules, own []v1alpha1.RouteRule) bool {
	for _, rule := range rules {
		for _, ownRule := range own {
			if tenancy.NarrowsSources(ownRule.SourceRanges, rule.SourceRanges) {
				return true
			}
		}
		rule.SourceRanges = nil
		if translate.Restricted(&rule) {
			return true
		}
	}
	return false
}

// addRules gives member m its share of the requests of a MultiClusterService. It adds the backends of m's
// rules, which come from its own Route from, to the corresponding rules of the shared Route to. It leaves to
// unchanged if it returns a problem.
func (m *member) addRules(to, from *v1alpha1.Route, rules []v1alpha1.RouteRule) *diagnostic.Problem {
	var backends []v1alpha1.RouteBackend
	splits := make([][]v1alpha1.WeightedBackend, len(rules))
	for i, rule := range rules {
		shares := rule.Split
		if len(shares) == 0 {
			shares = []v1alpha1.WeightedBackend{{Backend: rule.Backend, Weight: 1}}
		}
		// An invalid share would make proxies refuse the rule's requests for all members.
		if _, err := translate.CheckRule(&v1alpha1.RouteRule{Split: shares}); err != nil {
			return m.mismatch("has a rule with an invalid backend (%v); see that object's status", err)
		}

		for _, s := range m.scaleWeights(shares) {
			at := slices.IndexFunc(from.Spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == s.Backend })
			if at < 0 && len(shares) > 1 { // The other backends, such as a canary, must not take over its share.
				return m.mismatch("has a rule with a missing or invalid backend; see that object's status")
			} else if at < 0 {
				continue
			}

			// A member with weight 0 keeps its backends, so that their health is known when it gets traffic.
			b := from.Spec.Backends[at]
			if problem := m.checkGroups(labels.SelectorFromSet(b.Selector)); problem != nil {
				return problem
			}
			b.Name = fmt.Sprintf("%s/%.150s-%.8s", m.Tenant, b.Name, digest(m.MemberReference, b.Name))
			b.Selector = m.copyGroups(labels.SelectorFromSet(b.Selector), b.Port, true, nil)
			if !slices.ContainsFunc(backends, func(o v1alpha1.RouteBackend) bool { return o.Name == b.Name }) {
				backends = append(backends, b)
			}
			if m.weight() > 0 {
				s.Backend = b.Name
				s.Priority = m.priority()
				splits[i] = append(splits[i], s)
			}
		}
	}
	if problem := m.checkSize(backends, splits); problem != nil {
		return problem
	}

	host := &to.Spec.VirtualHosts[0]
	for i, rule := range rules {
		if i == len(host.Rules) {
			host.Rules = append(host.Rules, withoutBackends(rule))
		}
		host.Rules[i].Split = append(host.Rules[i].Split, splits[i]...)
	}
	to.Spec.Backends = append(to.Spec.Backends, backends...)
	return nil
}

// scaleWeights returns a copy of shares whose weights add up to exactly m's weight times weightScale. A
// member that splits a rule among several backends, such as a canary, thus keeps its own proportions without
// getting a larger share of the MultiClusterService's requests.
func (m *member) scaleWeights(shares []v1alpha1.WeightedBackend) []v1alpha1.WeightedBackend {
	var total int64
	for _, s := range shares {
		total += int64(s.Weight)
	}

	scaled := slices.Clone(shares)
	available := m.weight() * weightScale
	remainder := available
	largest := 0
	for i, s := range shares {
		scaled[i].Weight = int32(max(1, int64(available)*int64(s.Weight)/total))
		remainder -= scaled[i].Weight
		if s.Weight > shares[largest].Weight {
			largest = i
		}
	}
	scaled[largest].Weight += remainder
	return scaled
}

// checkSize returns a problem if m needs more than an equal part of the Route, so that no member can
// leave too little room for the others.
func (m *member) checkSize(backends []v1alpha1.RouteBackend, splits [][]v1alpha1.WeightedBackend) *diagnostic.Problem {
	members := len(m.service.Spec.Members)
	perRule := maxSplit / members
	inTotal := maxBackends / members
	exceedsRule := func(split []v1alpha1.WeightedBackend) bool { return len(split) > perRule }
	if len(backends) > inTotal || slices.ContainsFunc(splits, exceedsRule) {
		return m.mismatch("exceeds its limit of %d backends per rule and %d in total; use fewer backends", perRule, inTotal)
	}

	encoded, _ := json.Marshal([]any{backends, splits}) // API types always encode.
	if limit := maxBackendBytes / members; len(encoded) > limit {
		return m.mismatch("has backends of more than %d bytes; use fewer rules, CA certificates or header changes", limit)
	}
	return nil
}
