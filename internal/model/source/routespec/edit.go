package routespec

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Edit says what a change to a Route means for its clients.
type Edit struct {
	// Tightens is true if the change may refuse requests that are served now. Such a change must not
	// wait for its backends.
	Tightens bool
	// Fallback is the spec to write if the hub rejects the change: the current one, without the access
	// that the change takes away. It has no rule, listener, backend or TLS setting of the new spec, because
	// any of those may be what the hub rejects, for example with an older CRD.
	// It is nil for a new Route that restricts nothing.
	Fallback *v1alpha1.RouteSpec
}

// Compare reports whether the change from route to desired tightens access, in which case the write must not
// wait for backends. It also returns the fallback to write if the hub rejects desired. route is nil if it does
// not exist. Compare assumes that the backends of the desired rules exist. The virtual hosts of the fallback
// are shallow copies.
func Compare(route *v1alpha1.Route, desired *v1alpha1.RouteSpec) Edit {
	if route == nil {
		empty := &v1alpha1.RouteSpec{ClassName: desired.ClassName, LoadBalancer: desired.LoadBalancer}
		fallback := newComparison(empty, desired).edit().Fallback
		if len(fallback.VirtualHosts) == 0 {
			return Edit{}
		}
		return Edit{Tightens: true, Fallback: fallback}
	}
	return newComparison(&route.Spec, desired).edit()
}

// ClosedSpec returns a spec with the address and the hosts of current that forwards nothing.
func ClosedSpec(current *v1alpha1.RouteSpec) *v1alpha1.RouteSpec {
	// This is what remains of a Route that must leave its class and cannot.
	nowhere := *current
	nowhere.ClassName = ""
	nowhere.LoadBalancer = ""
	return newComparison(current, &nowhere).edit().Fallback
}

// comparison builds the fallback. Each step that takes access away from it also sets tightens.
type comparison struct {
	current, desired           *v1alpha1.RouteSpec
	currentHosts, desiredHosts map[hostKey]indexedHost
	// added holds the matches that each host gains.
	added map[hostKey][]match
	// overtaken holds the result of overtakenMatches for each host.
	overtaken map[hostKey]sets.Set[match]
	// refused holds the hosts that the fallback starts to refuse.
	refused sets.Set[hostKey]
	// reblocked holds the hosts that get a new or changed block list.
	reblocked sets.Set[hostKey]
	// newTLS holds the hosts that get new or changed TLS versions or ciphers.
	newTLS sets.Set[hostKey]
	// narrowed caches the results of narrows, because several hostnames share their rules.
	narrowed map[[2]*v1alpha1.RouteRule]bool

	tightens bool
}

// newComparison prepares the comparison of two versions of a Route's spec. It finds the hosts to which the edit adds
// rules, a block list or TLS settings. The fallback for a rejected edit cannot include those additions, so it must
// refuse the requests that they might restrict.
func newComparison(current, desired *v1alpha1.RouteSpec) *comparison {
	c := &comparison{
		current:      current,
		desired:      desired,
		currentHosts: indexHosts(current),
		desiredHosts: indexHosts(desired),
		added:        map[hostKey][]match{},
		overtaken:    map[hostKey]sets.Set[match]{},
		refused:      sets.New[hostKey](),
		reblocked:    sets.New[hostKey](),
		newTLS:       sets.New[hostKey](),
		narrowed:     map[[2]*v1alpha1.RouteRule]bool{},
	}
	newPolicy := desired.TLS != nil && !equality.Semantic.DeepEqual(current.TLS, desired.TLS)
	for key, next := range c.desiredHosts {
		old := c.currentHosts[key]
		c.overtaken[key] = overtakenMatches(old, next)
		if next.block != nil && !equality.Semantic.DeepEqual(old.block, next.block) {
			c.reblocked.Insert(key)
		}
		newCiphers := len(next.cipherSuites) > 0 && !slices.Equal(old.cipherSuites, next.cipherSuites)
		if newPolicy || newCiphers {
			c.newTLS.Insert(key)
		}
		for m := range next.rules {
			if old.rules[m] == nil {
				c.added[key] = append(c.added[key], m)
			}
		}

		// Without a new rule that restricts access, another rule or Route would serve its requests.
		needsDenial := func(m match) bool { return len(translate.Unmatchable(next.rules[m])) > 0 }
		if !old.isRefused() && slices.ContainsFunc(c.added[key], needsDenial) {
			c.refused.Insert(key)
		}
	}
	return c
}

