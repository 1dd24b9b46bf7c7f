package migrate

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// unlistedHosts names the host of default backends and of rules without a host.
const unlistedHosts = "*"

// candidate is an Ingress of ingress-nginx.
type candidate struct {
	// ing is original with the default annotations of class.
	ing, original *networkingv1.Ingress
	class         *class
	hosts         sets.Set[string]
	// locations holds each host followed by each of its paths.
	locations sets.Set[string]
	// services holds the names of the backends.
	services sets.Set[string]
	// authHost is the host in auth-url, or "".
	authHost string
	// selectsClients is true if the Ingress refuses some clients even without its class's settings. restricts is
	// as in Move.
	selectsClients, restricts bool
}

// newCandidate prepares an Ingress for the migration check. It applies the default annotations of the planned class,
// and collects what the later steps need. Each of the hosts gets a result. The locations (host and path) let mainOf
// pair a canary with its main Ingress. The backend Services are checked for problems, such as a node port that would
// bypass the Ingress's restrictions.
func newCandidate(ing *networkingv1.Ingress, class *class) *candidate {
	c := &candidate{
		ing:       ingressnginx.WithDefaults(ing, class.spec),
		original:  ing,
		class:     class,
		hosts:     sets.New[string](),
		locations: sets.New[string](),
		services:  sets.New[string](),
	}
	addPath := func(host, path string, backend networkingv1.IngressBackend) {
		c.hosts.Insert(host)
		c.locations.Insert(host + path)
		if backend.Service != nil {
			c.services.Insert(backend.Service.Name)
		}
	}

	for _, rule := range ing.Spec.Rules {
		if rule.Host != "" {
			c.hosts.Insert(rule.Host)
		}
		if rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			addPath(cmp.Or(rule.Host, unlistedHosts), cmp.Or(path.Path, "/"), path.Backend)
		}
	}
	if backend := ing.Spec.DefaultBackend; backend != nil && ingressnginx.ServesUnlistedHosts(ing) {
		addPath(unlistedHosts, "", *backend)
	} else if backend != nil && backend.Service != nil {
		c.services.Insert(backend.Service.Name)
	}
	if len(c.locations) > 1 {
		// Unrelated Ingresses may both have a default backend, so it pairs only those without paths.
		c.locations.Delete(unlistedHosts)
	}
	return c
}

func (c *candidate) isCanary() bool { return isTrue(c.ing.Annotations[nginxPrefix+"canary"]) }

func (c *candidate) finding(state State, format string, args ...any) Finding {
	return newFinding(state, "Ingress "+nameOf(c.ing), format, args...)
}

// inherits reports whether an annotation comes from the class.
func (c *candidate) inherits(name string) bool {
	return annotation(c.original, name) == "" && annotation(c.ing, name) != ""
}

func annotation(ing *networkingv1.Ingress, name string) string {
	return strings.TrimSpace(ing.Annotations[nginxPrefix+name])
}

// sharesWith reports whether c lets the Ingresses of another namespace use its hosts.
func (c *candidate) sharesWith(namespace string) bool {
	return listsNamespace(commalist.Split(c.ing.Annotations[v1alpha1.AnnotationSharingNamespaces]), namespace)
}

func listsNamespace(list []string, namespace string) bool {
	return slices.Contains(list, namespace) || slices.Contains(list, "*")
}

// hostKey identifies a host at the address of one class.
type hostKey struct{ host, class string }

// hostCheck collects the findings for all hosts.
type hostCheck struct {
	objects *Objects
	// services is keyed by NAMESPACE/NAME.
	services map[string]*corev1.Service
	// candidates and the values of byHost are sorted from the oldest to the newest.
	candidates []*candidate
	byHost     map[string][]*candidate
	// neighbors holds the Ingresses whose rules list each host in each class, except canaries.
	neighbors map[*class]map[string][]*networkingv1.Ingress
	results   map[hostKey]*Result
	// rules holds the rules of all Ingresses of each host.
	rules map[hostKey][]v1alpha1.RouteRule
	// admission holds a Route for each candidate, under its NAMESPACE/NAME.
	admission *budget.Admission
}

