package envoy

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// forEnvoyOrPunctuated matches the names that start with lb.EnvoyHeaderPrefix or have one of lb.HeaderPunctuation. One
// pass over the headers takes 4% less of a request's time than a pass for each character. \C is any byte.
const forEnvoyOrPunctuated = `(?:` + lb.EnvoyHeaderPrefix + `|[-a-z0-9]*[` + lb.HeaderPunctuation + `])\C*`

// removeForgedHeaders returns the extension that removes, before routing, a client's own versions of the
// headers that backends trust (lb.ProxyHeaders) or that control Envoy. With StrictHeaderNames, it also removes
// all names with punctuation, such as X_Real_IP. Each filter chain has its own automaton for an expression,
// which grows with the names that clients send, so the only expression here has few states.
func removeForgedHeaders(l *layer7.Listener) []*corev3.TypedExtensionConfig {
	forbidden := &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Prefix{Prefix: lb.EnvoyHeaderPrefix}}
	if l.StrictHeaderNames {
		forbidden = regexMatcher(forEnvoyOrPunctuated)
	}

	mutations := []*mutationrulesv3.HeaderMutation{removeMatching(forbidden)}
	for _, h := range namedProxyHeaders() {
		needsClientValue := h.Name == "x-forwarded-for" || h.Value == lb.ValueRequestID
		if !needsClientValue {
			mutations = append(mutations, headerRemoval(h.Name))
		}
	}

	return earlyMutations("forged-headers", mutations...)
}

// namedProxyHeaders returns the lb.ProxyHeaders that lb.EnvoyHeaderPrefix does not cover.
func namedProxyHeaders() []lb.ProxyHeader {
	return slices.DeleteFunc(lb.ProxyHeaders(), func(h lb.ProxyHeader) bool { return strings.HasPrefix(h.Name, lb.EnvoyHeaderPrefix) })
}

// removeForgedAliases returns the HTTP filter that removes the other spellings of lb.ProxyHeaders, which are
// too many to list. It must precede the filters that send headers elsewhere.
func removeForgedAliases() *corev3.TypedExtensionConfig {
	config := &headermutationv3.HeaderMutation{Mutations: &headermutationv3.Mutations{
		RequestMutations: []*mutationrulesv3.HeaderMutation{removeMatching(regexMatcher(forgedAliasPattern()))},
	}}
	return &corev3.TypedExtensionConfig{Name: "forged-aliases", TypedConfig: pack(config)}
}

func forgedAliasPattern() string {
	names := otherSpellings(lb.EnvoyHeaderPrefix + ".*")
	for _, h := range namedProxyHeaders() {
		names = append(names, otherSpellings(h.Name)...)
	}
	return anySequence(names)
}

const (
	anySeparator   = "[-" + lb.HyphenSubstitutes + "]"
	otherSeparator = "[" + lb.HyphenSubstitutes + "]"
)

// anySpelling returns an expression for each word and each hyphen of a name.
func anySpelling(name string) (sequence []string) {
	for i, word := range strings.Split(name, "-") {
		if i > 0 {
			sequence = append(sequence, anySeparator)
		}
		sequence = append(sequence, word)
	}
	return sequence
}

// otherSpellings returns patterns for the names that a backend could mistake for a header's name, such as
// x_real_ip for x-real-ip, so that Envoy can remove forged ones. Each pattern is a sequence like that of
// anySpelling in which one hyphen must be another separator, so none matches the name itself.
func otherSpellings(name string) (sequences [][]string) {
	for i, expression := range anySpelling(name) {
		if expression == anySeparator {
			sequence := anySpelling(name)
			sequence[i] = otherSeparator
			sequences = append(sequences, sequence)
		}
	}
	return sequences
}

// anySequence returns one regular expression that matches any of the sequences, each of which is a list of
// expressions to concatenate. forgedAliasPattern uses it for the many spellings of trusted header names. It
// contains their common prefixes only once, which keeps Envoy's automaton small.
func anySequence(sequences [][]string) string {
	var alternatives []string
	remainders := map[string][][]string{}
	for _, sequence := range sequences {
		if len(sequence) == 0 {
			alternatives = append(alternatives, "")
		} else {
			remainders[sequence[0]] = append(remainders[sequence[0]], sequence[1:])
		}
	}

	for _, first := range slices.Sorted(maps.Keys(remainders)) {
		alternatives = append(alternatives, first+anySequence(remainders[first]))
	}
	if len(alternatives) == 1 {
		return alternatives[0]
	}
	return "(?:" + strings.Join(alternatives, "|") + ")"
}

// setProxyHeaders returns the headers that tell backends about the original request, such as the client's
// address and the scheme (lb.ProxyHeaders). A route table sets them, and Envoy omits those whose value is
// empty. The connection manager sets the request ID.
func setProxyHeaders(l *layer7.Listener) (options []*corev3.HeaderValueOption) {
	formats := map[lb.HeaderValue]string{
		lb.ValueClientAddress:    "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
		lb.ValueHost:             "%REQ(:AUTHORITY)%",
		lb.ValuePort:             strconv.Itoa(int(l.ID.Port)),
		lb.ValueScheme:           l.Scheme(),
		lb.ValueClaimedAddresses: "%REQ(X-FORWARDED-FOR)%",
	}
	if believesScheme(l) {
		useClaimedScheme(formats, l)
	}
	for _, h := range lb.ProxyHeaders() {
		if format, ok := formats[h.Value]; ok {
			options = append(options, setHeader(h.Name, format))
		}
	}
	return options
}
