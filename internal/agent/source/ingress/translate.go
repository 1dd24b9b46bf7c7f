package ingress

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/utils/ptr"
)

const (
	// maxItems is the Route schema's limit for hosts, rules, backends and source ranges.
	maxItems = 256
	maxPath  = 1024
	// defaultPath stands for the default backend. A real path is empty or starts with a slash.
	defaultPath = "default"
)

var groupReference = regexp.MustCompile(`\$[1-9]`)

// input is everything that determines the virtual hosts of a Route.
type input struct {
	// main provides the hosts, paths and TLS settings.
	main *networkingv1.Ingress
	// canary, if set, is the Ingress being translated. Its Route repeats the rules of main for the
	// paths that both have, with additional conditions and other backends.
	canary *networkingv1.Ingress
	// hostname is the generated name of main, or "".
	hostname string
	// shared is true if the LoadBalancer also serves other tenants.
	shared bool
	// certificates maps the names of usable Secrets to RouteCertificates.
	certificates map[string]string
}

// translation holds the virtual hosts of a Route, and the Service ports that they refer to.
type translation struct {
	settings
	hosts []v1alpha1.VirtualHost
	// services is keyed by backend name.
	services map[string]networkingv1.IngressServiceBackend
}

// entry is a path of an Ingress, or its default backend.
type entry struct {
	host, path string
	pathType   networkingv1.PathType
	backend    networkingv1.IngressBackend
}

func (e entry) sameLocation(other entry) bool { return e.host == other.host && e.path == other.path }

func entries(ing *networkingv1.Ingress) (all []entry) {
	for _, rule := range ing.Spec.Rules {
		for _, p := range ptr.Deref(rule.HTTP, networkingv1.HTTPIngressRuleValue{}).Paths {
			all = append(all, entry{rule.Host, cmp.Or(p.Path, "/"), ptr.Deref(p.PathType, networkingv1.PathTypeImplementationSpecific), p.Backend})
		}
	}
	if b := ing.Spec.DefaultBackend; b != nil {
		all = append(all, entry{path: defaultPath, backend: *b})
	}
	return all
}

// mainIngress returns the oldest candidate that has a host and path of canary, or nil.
func mainIngress(canary *networkingv1.Ingress, candidates []*networkingv1.Ingress) *networkingv1.Ingress {
	own := entries(canary)
	if len(own) > 1 { // Unrelated Ingresses may both have a default backend.
		own = slices.DeleteFunc(own, func(e entry) bool { return e.path == defaultPath })
	}
	shares := func(e entry) bool { return slices.ContainsFunc(own, e.sameLocation) }
	for _, ing := range slices.SortedFunc(slices.Values(candidates), byAge) {
		if !isCanary(ing) && slices.ContainsFunc(entries(ing), shares) {
			return ing
		}
	}
	return nil
}

func translateIngress(in input) *translation {
	t := &translation{settings: parseAnnotations(in.main.Annotations), services: map[string]networkingv1.IngressServiceBackend{}}
	all := entries(in.main)
	if in.canary != nil {
		t.settings = inherit(t.settings, parseAnnotations(in.canary.Annotations), in.main.Name)
		for _, e := range entries(in.canary) {
			if !slices.ContainsFunc(all, e.sameLocation) {
				t.problems.add(ReasonNoMainIngress, "The path %s%s is ignored because the main Ingress %s does not have it; add it there", e.host, e.path, in.main.Name)
			}
		}
	}
	byHost := map[string][]entry{}
	var fallback []entry
	for _, e := range all {
		if e.path == defaultPath {
			fallback = append(fallback, e)
		} else {
			byHost[e.host] = append(byHost[e.host], e)
		}
	}
	var named []string
	for _, rule := range in.main.Spec.Rules {
		if rule.Host != "" && !slices.Contains(named, rule.Host) {
			named = append(named, rule.Host)
		}
	}
	add := func(host string, paths []entry) { t.addHost(in, host, slices.Concat(paths, fallback)) }
	hostless := byHost[""]
	for _, host := range named {
		if host == in.hostname {
			byHost[host] = append(byHost[host], hostless...)
		}
		add(host, byHost[host])
	}
	if in.hostname != "" && !slices.Contains(named, in.hostname) {
		if len(hostless) == 0 && len(named) > 0 {
			add(in.hostname, byHost[named[0]])
		} else {
			add(in.hostname, hostless)
		}
		named = append(named, in.hostname)
	}
	if len(hostless)+len(fallback) == 0 {
		t.dropExcessHosts()
		return t
	}
	// A host that only spec.tls lists needs a virtual host to get its certificate.
	for _, tls := range in.main.Spec.TLS {
		for _, host := range tls.Hosts {
			if !slices.ContainsFunc(named, func(name string) bool { return lb.HostCovers(host, lb.OneLabel, name) }) {
				add(host, hostless)
				named = append(named, host)
			}
		}
	}
	if !in.shared {
		add("", hostless)
	} else if len(named) == 0 {
		t.problems.add(clusterv1.ReasonNotSupported, "Rules without a host are not served because other clusters share the address; set spec.rules[].host")
	}
	t.dropExcessHosts()
	return t
}