// checkHosts predicts for each host of the classes' Ingresses whether it can move to Fairlead. It returns those
// results, and the order in which to move the Ingresses. It also adds to each class's result the findings about its
// settings that affect one of its Ingresses.
func checkHosts(o *Objects, classes []*class) ([]Result, []Move) {
	h := &hostCheck{
		objects:   o,
		services:  map[string]*corev1.Service{},
		byHost:    map[string][]*candidate{},
		neighbors: map[*class]map[string][]*networkingv1.Ingress{},
		results:   map[hostKey]*Result{},
		rules:     map[hostKey][]v1alpha1.RouteRule{},
		admission: budget.NewAdmission(),
	}
	for i := range o.Services {
		h.services[nameOf(&o.Services[i])] = &o.Services[i]
	}
	for _, class := range classes {
		h.neighbors[class] = map[string][]*networkingv1.Ingress{}
		for _, ing := range class.ingresses {
			h.candidates = append(h.candidates, newCandidate(ing, class))
		}
	}
	slices.SortFunc(h.candidates, func(a, b *candidate) int {
		return cmp.Compare(routespec.Precedence(a.ing), routespec.Precedence(b.ing))
	})

	for _, c := range h.candidates {
		if c.isCanary() {
			continue
		}
		for host := range c.hosts {
			if host == unlistedHosts {
				h.neighbors[c.class][""] = append(h.neighbors[c.class][""], c.ing) // This is the agent's name for them.
			}
			h.neighbors[c.class][host] = append(h.neighbors[c.class][host], c.ing)
		}
	}
	for _, c := range h.candidates {
		h.checkIngress(c)
	}
	h.checkBudget()
	h.checkDifferences()
	for _, c := range h.candidates {
		for host := range c.hosts {
			h.checkOwnership(c, host)
			h.checkWildcard(c, host)
		}
	}
	for _, c := range h.candidates {
		h.checkAuthenticationHost(c)
		h.checkBlockedNeighbors(c)
	}

	results := []Result{}
	for _, r := range h.results {
		results = append(results, *r)
	}
	slices.SortFunc(results, func(a, b Result) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Class, b.Class)) })
	return results, h.moves()
}

// result returns the result for host in the class of c.
func (h *hostCheck) result(c *candidate, host string) *Result {
	key := hostKey{host: host, class: c.class.result.Name}
	if h.results[key] == nil {
		h.results[key] = &Result{Name: host, Class: key.class, State: Ready}
	}
	return h.results[key]
}

// checkIngress previews how Fairlead would serve Ingress c, and adds the findings to the result of each of its hosts.
// It also records what the later checks across Ingresses need, such as the rules and whether c restricts access.
func (h *hostCheck) checkIngress(c *candidate) {
	predict := h.previewMain
	if c.isCanary() {
		predict = h.previewCanary
	}
	preview, findings := predict(c)
	c.authHost = preview.AuthHost
	c.selectsClients = preview.SelectsClients && h.selectsClientsItself(c)
	mayHidePaths := withAnnotation("server-snippet", "configuration-snippet", "permanent-redirect", "temporal-redirect")
	c.restricts = c.selectsClients || mayHidePaths(c.original) || h.isStricterThanNeighbor(c)

	findings = slices.Concat(previewFindings(c, preview), h.backendFindings(c, preview), h.bypassFindings(c), findings)
	ofClass := slices.Concat(c.class.findingsFor(c.original), h.inheritedFindings(c, preview))
	c.class.result.add(ofClass...)

	findings = append(findings, h.validateRoute(c, preview)...)
	h.recordRules(c, preview.Route)
	c.hosts.Insert(preview.Hosts...)
	for host := range c.hosts {
		h.byHost[host] = append(h.byHost[host], c)
		r := h.result(c, host)
		r.Ingresses = append(r.Ingresses, nameOf(c.ing))
		r.add(findings...)
		for _, f := range ofClass {
			r.worsen(f.State)
		}
	}
	for _, host := range preview.DeniedHosts {
		h.denyHost(c, host)
	}
}