// overtakenMatches returns the matches that may lose requests to a restricted rule that moves ahead of them. The
// order decides only within a rank. For example, an edit can move a rule with a password before an overlapping open
// rule. That tightens access although neither rule changes, so the fallback must close the open one.
func overtakenMatches(old, next indexedHost) sets.Set[match] {
	if slices.EqualFunc(old.order, next.order, func(a, b *match) bool { return *a == *b }) {
		return nil
	}

	positions := map[match]int{}
	for i, m := range old.order {
		positions[*m] = i
	}

	overtaken := sets.New[match]()
	// passed holds the old positions of the restricted rules so far, and last the highest one.
	var passed []int
	last := 0
	for _, m := range next.order {
		position, existed := positions[*m]
		if !existed {
			continue
		}

		overtakes := func(i int) bool {
			return i > position && old.order[i].path.Rank == m.path.Rank && m.mayOverlap(*old.order[i])
		}
		if position < last && slices.ContainsFunc(passed, overtakes) {
			overtaken.Insert(*m)
		}
		if translate.Restricted(next.rules[*m]) {
			passed = append(passed, position)
			last = max(last, position)
		}
	}
	return overtaken
}

// edit builds the fallback, which is the current spec without the access that the desired spec takes away, and
// reports whether there is any such access.
func (c *comparison) edit() Edit {
	out := &v1alpha1.RouteSpec{Precedence: c.desired.Precedence}
	c.attach(out)
	c.keepListeners(out)
	for _, host := range c.current.VirtualHosts {
		c.keepHost(out, host)
	}
	c.keepClientAuth(out)
	c.addRefusals(out)
	c.keepBackends(out)
	return Edit{Tightens: c.tightens, Fallback: out}
}

// leavesClass reports whether the Route changes its class without its LoadBalancer, as that of an Ingress
// does. The new class may be internal, and the current one public.
func (c *comparison) leavesClass() bool {
	keepsLoadBalancer := c.current.LoadBalancer != "" && c.current.LoadBalancer == c.desired.LoadBalancer
	return c.current.ClassName != c.desired.ClassName && !keepsLoadBalancer
}

// attach sets the class, LoadBalancer and TLS policy of the fallback out. The fallback follows a move to another
// LoadBalancer, because the other Routes there would otherwise serve the requests that it restricts. If the Route
// moves to another class too, the fallback stays where it is; see leavesClass.
func (c *comparison) attach(out *v1alpha1.RouteSpec) {
	if c.current.ClassName != c.desired.ClassName || c.current.LoadBalancer != c.desired.LoadBalancer {
		c.tightens = true
	}

	at := c.desired
	if c.leavesClass() {
		at = c.current
	}
	out.ClassName = at.ClassName
	out.LoadBalancer = at.LoadBalancer

	// An outdated policy must not replace the newer one of another Route on the address.
	if equality.Semantic.DeepEqual(c.current.TLS, at.TLS) {
		out.TLS = at.TLS
	}
	if !equality.Semantic.DeepEqual(c.current.TLS, c.desired.TLS) {
		c.tightens = true
	}
}

// keepListeners copies the current listeners to the fallback out. A listener that the edit changes or removes loses
// its settings, so that it refuses its clients instead of serving them with outdated ones.
func (c *comparison) keepListeners(out *v1alpha1.RouteSpec) {
	for _, l := range c.current.Listeners {
		isSame := func(other v1alpha1.RouteListener) bool { return equality.Semantic.DeepEqual(other, l) }
		if !slices.ContainsFunc(c.desired.Listeners, isSame) {
			c.tightens = true
			l = v1alpha1.RouteListener{ListenerReference: l.ListenerReference}
		}
		out.Listeners = append(out.Listeners, l)
	}
}