// addHost adds a virtual host. An empty host stands for all other hostnames.
func (t *translation) addHost(in input, host string, paths []entry) {
	v := v1alpha1.VirtualHost{Certificate: certificateFor(in, host)}
	var denial []v1alpha1.RouteRule
	for _, e := range paths {
		rule, invalid := t.ruleFor(e)
		if invalid != nil {
			denial = t.dropPath(host, invalid)
			continue
		}
		rule.RedirectToHTTPS = t.forceRedirect || t.redirect && v.Certificate != ""
		if in.canary != nil {
			v.Rules = append(v.Rules, t.canaryRules(rule, e, in.canary)...)
			continue
		}
		rule.Backend = t.backend(e.backend)
		v.Rules = append(v.Rules, rule)
	}
	if in.canary != nil && len(v.Rules) == 0 {
		return
	}
	if host != "" {
		v.Hostnames = []string{host}
		if t.passthrough && len(paths) > 0 {
			root := slices.IndexFunc(paths, func(e entry) bool { return e.path == "/" })
			v.Passthrough = []v1alpha1.WeightedBackend{{Backend: t.backend(paths[max(root, 0)].backend), Weight: 1}}
		}
	}
	if len(v.Rules) > maxItems {
		denial = t.dropExcessRules(host)
	}
	// The denial comes first, so that it is never cut off.
	v.Rules = slices.Concat(denial, v.Rules)
	v.Rules = v.Rules[:min(len(v.Rules), maxItems)]
	t.hosts = append(t.hosts, v)
}

// ruleFor returns the rule for e, without a backend.
func (t *translation) ruleFor(e entry) (v1alpha1.RouteRule, *invalidPath) {
	rule, groups := t.rule, 0
	switch {
	case e.path == defaultPath:
		return rule, nil
	case e.pathType == networkingv1.PathTypeExact:
		rule.Path = &v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: e.path}
	// Manifests for ingress-nginx often declare a regular expression as Prefix.
	case t.regex && e.path != "/" && (e.pathType != networkingv1.PathTypePrefix || strings.ContainsAny(e.path, `()[]{}*+?|^$\`)):
		re := wrapRegex("(?i)", e.path)
		if re == nil {
			return rule, &invalidPath{strconv.Quote(e.path), "is not a valid regular expression; use RE2 syntax, which has no lookahead or backreferences"}
		}
		rule.Path, groups = &v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: re.String(), Rank: int32(len(e.path))}, re.NumSubexp()
	default:
		rule.Path = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: cmp.Or(strings.TrimRight(e.path, "/"), "/")}
	}
	if len(rule.Path.Value) > maxPath {
		return rule, &invalidPath{fmt.Sprintf("%.40q...", e.path), "is too long; use at most 1,000 characters"}
	}
	// As in ingress-nginx, a target that equals the path disables the rewrite, and a missing group is empty.
	if t.rewrite != "" && t.rewrite != e.path && !t.rejected {
		rule.RewritePath = cmp.Or(groupReference.ReplaceAllStringFunc(t.rewrite, func(ref string) string {
			if int(ref[1]-'0') > groups {
				return ""
			}
			return ref
		}), "/")
	}
	return rule, nil
}

// canaryRules returns the variants of the main Ingress's rule for e.
func (t *translation) canaryRules(rule v1alpha1.RouteRule, e entry, canary *networkingv1.Ingress) (rules []v1alpha1.RouteRule) {
	own := entries(canary)
	i := slices.IndexFunc(own, e.sameLocation)
	if i < 0 {
		return nil
	}
	for _, s := range t.splits {
		to := own[i].backend
		if s.toMain {
			to = e.backend
		}
		rule.Headers, rule.Percent, rule.Backend = s.headers, s.percent, t.backend(to)
		rules = append(rules, rule)
	}
	return rules
}

// backend records a use of b and returns its name, or "" if requests must get status 503.
func (t *translation) backend(b networkingv1.IngressBackend) string {
	if t.rejected {
		return ""
	}
	if b.Service == nil {
		t.problems.add(ReasonInvalidBackend, "Requests for a resource backend get status 503 because it is not supported; use a Service")
		return ""
	}
	name := b.Service.Name + ":" + cmp.Or(b.Service.Port.Name, strconv.Itoa(int(b.Service.Port.Number)))
	if _, known := t.services[name]; !known && len(t.services) >= maxItems {
		t.problems.addExcess("backends")
		return ""
	}
	t.services[name] = *b.Service
	return name
}

// certificateFor returns the RouteCertificate for host, or "". An exact entry in spec.tls is
// preferred to a wildcard, and that to an entry without hosts.
func certificateFor(in input, host string) string {
	var exact, wildcard, others string
	for _, tls := range in.main.Spec.TLS {
		switch name := in.certificates[tls.SecretName]; {
		case slices.Contains(tls.Hosts, host):
			exact = cmp.Or(exact, name)
		case slices.ContainsFunc(tls.Hosts, func(pattern string) bool { return lb.HostCovers(pattern, lb.OneLabel, host) }):
			wildcard = cmp.Or(wildcard, name)
		case len(tls.Hosts) == 0 && (host == "" || host != in.hostname):
			others = cmp.Or(others, name)
		}
	}
	return cmp.Or(exact, wildcard, others)
}

// keepBackends returns a copy of hosts that refers only to the given backends.
func keepBackends(hosts []v1alpha1.VirtualHost, backends []v1alpha1.RouteBackend) []v1alpha1.VirtualHost {
	known := map[string]string{}
	for _, b := range backends {
		known[b.Name] = b.Name
	}
	hosts = slices.Clone(hosts)
	for i := range hosts {
		h := &hosts[i]
		if h.Rules = slices.Clone(h.Rules); len(h.Passthrough) > 0 && known[h.Passthrough[0].Backend] == "" {
			h.Passthrough = nil
		}
		for j := range h.Rules {
			h.Rules[j].Backend = known[h.Rules[j].Backend]
		}
	}
	return hosts
}