// isStricterThanNeighbor reports whether c has the class's authentication, from which another Ingress of its hosts is exempt.
func (h *hostCheck) isStricterThanNeighbor(c *candidate) bool {
	isExempt := func(ing *networkingv1.Ingress) bool { return ingressnginx.LacksAuthentication(ing, nil) }
	return c.inherits("auth-url") && slices.ContainsFunc(c.hosts.UnsortedList(), func(host string) bool {
		return slices.ContainsFunc(h.neighbors[c.class][host], isExempt)
	})
}

// selectsClientsItself reports whether c would refuse some clients even in a class without settings.
func (h *hostCheck) selectsClientsItself(c *candidate) bool {
	main := c
	if c.isCanary() {
		main = cmp.Or(h.mainOf(c), c)
	}
	grants := classSpec{ClientCASecrets: c.class.spec.ClientCASecrets}
	return ingressnginx.PreviewIngress(main.original, nil, h.neighbors[c.class], grants).SelectsClients
}

// denyHost blocks the migration of a host whose requests Fairlead would all refuse because of Ingress c.
func (h *hostCheck) denyHost(c *candidate, host string) {
	h.result(c, cmp.Or(host, unlistedHosts)).add(c.finding(Blocked, "It would make Fairlead refuse all requests for this host"))
}

// previewMain predicts the Route that the agent would create for an Ingress that is not a canary. The findings
// name the Secrets, ConfigMaps, Services and outside hosts that it refers to, but that Fairlead could not use.
func (h *hostCheck) previewMain(c *candidate) (ingressnginx.Preview, []Finding) {
	preview := ingressnginx.PreviewIngress(c.ing, nil, h.neighbors[c.class], c.class.spec)
	findings := slices.Concat(
		h.secretFindings(c, preview),
		h.namedServiceFindings(c, preview.MirrorHost, "mirror-target", Changes),
		h.referenceFindings(c),
	)
	if !c.inherits("auth-url") {
		findings = append(findings, h.authenticatorFindings(c, preview.AuthHost)...)
	}
	return preview, findings
}

// previewCanary predicts the Route for a canary Ingress, which takes a share of the requests of a main Ingress
// with the same host and path. It returns a finding if there is no main Ingress, or if that is in another
// namespace and does not list the canary's in its sharing-namespaces annotation.
func (h *hostCheck) previewCanary(c *candidate) (ingressnginx.Preview, []Finding) {
	main := h.mainOf(c)
	if main == nil {
		finding := c.finding(Changes, "The canary is not served because no other Ingress has its host and path; add the main Ingress")
		return ingressnginx.Preview{}, []Finding{finding}
	}

	preview := ingressnginx.PreviewIngress(main.ing, c.ing, h.neighbors[c.class], c.class.spec)
	if main.ing.Namespace == c.ing.Namespace || main.sharesWith(c.ing.Namespace) {
		return preview, nil
	}
	finding := c.finding(Blocked, "The canary needs the consent of Ingress %s; add %s to its annotation %s",
		nameOf(main.ing), c.ing.Namespace, v1alpha1.AnnotationSharingNamespaces)
	return preview, []Finding{finding}
}

// mainOf returns the Ingress from which a canary Ingress takes a share of the requests, or nil. That is one in the
// same class with a common host and path, preferably in the canary's namespace.
func (h *hostCheck) mainOf(canary *candidate) *candidate {
	var foreign *candidate
	for _, c := range h.candidates {
		if c.isCanary() || c.class != canary.class || c.locations.Intersection(canary.locations).Len() == 0 {
			continue
		}
		if c.ing.Namespace == canary.ing.Namespace {
			return c
		}
		if foreign == nil {
			foreign = c
		}
	}
	return foreign
}

// previewFindings converts the problems that the agent would report for Ingress c, and its known differences from
// ingress-nginx, into findings. A rejection or an invalid setting blocks the migration.
func previewFindings(c *candidate, preview ingressnginx.Preview) []Finding {
	var findings []Finding
	explained := false
	for _, p := range preview.Problems {
		state := Changes
		if p.Reason == feedback.ReasonIngressRejected || p.Reason == clusterv1.ReasonInvalid {
			state = Blocked
			explained = true
		}
		// The agent's messages describe an Ingress that has already moved.
		message := strings.Replace(p.Message, "The Ingress answers with", "Fairlead would answer with", 1)
		findings = append(findings, c.finding(state, "%s", message))
	}

	for _, id := range preview.Differences {
		findings = append(findings, differenceFinding("Ingress "+nameOf(c.ing), id))
	}
	if preview.Rejected && !explained {
		findings = append(findings, c.finding(Blocked, "Fairlead would reject this Ingress"))
	}
	return findings
}

