package envoy

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	inputsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/matching/common_inputs/network/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// closeChain is a filter chain without filters, which closes connections.
const closeChain = "close"

// chainMatcher selects a filter chain by server name: first the exact names, then the wildcards, and
// then the default host. The server_names of a chain cannot do this, because their wildcards match any
// number of labels. withoutSNI is the result of chainWithoutSNI.
func (l *listener) chainMatcher(chains hostChains, withoutSNI *filterChain) *xdsmatcherv3.Matcher {
	// Envoy requests only the chains that the matcher names. The gate's name is not a valid hostname.
	exact := map[string]*xdsmatcherv3.Matcher_OnMatch{l.gate.Name: useChain(l.gate.Name)}
	var wildcards []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher
	refuse := useChain(closeChain)
	fallback := refuse
	for _, h := range hostsToMatch(l.source.Hosts, chains, withoutSNI.isSelfSigned()) {
		chain := refuse
		if chains[h] != nil {
			chain = useChain(chains[h].Name)
		} else if withoutSNI.isSelfSigned() && servesClientsWithoutSNI(l.source, h) {
			chain = useChain(withoutSNI.Name)
		}
		switch {
		case h.Name == "":
			fallback = chain
		case lb.IsWildcard(h.Name):
			wildcards = append(wildcards, &xdsmatcherv3.Matcher_MatcherList_FieldMatcher{Predicate: matchesWildcard(h), OnMatch: chain})
		default:
			exact[h.Name] = chain
		}
	}

	if withoutSNI != nil {
		fallback = useChain(withoutSNI.Name)
	}
	if withoutSNI != nil && !withoutSNI.isSelfSigned() {
		anyName := &xdsmatcherv3.Matcher_MatcherList_FieldMatcher{Predicate: matchesServerName(".+"), OnMatch: refuse}
		wildcards = append(wildcards, anyName)
	}

	// Each step is the OnNoMatch of the one before it. Envoy rejects an empty list.
	if len(wildcards) > 0 {
		matcher := &xdsmatcherv3.Matcher{OnNoMatch: fallback}
		matcher.MatcherType = &xdsmatcherv3.Matcher_MatcherList_{MatcherList: &xdsmatcherv3.Matcher_MatcherList{Matchers: wildcards}}
		fallback = &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Matcher{Matcher: matcher}}
	}
	return &xdsmatcherv3.Matcher{MatcherType: matchExactNames(exact), OnNoMatch: fallback}
}

// hostsToMatch returns the hosts that need an entry in the matcher that selects a TLS filter chain by server
// name. It omits as many as it can, because each change of the matcher replaces the listener. The longest name
// is first, because the first wildcard that matches wins. hasSelfSigned is true if the other names get the
// generatedCertificate.
func hostsToMatch(hosts []*lb.Host, chains hostChains, hasSelfSigned bool) (needed []*lb.Host) {
	hasCatchAll := slices.ContainsFunc(hosts, func(h *lb.Host) bool {
		return chains[h] != nil && (h.Name == "" || lb.IsWildcard(h.Name))
	})
	for _, h := range hosts {
		// A host without a chain needs an entry only to keep its clients from another chain.
		// Otherwise it is left out, so that adding it does not update the listener.
		if chains[h] != nil || hasCatchAll && !usesListenerChain(h) || hasSelfSigned && !h.SharesConnections {
			needed = append(needed, h)
		}
	}
	slices.SortStableFunc(needed, func(a, b *lb.Host) int { return cmp.Compare(len(b.Name), len(a.Name)) })
	return needed
}

// usesListenerChain reports whether the clients of a host are meant to reach the chain of its RouteListener.
func usesListenerChain(h *lb.Host) bool { return h.Nested() && len(h.Passthrough) == 0 }

func useChain(name string) *xdsmatcherv3.Matcher_OnMatch {
	action := &xdscorev3.TypedExtensionConfig{Name: "chain", TypedConfig: pack(wrapperspb.String(name))}
	return &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{Action: action}}
}

func serverName() *xdscorev3.TypedExtensionConfig {
	return &xdscorev3.TypedExtensionConfig{Name: "server-name", TypedConfig: pack(&inputsv3.ServerNameInput{})}
}

func matchExactNames(chains map[string]*xdsmatcherv3.Matcher_OnMatch) *xdsmatcherv3.Matcher_MatcherTree_ {
	names := &xdsmatcherv3.Matcher_MatcherTree_MatchMap{Map: chains}
	return &xdsmatcherv3.Matcher_MatcherTree_{MatcherTree: &xdsmatcherv3.Matcher_MatcherTree{
		Input:    serverName(),
		TreeType: &xdsmatcherv3.Matcher_MatcherTree_ExactMatchMap{ExactMatchMap: names},
	}}
}

func matchesWildcard(h *lb.Host) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	labels := `[^.]+`
	if h.Depth == lb.AnyLabels {
		labels = `.+`
	}
	return matchesServerName(labels + regexp.QuoteMeta(strings.TrimPrefix(h.Name, "*")))
}

// matchesServerName returns an Envoy predicate that matches the TLS server name (SNI) against a regular
// expression. It selects the filter chain of a wildcard host, or refuses names that no host has.
func matchesServerName(expression string) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	regex := &xdsmatcherv3.RegexMatcher{
		EngineType: &xdsmatcherv3.RegexMatcher_GoogleRe2{GoogleRe2: &xdsmatcherv3.RegexMatcher_GoogleRE2{}},
		Regex:      expression,
	}
	value := &xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_SafeRegex{SafeRegex: regex}}
	predicate := &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate{
		Input:   serverName(),
		Matcher: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_ValueMatch{ValueMatch: value},
	}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{
		MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_{SinglePredicate: predicate},
	}
}
