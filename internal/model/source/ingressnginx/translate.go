package ingressnginx

import (
	"cmp"
	"slices"
	"strconv"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// maxItems is the Route schema's limit for hosts, rules, backends and source ranges.
	maxItems = 256
	// maxPath is its limit for the length of a path.
	maxPath = 1024

	// placeholderBackend completes a rule that is only checked or compared.
	placeholderBackend = "intended"
)

// Input is everything that determines the virtual hosts of a Route.
type Input struct {
	// Main provides the hosts, paths and TLS settings.
	Main *networkingv1.Ingress
	// Class holds the settings of the IngressClass of Main. Its default annotations are already in Main.
	Class ingressv1.IngressClassParametersSpec
	// Canary, if set, is the Ingress being translated. Its Route repeats the rules of Main for the
	// paths that both have, with additional conditions and other backends.
	Canary *networkingv1.Ingress
	// IdleCanaryBackends holds the Service ports of Canary that are missing or have no ready Pods.
	IdleCanaryBackends sets.Set[networkingv1.IngressServiceBackend]
	// Hostname is the generated name of Main, or "".
	Hostname string
	// SharedByTenants is true if the LoadBalancer also serves other tenants.
	SharedByTenants bool
	// Certificates maps the names of usable Secrets to RouteCertificates.
	Certificates map[string]string
	// CertifiedNames holds the DNS names in the server certificates of those Secrets, in lower case.
	CertifiedNames map[string]sets.Set[string]
	// Access says which hosts the namespace may use.
	Access Access
	// Hosts is the result of MergeHosts for Main. If it is nil, Main has no neighbors.
	Hosts Hosts
	// Prepared holds what the annotations of Main refer to.
	Prepared Prepared
}

// translation holds the virtual hosts of a Route, and the Service ports that they refer to.
type translation struct {
	settings
	hosts []v1alpha1.VirtualHost
	// services is keyed by backend name.
	services map[string]networkingv1.IngressServiceBackend
	// borrowed names the backends of the main Ingress that a canary in another namespace uses.
	borrowed sets.Set[string]
	// diverted maps each path of the canary, if there is one, to the canary's backend for it.
	diverted map[hostPath]networkingv1.IngressBackend
	// shownExpressions limits the total size of the results of showAmongExpressions.
	shownExpressions regex.Set
}

// translateIngress converts an Ingress to virtual hosts without reading any other object. It parses the annotations,
// checks the size limits, builds the rules of each host, and collects the warnings for the Ingress's owner.
func translateIngress(in Input) *translation {
	t := &translation{
		services: map[string]networkingv1.IngressServiceBackend{},
		borrowed: sets.New[string](),
	}
	t.settings = in.parseSettings()
	if in.Canary != nil {
		t.diverted = backendsByPath(entries(in.Canary))
		t.reportPathsWithoutMain(in)
	}
	t.usePrepared(in.Prepared)
	t.useHeaderMaps(in.Main, in.Prepared.ConfigMaps)

	if in.Hosts == nil {
		in.Hosts = MergeHosts(in.Main, nil)
	}
	in.Hosts = t.limitNeighbors(in)

	plans, err := t.planWithinLimits(in)
	if err != nil {
		t.rejectOversized(in, err.Error())
		return t
	}

	t.checkHostConditions(in, plans)
	if len(plans) == 0 && in.SharedByTenants && ServesUnlistedHosts(in.Main) {
		t.problems.Add(clusterv1.ReasonNotSupported,
			"Rules without a host are not served because other clusters share the address; set spec.rules[].host")
	}
	for _, plan := range plans {
		t.addHost(in, plan)
	}

	t.dropExcessHosts()
	switch {
	case in.Canary != nil || len(plans) == 0:
	case t.lostDenial:
		ReportRefusal(&t.problems, routespec.RefusedHosts(t.hosts), "a denial in its server-snippet cannot be applied; correct that")
	case !t.rejected:
		t.reportUnusedDenials()
	}
	t.reportGrowth()
	return t
}

func (in Input) parseSettings() settings {
	if in.Canary == nil {
		return parseMain(in.Main.Annotations, in.Class)
	}
	return canarySettings(in.Main, in.Canary, in.Class)
}

