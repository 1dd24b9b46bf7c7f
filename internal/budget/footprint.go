package budget

import (
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

// The memory that Envoy needs for each part of its configuration, in bytes.
const (
	ruleBytes     = 4 << 10
	hostBytes     = 512
	tlsChainBytes = 6 << 10
	backendBytes  = 16 << 10
	// itemBytes applies to each element of a list, such as a header, an origin or a source range.
	itemBytes = 256
	// labelBytes pays for the ledger's own entry for each label of a hostname.
	labelBytes = 128
	// textCopies is the number of copies of a string: in the proxy, in Envoy's message, and compiled.
	textCopies = 3
)

// The time that a request takes in the worst case.
const (
	// The data planes accept no longer path with its query, and no larger headers.
	maxPathBytes   = 8 << 10
	maxHeaderBytes = 32 << 10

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
}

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
	fixedBytes int64
	listeners  int
	hosts      map[hostKey]*hostFootprint
	// slowestRewrite is the time of the most expensive rewrite. A request meets at most one.
	slowestRewrite time.Duration
}

// hostFootprint is what one Route adds to a hostname, on all ports together.
type hostFootprint struct {
	// denials is the part of the rules that an alias copies.
	rules, denials cost
	// unlisted replaces rules for a host without a name or a listener. No other host inherits those, but
	// a wildcard repeats them for the names with more labels than it matches.
	unlisted cost
	// originals lists the hosts of which this one is an alias.
	originals []hostKey
	// inherits is false if the host refuses all requests, so that it needs no other rules.
	inherits bool
}

// measurer computes the footprint of one Route.
type measurer struct {
	expressions   map[string]expression
	analyzedBytes int64
	// rules avoids repeated work, because the hostnames of a virtual host share their rules.
	rules map[*lb.Rule]ruleCost
}

type ruleCost struct {
	match       cost
	actionBytes int64
	rewrite     time.Duration
	restricted  bool
}

func measure(route *lb.Route, ports Ports) *footprint {
	m := &measurer{expressions: map[string]expression{}, rules: map[*lb.Rule]ruleCost{}}
	f := &footprint{hosts: map[hostKey]*hostFootprint{}}

	for _, backend := range route.Backends {
		f.fixedBytes += backendBytes
		if backend.TLS {
			f.fixedBytes += tlsChainBytes
		}
		if backend.Verify != nil {
			f.fixedBytes += textBytes(backend.Verify.CABundle)
		}
	}
	for _, listener := range route.Listeners {
		all, tls := ports.copies(listener.ListenerID)
		f.fixedBytes += all*ruleBytes + tls*(tlsChainBytes+textBytes(listener.ClientCABundle))
		f.listeners += int(tls)
	}

	// A request meets the rules of only one listener.
	type listenerHost struct {
		listener lb.ListenerID
		name     string
	}
	times := map[listenerHost]time.Duration{}
	for i := range route.Hosts {
		v := &route.Hosts[i]
		at := listenerHost{v.Listener, v.Name}
		host, rules := m.addHost(f, route, v, ports)
		times[at] += rules.time

		total := &host.rules
		if at == (listenerHost{}) {
			total = &host.unlisted
		}
		total.bytes += rules.bytes
		total.time = max(total.time, times[at])
	}
	return f
}

// addHost adds all costs of v to f, except for that of its rules, which it returns.
func (m *measurer) addHost(f *footprint, route *lb.Route, v *lb.VirtualHost, ports Ports) (*hostFootprint, cost) {
	key := keyOf(route, v.Name)
	host := f.hosts[key]
	if host == nil {
		host = &hostFootprint{}
		f.hosts[key] = host
	}

	all, tls := ports.copies(v.Listener)
	f.fixedBytes += all*(hostBytes+int64(len(v.Passthrough))*itemBytes) + nameBytes(v.Name)
	// The other hosts of a listener share its filter chain.
	if v.Listener == (lb.ListenerID{}) || len(v.Passthrough) > 0 {
		f.fixedBytes += tls * tlsChainBytes
	}
	if v.AliasOf != nil {
		f.fixedBytes += nameBytes(*v.AliasOf)
		host.originals = append(host.originals, keyOf(route, *v.AliasOf))
	}

	var rules cost
	for _, rule := range v.Rules {
		c := m.rule(rule)
		if lb.IsWildcard(v.Name) && v.Depth == lb.OneLabel {
			c.match.bytes += 2 * expressionBytes // Each rule counts the labels with an expression.
		}
		rules = rules.plus(cost{all * (c.match.bytes + c.actionBytes), c.match.time})
		if c.restricted {
			host.denials = host.denials.plus(cost{all * c.match.bytes, c.match.time})
		}
		f.slowestRewrite = max(f.slowestRewrite, c.rewrite)
	}

	if lb.RefusesHost(v.Rules) && v.AliasOf == nil && !key.isPattern {
		f.fixedBytes += rules.bytes
	} else {
		host.inherits = true
	}
	return host, rules
}

func (m *measurer) rule(rule *lb.Rule) ruleCost {
	c, known := m.rules[rule]
	if known {
		return c
	}

	c = ruleCost{match: m.match(&rule.Match), actionBytes: actionBytes(rule), restricted: mustBeReplaced(rule)}
	switch {
	case rule.RewritePath != "" && rule.PathType == lb.PathRegex:
		e := m.expression(rule.Path)
		c.actionBytes += e.bytes
		c.rewrite = maxPathBytes * e.capture
	case rule.RewritePath != "" || rule.RewritePrefix != "":
		c.actionBytes += 2*expressionBytes + textBytes(rule.Path)
	}
	m.rules[rule] = c
	return c
}

func (m *measurer) match(match *lb.Match) cost {
	c := cost{ruleBytes + textBytes(match.Path), ruleTime}
	if match.PathType == lb.PathRegex {
		c = c.plus(m.search(match.Path, maxPathBytes))
	}
	for _, header := range match.Headers {
		c = c.plus(m.condition(header, maxHeaderBytes))
	}
	for _, parameter := range match.Query {
		c = c.plus(m.condition(parameter, maxPathBytes))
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

func (m *measurer) expression(text string) expression {
	e, known := m.expressions[text]
	if known {
		return e
	}
	if m.analyzedBytes > maxAnalyzedBytes {
		return largeExpression(MaxProgramSize)
	}

	e = analyze(text)
	m.expressions[text] = e
	m.analyzedBytes += e.bytes
	return e
}

// actionBytes returns the memory for everything but the match and the expression of a rewrite.
func actionBytes(rule *lb.Rule) int64 {
	const shareBytes = 4 * itemBytes

	bytes := textBytes(rule.RewritePath, rule.RewritePrefix, rule.RewriteHostname)
	bytes += headerBytes(rule.RequestHeaders) + headerBytes(rule.ResponseHeaders)
	bytes += int64(len(rule.Sources))*itemBytes + int64(len(rule.Split)+len(rule.Mirrors))*shareBytes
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

func headerBytes(changes lb.HeaderChanges) int64 {
	bytes := int64(len(changes.Remove))*itemBytes + textBytes(changes.Remove...)
	for _, headers := range [][]lb.Header{changes.Set, changes.Add} {
		for _, header := range headers {
			bytes += itemBytes + textBytes(header.Name, header.Value)
		}
	}
	return bytes
}

func textBytes(texts ...string) (bytes int64) {
	for _, text := range texts {
		bytes += textCopies * int64(len(text))
	}
	return bytes
}

func nameBytes(hostname string) int64 { return labelBytes * int64(1+strings.Count(hostname, ".")) }
