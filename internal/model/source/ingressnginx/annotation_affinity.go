package ingressnginx

import (
	"cmp"
	"math"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

var (
	affinityPattern     = regexp.MustCompile(`^cookie$`)
	affinityModePattern = regexp.MustCompile(`^(balanced|persistent)$`)
	loadBalancePattern  = regexp.MustCompile(`^(round_robin|ewma)$`)
	cookieNamePattern   = regexp.MustCompile(`^[\w.-]{1,128}$`)
	cookiePathPattern   = regexp.MustCompile(`^/[\w./~%-]{0,1000}$`)
	cookieDomainPattern = regexp.MustCompile(`^[A-Za-z0-9.-]{1,253}$`)
	sameSitePattern     = regexp.MustCompile(`^(?i:None|Lax|Strict)$`)
)

// parseAffinity reads the annotations that keep a client on one Pod. A session cookie wins over upstream-hash-by.
func (p *parser) parseAffinity() {
	cookie := p.takeSessionCookie()
	key := p.take("upstream-hash-by")
	if p.takeText("affinity", affinityPattern, "cookie") != "" {
		p.rule.Affinity = &v1alpha1.Affinity{Cookie: cookie}
		return
	}
	if key == "" {
		return
	}

	template, err := nginxTemplate(key)
	switch {
	case err != nil:
		p.reject("upstream-hash-by", err.Error())
	case len(template) > maxPath:
		p.reject("upstream-hash-by", "is too long; shorten it")
	default:
		p.rule.Affinity = &v1alpha1.Affinity{HashKey: template}
	}
}

// parseBalancing turns ewma, which prefers the Pods that have recently answered quickly, into its closest equivalent.
func (p *parser) parseBalancing() {
	switch p.takeText("load-balance", loadBalancePattern, "round_robin or ewma") {
	case "round_robin":
		p.backend.Balancing = &v1alpha1.Balancing{Algorithm: v1alpha1.BalancingRoundRobin}
	case "ewma":
		p.backend.Balancing = &v1alpha1.Balancing{Algorithm: v1alpha1.BalancingLeastRequest}
	}
}

// takeSessionCookie returns the cookie that the session-cookie annotations describe. It also runs without cookie
// affinity, so that they are not reported as unsupported.
func (p *parser) takeSessionCookie() *v1alpha1.AffinityCookie {
	// A client always stays on its Pod while that is ready, and then moves to another.
	p.takeText("affinity-mode", affinityModePattern, "balanced or persistent")
	p.takeBool("session-cookie-change-on-failure", false)

	seconds := intRange{max: math.MaxInt32}
	maxAge := p.takeInt("session-cookie-max-age", seconds)
	expires := p.takeInt("session-cookie-expires", seconds)
	cookie := &v1alpha1.AffinityCookie{
		Name:          cmp.Or(p.takeText("session-cookie-name", cookieNamePattern, "a cookie name"), "INGRESSCOOKIE"),
		Path:          p.takeText("session-cookie-path", cookiePathPattern, "a path"),
		Domain:        p.takeText("session-cookie-domain", cookieDomainPattern, "a domain"),
		MaxAgeSeconds: int32(cmp.Or(maxAge, expires)),
		Secure:        p.takeBool("session-cookie-secure", false),
	}
	if text := p.takeText("session-cookie-samesite", sameSitePattern, "None, Lax or Strict"); text != "" {
		cookie.SameSite = strings.ToUpper(text[:1]) + strings.ToLower(text[1:])
	}
	return cookie
}

// withCookiePath returns affinity for the rule of e. Without session-cookie-path, each path has its own cookie, so
// that two Services of a host do not overwrite each other's.
func withCookiePath(affinity *v1alpha1.Affinity, e entry) *v1alpha1.Affinity {
	if affinity == nil || affinity.Cookie == nil || affinity.Cookie.Path != "" || !isCookiePath(e) {
		return affinity
	}
	cookie := *affinity.Cookie
	cookie.Path = e.literalPath()
	return &v1alpha1.Affinity{Cookie: &cookie}
}

// isCookiePath reports whether browsers would return a cookie that has the path of e. Otherwise, it gets the path "/".
func isCookiePath(e entry) bool { return cookiePathPattern.MatchString(e.literalPath()) }
