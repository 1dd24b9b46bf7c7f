package ingressnginx

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/jsonsize"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/utils/ptr"
)

// A server snippet belongs to the host. Its answers reach the other Ingresses through their ranks, but its header
// changes must be copied into their rules.

// maxInheritedSnippets bounds the work for a host. ingress-nginx uses only the first snippet.
const maxInheritedSnippets = 8

// serverHeaders holds the header changes of a server snippet. Both fields can be nil.
type serverHeaders struct{ request, response *v1alpha1.HeaderChanges }

func (h serverHeaders) isEmpty() bool { return h.request == nil && h.response == nil }

// encodedSize estimates what h adds to each rule.
func (h serverHeaders) encodedSize() int {
	rule := v1alpha1.RouteRule{RequestHeaders: h.request, ResponseHeaders: h.response}
	return jsonsize.Estimate(rule, routespec.MaxRulesBytes)
}

// inheritableHeaders returns the header changes that main inherits from the server snippet of neighbor, another
// Ingress with the same host. In ingress-nginx, a server snippet applies to all paths of its host. A neighbor
// in another namespace can remove request headers, but cannot set them.
func inheritableHeaders(neighbor, main *networkingv1.Ingress) serverHeaders {
	const name = "server-snippet"
	text := annotationValue(neighbor, name)
	if text == annotationValue(main, name) || text == annotationValue(main, name+classSnippetSuffix) {
		return serverHeaders{} // main already has it, usually as a default of the class.
	}

	// The translation of neighbor reports the errors.
	directives, _ := parseDirectives(text)
	s := &snippetParser{parser: newParser(nil, "")}
	for _, d := range directives {
		if !d.hasBlock && d.name != "proxy_set_header" {
			_ = s.headerDirective(d)
		}
	}

	headers := serverHeaders{request: s.rule.RequestHeaders, response: s.rule.ResponseHeaders}
	if headers.request != nil && neighbor.Namespace != main.Namespace {
		// Backends trust request headers, so another namespace can remove them, but cannot choose their values.
		headers.request = &v1alpha1.HeaderChanges{Remove: replacedNames(headers.request)}
	}
	return headers
}

// inheritHeaders adds to rules the header changes in the server snippets of the host's other Ingresses.
// ingress-nginx applies such a snippet to the whole host, but each Ingress has its own Route, so the changes
// must be copied. It modifies rules.
func (t *translation) inheritHeaders(host mergedHost, rules []v1alpha1.RouteRule) {
	for _, inherited := range host.headers {
		for i := range rules {
			rule := &rules[i]
			if rule.Backend == "" && rule.Response == nil && rule.Redirect == nil {
				continue
			}

			merged := settings{rule: *rule}
			err := merged.inherit(&merged.rule.ResponseHeaders, inherited.response, nil)
			if err == nil && rule.Backend != "" {
				err = merged.inherit(&merged.rule.RequestHeaders, inherited.request, identityHeaders(*rule))
			}
			if err != nil {
				t.problems.Add(feedback.ReasonSettingIgnored, "The header changes in the server-snippet of another Ingress with the "+
					"same host do not apply to this one, because their combination %v", err)
				continue
			}
			*rule = merged.rule
		}
	}
}

// inherit merges the header changes in outer, such as those of another Ingress's server snippet, into the request or
// response headers of s.rule. It skips the headers that the rule already replaces, and those in kept.
func (s *settings) inherit(field **v1alpha1.HeaderChanges, outer *v1alpha1.HeaderChanges, kept []string) error {
	if outer == nil {
		return nil
	}

	kept = slices.Concat(kept, replacedNames(*field))
	isKept := func(name string) bool { return hasName(kept, name) }

	return s.editHeaders(field, func(changes *v1alpha1.HeaderChanges) {
		changes.Remove = append(changes.Remove, slices.DeleteFunc(slices.Clone(outer.Remove), isKept)...)
		for _, header := range outer.Set {
			if !isKept(header.Name) {
				changes.Set = append(changes.Set, asInherited(header))
			}
		}
		for _, header := range outer.Add {
			isAdded := slices.Contains(changes.Add, header) || slices.Contains(changes.Add, asInherited(header))
			if !isKept(header.Name) && !isAdded {
				changes.Add = append(changes.Add, asInherited(header))
			}
		}
	})
}

func asInherited(h v1alpha1.Header) v1alpha1.Header {
	h.Inherited = true
	return h
}

// replacedNames returns the headers that changes sets or removes, in lower case. changes may be nil.
func replacedNames(changes *v1alpha1.HeaderChanges) []string {
	all := ptr.Deref(changes, v1alpha1.HeaderChanges{})
	names := slices.Clone(all.Remove)
	for _, header := range all.Set {
		names = append(names, strings.ToLower(header.Name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func hasName(headers []string, name string) bool {
	return slices.ContainsFunc(headers, func(other string) bool { return strings.EqualFold(other, name) })
}
