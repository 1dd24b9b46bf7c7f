package budget

import (
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// The memory that Envoy needs for each part of its configuration, in bytes.
const (
	ruleBytes       = 4 << 10
	hostBytes       = 3 << 10
	backendTLSBytes = 6 << 10
	backendBytes    = 16 << 10
	// countersBytes is the statistics of a Route with traffic.
	countersBytes = 4 << 10
	// TLSChainBytes is a filter chain that serves HTTPS, with its certificate.
	TLSChainBytes = 104 << 10
	// tlsHostBytes is a host's entries in a TLS listener and its draining versions.
	tlsHostBytes = 11 << 10
	// PassthroughChainBytes is a filter chain that forwards connections, including tlsHostBytes.
	PassthroughChainBytes = 24 << 10
	// slashRouteBytes is the route for repeated slashes, which a host needs if its rules depend on the path.
	slashRouteBytes = 3 << 10
	// variableBytes applies to each variable of a template.
	variableBytes = 512
	// conditionalValueBytes is the expression for a header whose value depends on the method or the status.
	conditionalValueBytes = 16 << 10

	// hostLengthBytes is the route with which a wildcard limits the Host header.
	hostLengthBytes = 48 << 10
	// itemBytes applies to each element of a list, such as a header, an origin or a source range.
	itemBytes = 256
	// labelBytes pays for the tracker's own entry for each label of a hostname.
	labelBytes = 128
	// textCopies is the number of copies of a string: in the proxy, in Envoy's message, and compiled.
	textCopies = 3
)

// The time that a request takes in the worst case.
const (
	ruleTime      = 2 * time.Microsecond
	conditionTime = time.Microsecond
	// queryTime is the time to parse the query, which is repeated for each rule that matches on it.
	queryTime = 40 * time.Microsecond
)

// maxAnalyzedBytes ends the analysis of a Route's expressions. The rest count as the most expensive kind.
const maxAnalyzedBytes = 32 << 20

// Ports describes the HTTP and HTTPS ports of a LoadBalancer.
type Ports struct {
	// Plain and TLS are the numbers of ports with the modes HTTP and HTTPS.
	Plain, TLS int
	// Addresses is the number of addresses. Each has its own copy of every port.
	Addresses int
	// SourceRanges is the number of the LoadBalancer's source ranges.
	SourceRanges int
}

// sourceBytes is one copy of the source ranges. Each route table has one, and so does each filter chain
// that forwards connections.
func (p Ports) sourceBytes() int64 { return int64(p.SourceRanges) * itemBytes }

// tableBytes is a route table without its hosts.
func (p Ports) tableBytes() int64 { return dotGuardTableBytes + p.sourceBytes() }

// copies returns on how many sockets a virtual host is served, and how many of those may use TLS.
func (p Ports) copies(listener lb.ListenerID) (all, tls int64) {
	addresses := int64(max(p.Addresses, 1))
	if listener != (lb.ListenerID{}) {
		return addresses, addresses * int64(min(p.TLS, 1))
	}
	return addresses * int64(max(p.Plain+p.TLS, 1)), addresses * int64(p.TLS)
}

// cost is memory, and the time that one request can spend on finding its rule.
type cost struct {
	bytes int64
	time  time.Duration
}

func (c cost) plus(other cost) cost { return cost{c.bytes + other.bytes, c.time + other.time} }

func (c cost) times(n int) cost { return cost{c.bytes * int64(n), c.time * time.Duration(n)} }

// footprint is the cost of a Route before any host inherits its rules.
type footprint struct {
	// fixedBytes does not depend on other Routes.
	fixedBytes   int64
	listeners    int
	terminations map[listenerKey]termination
	hosts        map[hostKey]*hostFootprint
	reserved     []reservation
	// slowestRewrite is the time of the most expensive rewrite. A request meets at most one.
	slowestRewrite time.Duration
	// slowestBlock is the same for the block lists.
	slowestBlock time.Duration
	// work is the number of steps that the analysis took.
	work int64
}

// reservation is memory that all Routes share which need it: an empty host for an entry of
// lb.Route.Reserved, or the filter chain for a certificate.
type reservation struct {
	hostKey
	certificate string
	bytes       int64
	// unlisted is the part of an lb.Route.Unlisted that each wildcard repeats.
	unlisted load
}

// scopedAudience is the audience of one of the rules of a hostFootprint, or of one of its unlisted rules.
type scopedAudience struct {
	audience audience
	unlisted bool
}

// hostFootprint is what one Route adds to a hostname, on all ports together.
type hostFootprint struct {
	// denials is the part of the rules that an alias copies.
	rules, denials load
	// unlisted replaces rules for a host without a name or a listener. No other host inherits those, but
	// a wildcard repeats them for the names with more labels than it matches.
	unlisted  load
	audiences multiset[scopedAudience]
	// originals lists the hosts of which this one is an alias.
	originals []hostKey
	// inherits is false if the host refuses all requests, so that it needs no other rules.
	inherits bool
}

// measurer computes the footprint of one Route.
type measurer struct {
	expressions   map[string]expression
	analyzedBytes int64
	// guardSteps bounds the analysis of guards, most of which are never needed. derivedBytes bounds the
	// size of the expressions that are generated for them.
	guardSteps   int
	derivedBytes int
	// spellings holds the results of spellingExpression.
	spellings map[string]expression
	// stopped makes all further expressions count as the most expensive kind.
	stopped bool
	// rules avoids repeated work, because the hostnames of a virtual host share their rules.
	rules map[*lb.Rule]ruleCost
}

type ruleCost struct {
	match       cost
	actionBytes int64
	rewrite     time.Duration
	audience    audience
	// These are as in lb.PossibleGuards.
	dotGuard                    bool
	captures, spellings         cost
	captureSteps, spellingSteps int
}

func newMeasurer() *measurer {
	return &measurer{expressions: map[string]expression{}, spellings: map[string]expression{}, rules: map[*lb.Rule]ruleCost{}}
}

func measure(route *lb.Route, ports Ports) *footprint { return newMeasurer().route(route, ports) }

// route estimates what one Route costs Envoy on its own. Backends and listeners have a fixed cost. Rules are
// recorded by host, so that the tracker can add what hosts inherit from other Routes. So is the cost
// of listeners that decrypt TLS without parsing HTTP (terminations), which depends on other Routes too.
func (m *measurer) route(route *lb.Route, ports Ports) *footprint {
	f := &footprint{hosts: map[hostKey]*hostFootprint{}, fixedBytes: countersBytes, terminations: terminationsOf(route, ports)}

	for _, backend := range route.Backends {
		clusters := int64(1)
		if backend.HTTP1Upgrades {
			clusters++
		}
		f.fixedBytes += clusters * backendBytes
		if backend.TLS {
			f.fixedBytes += clusters * backendTLSBytes
		}
		if backend.Verify != nil {
			f.fixedBytes += clusters * textBytes(backend.Verify.CABundle)
		}
	}
	f.fixedBytes += passthroughBytes(route)
	for _, listener := range route.Listeners {
		all, tls := ports.copies(listener.ListenerID)
		f.fixedBytes += all*ruleBytes + tls*(TLSChainBytes+textBytes(listener.ClientCABundle)+ports.tableBytes())
		f.fixedBytes += tls * alternativeCertificatesBytes(listener)
		f.listeners += int(tls)
	}

	// A request meets the rules of only one listener.
	type listenerHost struct {
		listener lb.ListenerID
		name     string
	}
	onListener := map[listenerHost]load{}
	for i := range route.Hosts {
		v := &route.Hosts[i]
		at := listenerHost{v.Listener, v.Name}
		host, rules := m.addHost(f, route, v, ports)
		onListener[at] = onListener[at].plus(rules)

		// An Ingress's rules without a hostname serve the names that no Route lists. Named hosts do not
		// inherit them, so they have their own total.
		total := &host.rules
		if at == (listenerHost{}) {
			total = &host.unlisted
		}
		total.base.bytes += rules.base.bytes
		total.base.time = max(total.base.time, onListener[at].base.time)
		total.guards.bytes += rules.guards.bytes
		total.guards.time = max(total.guards.time, onListener[at].guards.time)
	}

	// Envoy does not serve the hosts that are not delegated to the tenant. Their aliases, such as
	// generated hostnames, still need rules that refuse the restricted paths (denials).
	for i := range route.Unserved {
		v := &route.Unserved[i]
		all, _ := ports.copies(v.Listener)
		_, denials := m.loads(v)
		host := f.host(keyOf(route, v.Name))
		host.denials = host.denials.plus(denials.copied(all))
		f.fixedBytes += nameBytes(v.Name) + int64(len(v.Rules))*itemBytes
	}

	// Each name of another tenant that the Route's wildcards must not match needs an empty host.
	all, tls := ports.copies(lb.ListenerID{})
	for _, name := range route.Reserved {
		f.reserved = append(f.reserved, reservation{hostKey: keyOf(route, name), bytes: all*hostBytes + tls*tlsHostBytes})
	}
	m.addUnlisted(f, route, ports)

	// Analyzing regular expressions costs the proxy itself processor time, which is also limited for
	// each tenant.
	f.work = m.analyzedBytes + int64(m.guardSteps+m.derivedBytes*deriveSteps)
	return f
}

// addUnlisted adds the cost of a Route's default backend and certificate for hostnames that no Route lists.
// The Routes of a LoadBalancer share them, so the cost is recorded as reservations, which are charged only
// once.
func (m *measurer) addUnlisted(f *footprint, route *lb.Route, ports Ports) {
	v := route.Unlisted
	if v == nil {
		return
	}

	key := keyOf(route, "")
	all, tls := ports.copies(lb.ListenerID{})
	rules, _ := m.loads(v)
	rules.base.bytes += m.block(v.Block).bytes
	rules = rules.copied(all)
	f.reserved = append(f.reserved,
		reservation{hostKey: key, bytes: all*hostBytes + tls*tlsHostBytes + rules.base.bytes, unlisted: rules},
		reservation{hostKey: key, certificate: v.Certificate, bytes: tls * TLSChainBytes},
	)
}

// host returns the entry for a hostname, and adds it if necessary.
func (f *footprint) host(key hostKey) *hostFootprint {
	if f.hosts[key] == nil {
		f.hosts[key] = &hostFootprint{}
	}
	return f.hosts[key]
}

// addHost estimates what one host of a Route costs Envoy, and adds that to the Route's footprint f. It
// returns the cost of the host's rules separately, because other hosts can inherit those rules.
func (m *measurer) addHost(f *footprint, route *lb.Route, v *lb.VirtualHost, ports Ports) (*hostFootprint, load) {
	key := keyOf(route, v.Name)
	host := f.host(key)

	all, tls := ports.copies(v.Listener)
	f.fixedBytes += all*(hostBytes+int64(len(v.Passthrough))*itemBytes) + nameBytes(v.Name)
	block := m.block(v.Block)
	f.slowestBlock = max(f.slowestBlock, block.time)
	if countsLabels(v) {
		f.fixedBytes += all * hostLengthBytes
	}
	// The other hosts of a listener share its filter chain.
	if v.Listener == (lb.ListenerID{}) || len(v.Passthrough) > 0 {
		f.fixedBytes += tls * (tlsHostBytes + textBytes(v.HSTS))
	}
	if len(v.Passthrough) > 0 {
		f.fixedBytes += tls * (PassthroughChainBytes - tlsHostBytes + ports.sourceBytes())
	}
	if v.Listener == (lb.ListenerID{}) && len(v.Passthrough) == 0 {
		chain := reservation{hostKey: keyOf(route, ""), certificate: v.Certificate, bytes: tls * TLSChainBytes}
		if slices.ContainsFunc(v.Rules, verifiesClients) || !v.TLS.IsZero() {
			chain.hostKey = key
			chain.bytes += tls * ports.tableBytes()
		}
		f.reserved = append(f.reserved, chain)
	}
	if v.AliasOf != nil {
		f.fixedBytes += nameBytes(*v.AliasOf)
		host.originals = append(host.originals, keyOf(route, *v.AliasOf))
	}

	unlisted := v.Name == "" && v.Listener == lb.ListenerID{}
	for _, rule := range v.Rules {
		c := m.rule(rule)
		host.audiences.add(scopedAudience{c.audience, unlisted}, 1)
		if rule.AsksRequestHost() && key.isPattern && !unlisted { // Other hosts inherit a denial.
			host.audiences.add(scopedAudience{nobody, unlisted}, 1)
		}
		f.slowestRewrite = max(f.slowestRewrite, c.rewrite)
	}

	rules, denials := m.loads(v)
	rules.base.bytes += block.bytes // Other hosts inherit it with the rules.
	rules = rules.copied(all)
	host.denials = host.denials.plus(denials.copied(all))
	if lb.RefusesHost(v.Rules) && v.AliasOf == nil && !key.isPattern {
		f.fixedBytes += rules.base.bytes
	} else {
		host.inherits = true
	}
	return host, rules
}

// countsLabels reports whether each step of v checks the Host header with an expression.
func countsLabels(v *lb.VirtualHost) bool { return lb.IsWildcard(v.Name) && v.Depth == lb.OneLabel }

// loads estimates Envoy's memory and matching time for one copy of the rules of v, with their guards. denials
// is the cost of refusing the restricted rules on an alias, a second hostname that repeats another Route's
// rules for v.
func (m *measurer) loads(v *lb.VirtualHost) (rules, denials load) {
	var perStep cost
	if countsLabels(v) {
		perStep = cost{2 * expressionBytes, conditionTime}
	}

	rules.base = m.clientAuth(v)
	rules.base.bytes += repeatedSlashesBytes(v.Rules)

	var dotGuard bool
	for _, rule := range v.Rules {
		c := m.rule(rule)
		match := c.match.plus(perStep)
		spellings := c.spellings.plus(perStep.times(c.spellingSteps))
		captures := c.captures.plus(perStep.times(c.captureSteps))

		rules = rules.plus(load{match.plus(captures), spellings})
		rules.base.bytes += c.actionBytes

		// Upgrades and gRPC-Web calls in base64 each have a copy of the route. A first condition on each route ensures
		// that only one evaluates the match. Envoy passes another one in about 0.3 microseconds.
		routeCopy := cost{match.bytes + c.actionBytes + 2*itemBytes, conditionTime}
		if rule.HTTP1Upgrades {
			rules.base = rules.base.plus(routeCopy)
		}
		if rule.GRPCWeb {
			rules.base = rules.base.plus(routeCopy)
		}
		rules.base = rules.base.plus(extraRoutes(rule, match.plus(cost{bytes: c.actionBytes})))
		if mustBeReplaced(rule) {
			denials = denials.plus(load{match, spellings})
		}

		dotGuard = dotGuard || c.dotGuard
	}

	if dotGuard {
		rules.base.bytes += dotGuardBytes
	}
	if denials != (load{}) {
		denials.base.bytes += dotGuardBytes
	}
	return rules, denials
}

// extraRoutes returns the cost of limiting, buffering or translating bodies, and of the routes for CORS and final
// slashes. route is the cost of the rule's main route.
func extraRoutes(rule *lb.Rule, route cost) (extra cost) {
	variant := route.plus(cost{itemBytes, conditionTime}.times(2))
	forwards := len(rule.Destinations()) > 0
	if (rule.BufferBody || rule.GRPCWeb) && forwards {
		extra = extra.plus(cost{itemBytes, conditionTime})
	}
	if rule.MaxBodyBytes > 0 { // The route has a filter of its own.
		extra = extra.plus(cost{ruleBytes, conditionTime})
	}
	if rule.RedirectToSlash {
		extra = extra.plus(cost{ruleBytes + 2*textBytes(rule.Path), ruleTime})
	}

	switch cors := rule.CORS; {
	case cors == nil || !cors.IngressStyle:
	case cors.AllowsAnyOrigin():
		extra = extra.plus(variant)
	case !forwards || rule.RedirectToHTTPS:
		for _, text := range cors.OriginExpressions() {
			origins := cost{int64(expressionBytes + len(text)*(instructionBytes+dfaStateBytes)), conditionTime}
			extra = extra.plus(variant.plus(origins).times(2))
		}
	}
	return extra
}

// repeatedSlashesBytes returns the memory for the route that merges repeated slashes for a host's rules.
func repeatedSlashesBytes(rules []*lb.Rule) (bytes int64) {
	for _, rule := range rules {
		switch {
		case rule.PathType == lb.PathRegex || rule.RewritePrefix != "" || strings.Count(rule.Path, "/") > 1:
			return 2 * slashRouteBytes // The route needs an expression.
		case rule.PathType == lb.PathExact || rule.Path != "/":
			bytes = slashRouteBytes
		}
	}
	return bytes
}

// rule returns the cost of one copy of a rule, including its guards. It caches the result, because hosts share
// rules.
func (m *measurer) rule(rule *lb.Rule) ruleCost {
	c, known := m.rules[rule]
	if known {
		return c
	}

	c = ruleCost{match: m.match(&rule.Match), actionBytes: actionBytes(rule) + accessBytes(rule), audience: audienceOf(rule)}
	c.actionBytes += compressionBytes(rule.Compression)
	switch {
	case rule.RewritePath != "" && rule.PathType == lb.PathRegex:
		e := m.expression(rule.Path)
		c.actionBytes += e.bytes
		c.rewrite = lb.MaxPathBytes * e.capture
	case rule.RewritePath != "" || rule.RewritePrefix != "":
		c.actionBytes += 2*expressionBytes + textBytes(rule.Path)
	}
	m.addGuards(&c, rule)
	m.rules[rule] = c
	return c
}

func (m *measurer) match(match *lb.Match) cost {
	c := m.conditions(match)
	c.bytes += textBytes(match.Path)
	if match.PathType == lb.PathRegex {
		c = c.plus(m.search(match.Path, lb.MaxPathBytes))
	}
	return c
}

// conditions returns the cost of a step without its path.
func (m *measurer) conditions(match *lb.Match) cost {
	c := cost{ruleBytes, ruleTime}
	for _, header := range match.Headers {
		c = c.plus(m.condition(header, lb.MaxHeaderBytes))
	}
	for _, parameter := range match.Query {
		c = c.plus(m.condition(parameter, lb.MaxPathBytes))
	}
	if len(match.Query) > 0 {
		c.time += queryTime
	}
	return c
}

func (m *measurer) condition(match lb.HeaderMatch, inputBytes int) cost {
	c := cost{itemBytes + textBytes(match.Name, match.Value), conditionTime}
	if match.Regex {
		c = c.plus(m.search(match.Value, inputBytes))
	}
	return c
}

func (m *measurer) search(text string, inputBytes int) cost {
	e := m.expression(text)
	return cost{e.bytes, time.Duration(inputBytes) * e.match}
}

// expression returns the cost of a regular expression, and caches it. The analysis is itself expensive, so after the
// measurer has reached its limit, new expressions are charged the worst case.
func (m *measurer) expression(text string) expression {
	e, known := m.expressions[text]
	if known {
		return e
	}
	if m.stopped || m.analyzedBytes > maxAnalyzedBytes {
		return largeExpression(regex.MaxProgramSize)
	}

	e = analyze(text)
	m.expressions[text] = e
	m.analyzedBytes += e.bytes
	return e
}

// actionBytes estimates Envoy's memory for what a rule does with a request, such as changing headers,
// mirroring and CORS. It counts toward the tenant's budget. The match and the expression of a rewrite are
// estimated elsewhere.
func actionBytes(rule *lb.Rule) int64 {
	const shareBytes = 4 * itemBytes

	bytes := textBytes(rule.RewritePath, rule.RewritePrefix, rule.RewriteHostname)
	bytes += headerBytes(rule.RequestHeaders) + headerBytes(rule.ResponseHeaders)
	bytes += int64(len(rule.Sources))*itemBytes + int64(len(rule.Split)+len(rule.Mirrors))*shareBytes
	bytes += int64(len(rule.Mirrors))*textBytes(rule.MirrorHostname) + errorPagesBytes(rule.ErrorPages)
	bytes += affinityBytes(rule.Affinity)
	if rule.Response != nil {
		bytes += templateBytes(string(rule.Response.Location)) + textBytes(rule.Response.Body)
	}
	if rule.Retry != nil && rule.Retry.IdempotentOnly {
		bytes += conditionalValueBytes
	}
	for _, share := range rule.Split {
		if share.Headers != nil {
			bytes += headerBytes(share.Headers.Request) + headerBytes(share.Headers.Response)
		}
	}

	if rule.CORS == nil {
		return bytes
	}
	bytes += textBytes(rule.CORS.AllowMethods, rule.CORS.AllowHeaders, rule.CORS.ExposeHeaders)
	for _, origin := range rule.CORS.AllowOrigins {
		bytes += itemBytes + textBytes(origin)
		if strings.Contains(origin, "*") {
			bytes += int64(expressionBytes + len(origin)*(instructionBytes+dfaStateBytes))
		}
	}
	return bytes
}

// headerBytes estimates the memory that the configuration of header changes takes in Envoy, for the tenant's
// budget. It is not the size of the headers in a request, which Growth bounds.
func headerBytes(changes lb.HeaderChanges) int64 {
	bytes := int64(len(changes.Remove))*itemBytes + textBytes(changes.Remove...)
	for _, headers := range [][]lb.Header{changes.Set, changes.Add} {
		for _, header := range headers {
			bytes += itemBytes + textBytes(header.Name)
			if header.SkipErrors {
				bytes += conditionalValueBytes + 3*textBytes(header.Value) // Some characters are escaped.
			}
			if header.Template {
				bytes += templateBytes(header.Value)
			} else {
				bytes += textBytes(header.Value)
			}
		}
	}
	return bytes
}

// affinityBytes returns the memory for a rule's affinity, which may be nil.
func affinityBytes(affinity *lb.Affinity) int64 {
	if affinity == nil {
		return 0
	}

	bytes := 4*itemBytes + textBytes(affinity.Header) + templateBytes(string(affinity.HashKey))
	if cookie := affinity.Cookie; cookie != nil {
		bytes += textBytes(cookie.Name, cookie.Path, cookie.Domain)
	}
	return bytes
}

func templateBytes(template string) int64 {
	return textBytes(template) + variableBytes*int64(strings.Count(template, "${"))
}

func textBytes(texts ...string) (bytes int64) {
	for _, text := range texts {
		bytes += textCopies * int64(len(text))
	}
	return bytes
}

func nameBytes(hostname string) int64 { return labelBytes * int64(1+strings.Count(hostname, ".")) }
