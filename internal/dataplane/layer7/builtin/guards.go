package builtin

import (
	"net/url"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

var (
	validHost = regexp.MustCompile("^" + lb.HostnamePattern + lb.PortPattern + "$")
	shortHost = regexp.MustCompile("^" + lb.HostLengthPattern + "$")
)

func isValidHost(host string) bool { return shortHost.MatchString(host) && validHost.MatchString(host) }

// step is an lb.Step that is ready to match requests.
type step struct {
	lb.Step
	// expression is set for a guard other than lb.GuardDotSegments.
	expression *regexp.Regexp
}

// compileHosts returns the steps of each host. It takes those of unchanged hosts from previous.
func compileHosts(hosts []*lb.Host, previous map[*lb.Host][]step) map[*lb.Host][]step {
	compiled := make(map[*lb.Host][]step, len(hosts))
	for _, h := range hosts {
		steps, unchanged := previous[h]
		if !unchanged {
			steps = compileSteps(h)
		}
		compiled[h] = steps
	}
	return compiled
}

// compileSteps returns a host's rules and guards in the order of evaluation. It compiles the guards' regular
// expressions once per configuration, so that requests only have to match them. A guard whose expression does
// not compile refuses all requests, because skipping it would let other spellings of a path avoid a
// restriction.
func compileSteps(h *lb.Host) (steps []step) {
	for _, s := range h.Steps(lb.EscapedPaths) {
		compiled := step{Step: s}
		if s.Guard != lb.NoGuard && s.Guard != lb.GuardDotSegments {
			// A guard without an expression refuses all requests.
			compiled.expression, _ = regex.CompileAccepted(s.Path)
		}
		steps = append(steps, compiled)
	}
	return steps
}

// matches reports whether the step, a rule or a guard, applies to a request's path. A guard sees the path with
// most escapes intact, because it must detect the spellings that would avoid a restriction. A guard whose
// expression did not compile matches every path, and so fails closed.
func (s step) matches(u *url.URL) bool {
	if s.Guard == lb.NoGuard {
		return matchesPath(s.Rule, u.Path)
	}

	path := lb.DecodeAlphanumerics(u.EscapedPath())
	if s.Guard == lb.GuardDotSegments {
		return lb.HidesDotSegment(path)
	}
	return s.expression == nil || s.expression.MatchString(path)
}

// withoutFinalDot removes the dot at the end of the name in a Host header.
func withoutFinalDot(host string) string {
	if strings.HasPrefix(host, "[") {
		return host
	}
	name, _, _ := strings.Cut(host, ":")
	return strings.TrimSuffix(name, ".") + host[len(name):]
}