// keepHost copies a current virtual host to the fallback out, without the hostnames and the access that the edit
// takes away. A removed hostname does not even keep its denials, because it may belong to another namespace now.
func (c *comparison) keepHost(out *v1alpha1.RouteSpec, host v1alpha1.VirtualHost) {
	var keys []hostKey
	for _, name := range Hostnames(host) {
		key := hostKey{scopeOf(host), name}
		if _, wanted := c.desiredHosts[key]; wanted {
			keys = append(keys, key)
		} else {
			c.tightens = true
		}
	}
	if len(keys) == 0 {
		return
	}

	host.Hostnames = nil
	for _, key := range keys {
		if key.name != "" {
			host.Hostnames = append(host.Hostnames, key.name)
		}

		old, next := c.currentHosts[key], c.desiredHosts[key]
		if old.passesThrough && (!next.passesThrough || c.leavesClass()) {
			c.tightens = true
			host.Passthrough = []v1alpha1.WeightedBackend{{Weight: 1}} // This share refuses its connections.
		}
		if c.reblocked.Has(key) {
			c.tightens = true
			host.Block = nil // Its rules are closed, and it must not replace the newer list of another Route.
		}
		if !slices.Equal(old.cipherSuites, next.cipherSuites) {
			c.tightens = true
			host.CipherSuites = nil
		}
		// An alias has the restrictions of its original.
		if next.aliasOf != "" && next.aliasOf != old.aliasOf && !old.isRefused() {
			c.tightens = true
			host.AliasOf = next.aliasOf
		}
	}
	c.keepRules(&host, keys)
	out.VirtualHosts = append(out.VirtualHosts, host)
}

// ruleOutcome is what becomes of a current rule in the fallback. Higher values are safer.
type ruleOutcome int

const (
	ruleKept ruleOutcome = iota
	// ruleOmitted leaves the requests to other rules and Routes.
	ruleOmitted
	// ruleClosed answers the requests with status 503.
	ruleClosed
)

// keepRules reduces the rules of host to those that are safe in the fallback for a rejected edit. keys holds the
// host's names. They share the rules, so each rule gets the strictest outcome of any name.
func (c *comparison) keepRules(host *v1alpha1.VirtualHost, keys []hostKey) {
	var rules []v1alpha1.RouteRule
	for _, rule := range host.Rules {
		m := matchOf(&rule)
		outcome := ruleKept
		for _, key := range keys {
			outcome = max(outcome, c.outcomeOf(key, m))
		}
		if outcome == ruleKept {
			rules = append(rules, rule)
			continue
		}

		c.tightens = true
		// The main rule of a canary decides about its requests.
		if outcome == ruleClosed && !rule.Canary {
			rules = append(rules, Closed(&rule))
		}
	}
	host.Rules = rules
}

// outcomeOf decides what the fallback for a rejected edit does with the current rule that has the match m on one
// host. It keeps a rule whose access the edit does not reduce. Otherwise, the rule answers with status 503, unless
// the edit only removes an unrestricted rule.
func (c *comparison) outcomeOf(key hostKey, m match) ruleOutcome {
	old, next := c.currentHosts[key].rules[m], c.desiredHosts[key].rules[m]
	hostStaysOpen := !c.leavesClass() && !c.refused.Has(key) && !c.reblocked.Has(key) && !c.newTLS.Has(key)
	switch {
	case next != nil && hostStaysOpen && !c.overtaken[key].Has(m) && !c.narrows(old, next):
		return ruleKept
	case translate.RefusesAll(old):
		return ruleKept
	case next != nil || translate.Restricted(old):
		return ruleClosed
	case slices.ContainsFunc(c.added[key], m.mayOverlap):
		// The requests are meant for a rule that the fallback lacks. If that leads to an authenticator, a
		// shorter path would answer instead, and could admit any client.
		return ruleClosed
	default:
		return ruleOmitted
	}
}

// narrows reports whether next may keep a client from a backend that it reaches through old. If so, the edit
// tightens access, and the fallback for a rejected edit must not keep old.
func (c *comparison) narrows(old, next *v1alpha1.RouteRule) bool {
	pair := [2]*v1alpha1.RouteRule{old, next}
	narrows, known := c.narrowed[pair]
	if !known {
		stopsForwarding := len(Destinations(old)) > 0 && len(Destinations(next)) == 0
		narrows = stopsForwarding || c.verifiesAuthenticatorDifferently(next) || translate.Narrows(old, next)
		c.narrowed[pair] = narrows
	}
	return narrows
}