// reportPathsWithoutMain warns about the paths of a canary Ingress that its main Ingress lacks. A canary only
// takes a share of the main Ingress's requests, so those paths are not served.
func (t *translation) reportPathsWithoutMain(in Input) {
	mainPaths := backendsByPath(entries(in.Main))
	for _, e := range entries(in.Canary) {
		if _, found := mainPaths[e.hostPath()]; !found {
			t.problems.Add(feedback.ReasonNoMainIngress,
				"The path %s%s is ignored because the main Ingress %s does not have it; add it there", e.host, e.path, in.Main.Name)
		}
	}
}

// addHost builds the virtual host for one hostname of the Ingress, with its rules and TLS settings, and adds it to
// t.hosts. A canary omits the hosts on which it has no rules.
func (t *translation) addHost(in Input, plan hostPlan) {
	host := v1alpha1.VirtualHost{AliasOf: plan.aliasOf, Inherited: plan.inherited, Certificate: certificateFor(in, plan.name)}
	host.Rejected = t.rejected
	needsExpressions := func(e entry) bool { return !e.isDefaultBackend() && in.Hosts[e.host].ownRegex }
	host.PathsAreExpressions = in.Canary == nil && slices.ContainsFunc(plan.paths, needsExpressions)
	host.Rules = t.withClientAuth(in, plan, t.hostRules(in, plan))
	if in.Canary != nil && len(host.Rules) == 0 {
		return
	}

	host.Rules = t.withLastResort(in, plan, host.Rules)
	t.inheritHeaders(in.Hosts[plan.original()], host.Rules)
	host.Block = (*v1alpha1.Block)(in.Class.Block).DeepCopy()
	host.StrictTransportSecurity = t.hsts(in)
	host.ExpectsDefaultCertificate = in.Canary == nil && !t.passthrough && in.expectsDefaultCertificate(plan.name)
	if plan.name != "" {
		host.Hostnames = []string{plan.name}
	}
	host.CipherSuites = t.cipherSuites
	// The proxy selects a passthrough backend by the server name, so the host needs one.
	if t.passthrough && plan.name != "" && len(plan.paths) > 0 {
		backend := t.useMainBackend(in, passthroughEntry(plan.paths).backend)
		host.Passthrough = []v1alpha1.WeightedBackend{{Backend: backend, Weight: 1}}
	}
	t.hosts = append(t.hosts, host)
}

// hostRules returns the rules for one hostname of an Ingress: the responses and redirects of its snippets and
// annotations, and the rules that forward its paths to backends. If a restricted path cannot become a rule, the
// result starts with one that refuses the host, so that no other Ingress serves that path unrestricted.
func (t *translation) hostRules(in Input, plan hostPlan) []v1alpha1.RouteRule {
	if plan.redirectTo != "" {
		if in.Canary != nil {
			return nil
		}
		return []v1alpha1.RouteRule{hostRedirect(plan.redirectTo)}
	}

	redirects := t.redirect.appliesTo(in.usesTLS(plan.name))
	host := conditionHost(in, plan)
	paths := t.locate(in, plan.paths)
	hasRoot := t.answersCoverRoot(paths)

	// A canary has only rules with backends. The Route of its main Ingress holds the answers.
	var rules, denial []v1alpha1.RouteRule
	if in.Canary == nil {
		rules = t.serverRules(host, in.Hosts[plan.original()], paths)
		for i := range rules {
			rules[i].RedirectToHTTPS = rules[i].RedirectToHTTPS && redirects
		}
	}
	if t.lostDenial {
		denial = t.denial()
	}

	site := pathSite{host: host, hasRoot: hasRoot, redirects: redirects}
	for _, e := range paths {
		if _, diverted := t.diverted[e.hostPath()]; in.Canary != nil && !diverted {
			continue
		}
		if _, invalid := t.ruleFor(e); invalid != nil {
			denial = t.dropPath(plan.name, invalid)
			continue
		}

		build := func(e entry) []v1alpha1.RouteRule { return t.pathRules(in, site, e) }
		own := t.inBothStyles(in, e, build)
		if e.change != "" && in.Hosts[e.host].regex {
			own = t.showAmongExpressions(e, own)
		}
		rules = append(rules, own...)
	}
	if len(rules) > maxItems {
		denial = t.dropExcessRules(plan.name)
	}

	// The denial comes first, so that it is never cut off.
	rules = slices.Concat(denial, rules)
	return rules[:min(len(rules), maxItems)]
}