// owners returns the Ingresses that own host in Fairlead: those of the namespace that used it first, apart from
// canaries. Other namespaces need their consent. Ownership spans all classes, except for rules without a host
// (unlistedHosts).
func (h *hostCheck) owners(class *class, host string) []*candidate {
	var owners []*candidate
	for _, c := range h.byHost[host] {
		if host == unlistedHosts && c.class != class {
			continue
		}
		if !c.isCanary() && (len(owners) == 0 || c.ing.Namespace == owners[0].ing.Namespace) {
			owners = append(owners, c)
		}
	}
	return owners
}

// excludes reports whether guest needs the consent of one of owners, and lacks it.
func excludes(owners []*candidate, guest *candidate) bool {
	namespace := guest.ing.Namespace
	if len(owners) == 0 || guest.isCanary() || owners[0].ing.Namespace == namespace {
		return false
	}
	return !slices.ContainsFunc(owners, func(owner *candidate) bool { return owner.sharesWith(namespace) })
}

// checkOwnership blocks host if another namespace owns it and does not share it with that of Ingress c. ingress-nginx
// lets any namespace add paths to a host, but Fairlead requires consent.
func (h *hostCheck) checkOwnership(c *candidate, host string) {
	owners := h.owners(c.class, host)
	if excludes(owners, c) {
		h.result(c, host).add(c.finding(Blocked,
			"The host belongs to the namespace of Ingress %s; add %s to the annotation %s of that Ingress, and move it first",
			nameOf(owners[0].ing), c.ing.Namespace, v1alpha1.AnnotationSharingNamespaces))
	}
}

// checkWildcard reports a host that falls under the wildcard host of another namespace, which does not share it. The
// order in which the two move then matters.
func (h *hostCheck) checkWildcard(c *candidate, host string) {
	_, domain, ok := strings.Cut(host, ".")
	own := h.owners(c.class, host)
	if !ok || strings.HasPrefix(host, "*") || len(own) == 0 {
		return
	}

	wildcardOwners := h.owners(c.class, "*."+domain)
	if excludes(wildcardOwners, own[0]) {
		h.result(c, host).add(own[0].finding(Changes,
			"Ingress %s has the wildcard *.%s; move this host before the wildcard, or add %s to the annotation %s of that Ingress",
			nameOf(wildcardOwners[0].ing), domain, own[0].ing.Namespace, v1alpha1.AnnotationSharingNamespaces))
	}
}

// checkAuthenticationHost adds a finding to the host in the auth-url of c, if other Ingresses serve that host. Once
// it moves, Fairlead removes headers such as X-Original-URL from the authentication requests that pass through it.
func (h *hostCheck) checkAuthenticationHost(c *candidate) {
	target, err := url.Parse(annotation(c.ing, "auth-url"))
	if err != nil || c.hosts.Has(target.Hostname()) {
		return
	}

	finding := c.finding(Changes,
		"Its auth-url passes through this host, where Fairlead removes headers such as X-Original-URL; "+
			"point auth-url at the authentication server's Service before you move this host")
	if c.inherits("auth-url") {
		finding.Object = c.class.object()
	}
	for _, server := range h.byHost[target.Hostname()] {
		h.result(server, target.Hostname()).add(finding)
	}
}

// checkBlockedNeighbors adds a finding to the other hosts of Ingress c if one of its hosts is blocked. An Ingress
// moves as a whole, so they cannot move until it is split.
func (h *hostCheck) checkBlockedNeighbors(c *candidate) {
	hosts := sets.List(c.hosts)
	i := slices.IndexFunc(hosts, func(host string) bool { return h.result(c, host).State == Blocked })
	if i < 0 {
		return
	}

	for _, host := range hosts {
		if r := h.result(c, host); r.State != Blocked {
			r.add(c.finding(Changes, "It also serves the blocked host %s; split the Ingress before you move this host", hosts[i]))
		}
	}
}
