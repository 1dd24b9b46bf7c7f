package lb

import (
	"slices"
	"strings"
)

// WildcardDepth is the number of DNS labels that a "*" stands for.
type WildcardDepth int

const (
	// OneLabel is the rule of Ingresses and of certificates (RFC 9525, section 6.3).
	OneLabel WildcardDepth = iota
	// AnyLabels stands for one or more labels. It is the rule of Gateway API.
	AnyLabels
)

// IsWildcard reports whether a hostname starts with "*.".
func IsWildcard(hostname string) bool { return strings.HasPrefix(hostname, "*.") }

// HostCovers reports whether pattern matches name. Each is a hostname in lower case, a wildcard such
// as *.example.com, or "" for all hostnames. depth applies to pattern.
func HostCovers(pattern string, depth WildcardDepth, name string) bool {
	if pattern == "" || pattern == name {
		return true
	}
	if !IsWildcard(pattern) {
		return false
	}
	labels, inDomain := strings.CutSuffix(name, strings.TrimPrefix(pattern, "*"))
	if !inDomain || labels == "" {
		return false
	}
	return depth == AnyLabels || !strings.Contains(labels, ".")
}

// HostPatterns returns the patterns that cover name with AnyLabels, from the most specific to the
// least: name itself, the wildcards, and "".
func HostPatterns(name string) []string {
	patterns := []string{name}
	for i, c := range name {
		if c == '.' {
			patterns = append(patterns, "*"+name[i:])
		}
	}
	return slices.Compact(append(patterns, ""))
}