// serverRules returns the responses and redirects that apply to all Ingresses of a host. A rejected Ingress keeps
// only its denials, because the others could answer in place of a restricted path.
func (t *translation) serverRules(host string, merged mergedHost, paths []entry) []v1alpha1.RouteRule {
	rules := slices.Concat(t.hostAnswerRules(host), t.appRootRules(paths), t.locationRules(merged, paths))
	if !t.rejected {
		return rules
	}
	return slices.DeleteFunc(rules, func(rule v1alpha1.RouteRule) bool { return !translate.RefusesAll(&rule) })
}

// pathSite holds what the rules for all paths of one hostname have in common.
type pathSite struct {
	// host is the result of conditionHost, and hasRoot that of answersCoverRoot.
	host    string
	hasRoot bool
	// redirects is true if plain HTTP is redirected to HTTPS.
	redirects bool
}

// pathRules returns the responses, redirects and forwarding rules for one valid path of an Ingress.
func (t *translation) pathRules(in Input, site pathSite, e entry) (rules []v1alpha1.RouteRule) {
	if t.hasLocationFor(e) {
		return nil
	}

	rule, _ := t.ruleFor(e)
	answers, complete := t.answerRules(site.host, site.hasRoot, e, rule)
	if in.Canary == nil {
		for _, answer := range answers {
			answer.RedirectToHTTPS = answer.RedirectToHTTPS && site.redirects
			t.addDenialPages(in, &answer, e)
			if answer.Path == rule.Path { // The others can match outside e.
				t.exempt(in.Class, &answer, e)
			}
			rules = append(rules, answer)
		}
	}
	if complete {
		return rules
	}

	rule.RedirectToHTTPS = site.redirects
	t.exempt(in.Class, &rule, e)
	return append(rules, t.backendRules(in, rule, e)...)
}

// answerRules returns the rules with which the proxies respond or redirect instead of the backend of the path e,
// because of a snippet or a redirect annotation. The second result is true if no request is left for the backend.
// rule is the result of ruleFor.
func (t *translation) answerRules(host string, hasRoot bool, e entry, rule v1alpha1.RouteRule) ([]v1alpha1.RouteRule, bool) {
	answers, complete := t.pathAnswerRules(host, hasRoot, e, rule.Path)
	switch {
	case complete:
		return answers, true
	case t.response != nil:
		return append(answers, t.pathReplyRule(*t.response, rule.Path)), true
	case t.rewriteRedirect != nil:
		return append(answers, t.rewriteRedirectRule(&rule)), true
	}
	return answers, false
}

// backendRules returns the rules that forward the requests for the Ingress path e: one rule, or
// those of canaryRules for a canary. rule is the result of ruleFor, after exempt has removed the
// login from a path that needs none.
//
// The annotation default-backend names a Service of the Ingress's own, which two steps concern:
//   - It serves the error pages. If the IngressClass enforces ("locks") its authenticator, a path
//     without a login loses these pages, so that clients cannot reach that Service through them.
//   - It gets the path's requests while the path's Service is idle, which means without endpoints.
func (t *translation) backendRules(in Input, rule v1alpha1.RouteRule, e entry) []v1alpha1.RouteRule {
	rule.RewriteHostname = expandUpstreamHost(t.upstreamHost, in.Main.Namespace, e.backend.Service)
	rule.ErrorPages = t.errorPages(in, e.backend.Service)
	dropUnlockedErrorPages(in.Class, &rule)
	t.addMirror(in, &rule)
	rule.Compression = t.compression(in.Class.Compression)
	rule.Affinity = withCookiePath(rule.Affinity, e)
	t.addForwardedPrefix(&rule)
	t.hidePassword(&rule)
	if in.Canary != nil {
		return t.canaryRules(in, rule, e)
	}

	rule.Backend = t.useBackend(e.backend)
	t.fallBackIfIdle(in, &rule, e.backend.Service)
	return []v1alpha1.RouteRule{rule}
}

// ruleFor returns the rule for the Ingress path e, without a backend: the settings that all paths
// share, with the match and rewrite of e. The second result is set if e cannot become a match.
func (s *settings) ruleFor(e entry) (v1alpha1.RouteRule, *invalidPath) {
	rule := s.rule
	if e.isDefaultBackend() {
		return rule, nil
	}

	match, groups, invalid := s.pathMatch(e)
	if invalid != nil {
		return rule, invalid
	}

	rule.Path = match
	rule.RewritePath = s.rewritePath(e.path, groups)
	return rule, nil
}