func (c *comparison) verifiesAuthenticatorDifferently(rule *v1alpha1.RouteRule) bool {
	if rule.ExternalAuth == nil {
		return false
	}
	old, _ := findBackend(c.current, rule.ExternalAuth.Backend)
	next, _ := findBackend(c.desired, rule.ExternalAuth.Backend)
	return next.TLS != nil && !equality.Semantic.DeepEqual(old.TLS, next.TLS)
}

// keepClientAuth copies the current verification of client certificates to out, the fallback for a rejected
// edit. If the edit may refuse certificates that are accepted now, it closes all hosts instead. Client
// certificates also protect the rules of other Routes on a host, so it is not enough to close one rule.
func (c *comparison) keepClientAuth(out *v1alpha1.RouteSpec) {
	if !c.verifiesClientsDifferently() {
		out.ClientAuth = c.current.ClientAuth
		return
	}

	// Without out.ClientAuth, these hosts serve only HTTP-01 challenges.
	c.tightens = true
	for _, host := range out.VirtualHosts {
		for i := range host.Rules {
			host.Rules[i].ClientAuth = true
		}
	}
}

// verifiesClientsDifferently reports whether the edit makes an existing rule require client certificates, or changes
// how a rule that requires them verifies them.
func (c *comparison) verifiesClientsDifferently() bool {
	changed := c.current.ClientAuth != nil && !equality.Semantic.DeepEqual(c.current.ClientAuth, c.desired.ClientAuth)
	for key, host := range c.desiredHosts {
		for m, next := range host.rules {
			old := c.currentHosts[key].rules[m]
			if old != nil && next.ClientAuth && (changed || !old.ClientAuth) {
				return true
			}
		}
	}
	return false
}

// addRefusals makes the fallback out refuse all requests for the hosts to which the edit adds a restricted rule. The
// fallback lacks that rule, so a less specific one would otherwise serve its requests to everyone.
func (c *comparison) addRefusals(out *v1alpha1.RouteSpec) {
	if len(c.refused) == 0 {
		return
	}

	c.tightens = true
	out.VirtualHosts = append(out.VirtualHosts, c.refusals()...)
	if len(out.VirtualHosts) > MaxVirtualHosts {
		// The refusals of a new Route always fit, because the desired spec has at least as many virtual hosts.
		out.VirtualHosts = newComparison(&v1alpha1.RouteSpec{}, c.desired).refusals()
	}
}

// refusals returns virtual hosts that refuse all requests for the hostnames to which the edit adds a restricted
// rule. They stand in for those rules in the fallback for a rejected edit. Their order is stable.
func (c *comparison) refusals() (hosts []v1alpha1.VirtualHost) {
	names := map[hostScope]sets.Set[string]{}
	for key := range c.refused {
		if names[key.scope] == nil {
			names[key.scope] = sets.New[string]()
		}
		names[key.scope].Insert(key.name)
	}

	for _, host := range c.desired.VirtualHosts {
		scope := scopeOf(host)
		if names[scope] != nil {
			hosts = append(hosts, RepeatHost(scope.refusal(), names[scope])...)
			delete(names, scope)
		}
	}
	return hosts
}

// keepBackends copies the backends that the fallback out refers to. It omits those that the desired spec lacks,
// because their owners may have withdrawn their consent, for example by deleting a ReferenceGrant. Requests for those
// fail. Merely replacing a backend does not count as tightening, because such an edit waits only briefly.
func (c *comparison) keepBackends(out *v1alpha1.RouteSpec) {
	if invalidShares(c.desired) > invalidShares(c.current) {
		c.tightens = true
	}

	referenced := ReferencedBackends(out.VirtualHosts)
	for _, backend := range c.current.Backends {
		if _, wanted := findBackend(c.desired, backend.Name); wanted && referenced.Has(backend.Name) {
			out.Backends = append(out.Backends, backend)
		}
	}
}