// canaryRules returns the rules with which a canary takes requests from one path of its main Ingress: a copy of
// mainRule for each condition on a header, cookie or weight. It returns nil if the canary has no ready Pods for that
// path. mainEntry must be in t.diverted.
func (t *translation) canaryRules(in Input, mainRule v1alpha1.RouteRule, mainEntry entry) []v1alpha1.RouteRule {
	backend := t.diverted[mainEntry.hostPath()]
	if len(t.splits) == 0 {
		return nil
	}

	// As in ingress-nginx, this includes the requests that select the canary by header or cookie.
	svc := backend.Service
	if !t.rejected && svc != nil && in.IdleCanaryBackends.Has(*svc) {
		t.problems.Add(feedback.ReasonInvalidBackend, "Requests for Service %s go to the main Ingress because the Service "+
			"does not exist, lacks that TCP port or has no ready endpoints; check the Service and its Pods", backendName(svc))
		return nil
	}

	var rules []v1alpha1.RouteRule
	for _, s := range t.splits {
		rule := mainRule
		rule.Headers = s.headers
		rule.Percent = s.percent
		rule.ToMain = s.toMain
		if s.toMain {
			rule.Backend = t.useMainBackend(in, mainEntry.backend)
			t.fallBackIfIdle(in, &rule, mainEntry.backend.Service)
		} else {
			rule.Affinity = cmp.Or(withCookiePath(t.canaryAffinity, mainEntry), rule.Affinity)
			rule.Backend = t.useBackend(backend)
		}
		rules = append(rules, rule)
	}
	return rules
}

// useBackend returns the name by which a rule refers to an Ingress backend, and records its Service port in
// t.services for the controller to resolve. It returns "" if requests must get status 503: the Ingress is
// rejected, the backend is not a Service, or the Route has too many backends.
func (t *translation) useBackend(backend networkingv1.IngressBackend) string {
	if t.rejected {
		return ""
	}
	if backend.Service == nil {
		t.problems.Add(feedback.ReasonInvalidBackend, "Requests for a resource backend get status 503 because it is not supported; use a Service")
		return ""
	}

	name := backendName(backend.Service)
	_, known := t.services[name]
	if !known && len(t.services) >= maxItems {
		ReportExcess(&t.problems, "backends")
		return ""
	}
	t.services[name] = *backend.Service
	return name
}

func backendName(ref *networkingv1.IngressServiceBackend) string {
	if ref.Port.Name != "" {
		return ref.Name + ":" + ref.Port.Name
	}
	return ref.Name + ":" + strconv.Itoa(int(ref.Port.Number))
}

// KeepBackends returns a copy of hosts that refers only to backends, which are those that the controller could
// resolve. A rule whose backend or authenticator is missing stays and answers with status 503, so that a less
// specific rule does not get its requests.
func KeepBackends(hosts []v1alpha1.VirtualHost, backends []v1alpha1.RouteBackend) []v1alpha1.VirtualHost {
	known := sets.New[string]()
	for _, backend := range backends {
		known.Insert(backend.Name)
	}

	var kept []v1alpha1.VirtualHost
	for _, host := range hosts {
		if len(host.Passthrough) > 0 && !known.Has(host.Passthrough[0].Backend) {
			host.Passthrough = nil
		}

		host.Rules = slices.Clone(host.Rules)
		for i := range host.Rules {
			closeWithoutAuthenticator(&host.Rules[i], known)
			dropUnknownExtras(&host.Rules[i], known)
			if !known.Has(host.Rules[i].Backend) {
				host.Rules[i].Backend = ""
			}
		}
		kept = append(kept, host)
	}
	return kept
}

// dropUnknownExtras removes the error pages and the mirror of rule if the Route lacks their
// backends. The rule can serve its requests without them.
func dropUnknownExtras(rule *v1alpha1.RouteRule, backends sets.Set[string]) {
	if rule.ErrorPages != nil && !backends.Has(rule.ErrorPages.Backend) {
		rule.ErrorPages = nil
	}
	if !backends.Has(MirrorBackend) {
		rule.Mirrors = nil
		rule.MirrorHostname = ""
	}
}

// checkActions returns an error if the hub would refuse the actions of rule, which needs no backend.
func checkActions(rule v1alpha1.RouteRule) error {
	rule.Backend = placeholderBackend
	_, err := translate.CheckRule(&rule)
	return err
}
