//go:build e2e

package recorded

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// exceptions recognizes the mismatches that each row of the table describes.
var exceptions = map[ingressnginx.DifferenceID]func(mismatch) bool{
	ingressnginx.DifferenceCORSDetails: func(m mismatch) bool {
		if !m.has("enable-cors", "true") {
			return false
		}
		if m.Method == http.MethodOptions && m.want.Status == http.StatusNoContent {
			if m.Headers["Access-Control-Request-Method"] != "" {
				return m.field == fieldOutcome && m.got.outcome() == "200"
			}
			// Another request must get the answer of any other method, which only an open path makes certain.
			return m.field == fieldOutcome && (m.got.application() == "") == m.isRestricted()
		}
		onlyForPreflights := m.is(partyClient, "access-control-allow-methods", "access-control-allow-headers", "access-control-max-age")
		return (onlyForPreflights && m.gotValue == "") || (m.is(partyClient, "vary") && m.wantValue == "")
	},
	ingressnginx.DifferenceAuthenticatorHeaders: func(m mismatch) bool {
		hasPort := m.field == "host" && strings.HasPrefix(m.gotValue, m.wantValue+":")
		lacksSender := m.field == "x-sent-from" && m.gotValue == ""
		return m.party == roleAuth && (hasPort || lacksSender || m.isProxyHeader())
	},
	ingressnginx.DifferenceAnswerHeaders: func(m mismatch) bool {
		if m.party != partyClient || m.got.application() != "" && m.got.Service != roleErrors {
			return false
		}
		isAdded, isLost := m.wantValue == "", m.gotValue == ""
		switch {
		case m.field == "strict-transport-security":
			return isAdded || isLost && m.got.Status == http.StatusRequestEntityTooLarge
		case m.field == "www-authenticate":
			return isLost && m.got.outcome() != "401"
		case m.field == "vary":
			return isAdded
		case strings.HasPrefix(m.field, "access-control-"):
			return isAdded && m.got.Status == http.StatusRequestEntityTooLarge && m.allowsOrigin()
		case m.field == "set-cookie":
			return isAdded && m.gotValue == m.got.authenticatorCookie()
		}
		return (isAdded || isLost) && (m.has("configuration-snippet", m.field) || m.has("server-snippet", m.field))
	},
	ingressnginx.DifferenceOriginalForwardedHost: func(m mismatch) bool {
		return m.field == "x-original-forwarded-host" && m.gotValue == ""
	},
	ingressnginx.DifferenceLocationSpelling: func(m mismatch) bool {
		want, got := m.destination(m.wantValue), m.destination(m.gotValue)
		if !m.is(partyClient, "location") || got == m.destination(m.URI) {
			return false
		}
		keepsSlash := strings.HasSuffix(m.path(), "/") && strings.Replace(got, m.path(), strings.TrimSuffix(m.path(), "/"), 1) == want
		return got == want || keepsSlash
	},
	ingressnginx.DifferenceUnmatchedPaths: func(m mismatch) bool {
		return m.got.outcome() == "404" && m.want.application() == "" && m.want.Status != http.StatusOK && !m.matchesAnyPath()
	},
	ingressnginx.DifferenceErrorPageRequest: func(m mismatch) bool {
		if m.is(partyClient, "set-cookie") {
			return m.got.Service == roleErrors && m.gotValue == "" && m.has("affinity", "cookie")
		}
		isGet := m.field == fieldMethod && m.gotValue == http.MethodGet
		lacksPassword := m.field == "authorization" && m.gotValue == ""
		hasOneID := m.field == "x-request-id" && m.wantValue == m.gotValue+"\n"+m.gotValue
		return m.party == roleErrors && (isGet || m.field == fieldBody || lacksPassword || hasOneID || m.isProxyHeader())
	},
	ingressnginx.DifferenceRefusalOrder: func(m mismatch) bool {
		var isAllowed bool
		switch m.want.Status {
		case http.StatusPermanentRedirect: // Nobody may be asked to log in without HTTPS.
			isAllowed = m.got.Status == http.StatusForbidden
		case http.StatusRequestEntityTooLarge:
			isAllowed = m.got.Status == http.StatusForbidden || m.got.Status == http.StatusUnauthorized ||
				m.got.Status == http.StatusPermanentRedirect || m.got.Status == http.StatusFound && m.has("auth-signin", "")
		}
		asksFirst := m.field == fieldServices && m.want.Status == http.StatusRequestEntityTooLarge && m.gotValue == roleAuth
		return m.party == partyClient && m.got.application() == "" && (m.field == fieldOutcome && isAllowed || asksFirst)
	},
	ingressnginx.DifferenceServerAddHeader: func(m mismatch) bool {
		return m.party == partyClient && m.wantValue == "" && m.has("server-snippet", "add_header "+m.field)
	},
	ingressnginx.DifferenceJoinedHeaders: func(m mismatch) bool {
		return m.field != "set-cookie" && strings.ReplaceAll(m.wantValue, "\n", ",") == m.gotValue
	},
	ingressnginx.DifferenceCookieDomain: func(m mismatch) bool {
		withoutDot := strings.ReplaceAll(m.wantValue, "domain=.", "domain=")
		return m.is(partyClient, "set-cookie") && withoutDot != m.wantValue && withMaxAge(withoutDot) == m.gotValue
	},
	ingressnginx.DifferenceCookieLifetime: func(m mismatch) bool {
		return m.is(partyClient, "set-cookie") && withMaxAge(m.wantValue) == m.gotValue
	},
	ingressnginx.DifferenceFraming: func(m mismatch) bool {
		if m.field != fieldBody || m.party == partyClient {
			return false
		}
		return (m.wantValue == "none 0" && m.gotValue == "length 0") || (m.streams() && m.gotValue == "chunked "+strconv.Itoa(m.Body))
	},
	ingressnginx.DifferenceNormalizedPaths: func(m mismatch) bool {
		return !strings.Contains(m.URI, "//") && m.hasNormalizedPath()
	},
	ingressnginx.DifferenceRepeatedSlashes: func(m mismatch) bool {
		return strings.Contains(m.URI, "//") && m.hasNormalizedPath()
	},

	// The check must name the remaining rows.
	ingressnginx.DifferenceSpellings: func(m mismatch) bool {
		isUnusual := strings.ToLower(m.path()) != m.path() || strings.ContainsAny(m.path(), "%;") || m.addsSlashToExactPath()
		return m.field == fieldOutcome && m.got.Status == http.StatusForbidden && m.got.application() == "" && isUnusual
	},
	ingressnginx.DifferenceAliasRedirect: func(m mismatch) bool {
		return m.field == fieldOutcome && m.want.Status == http.StatusPermanentRedirect && m.Scheme == "http" && m.has("server-alias", m.Host)
	},
	ingressnginx.DifferenceLostLength: func(m mismatch) bool {
		return m.is(partyBackend, fieldBody) && m.Chunked && m.gotValue == "chunked "+strconv.Itoa(m.Body)
	},
	ingressnginx.DifferenceSlashRedirect: func(m mismatch) bool {
		return m.got.Status == http.StatusTemporaryRedirect && strings.Contains(m.path(), "//")
	},
	ingressnginx.DifferenceRewrittenEscapes: func(m mismatch) bool {
		return m.field == fieldURI && strings.ReplaceAll(m.gotValue, "%2F", "/") == m.wantValue
	},
	ingressnginx.DifferenceRestrictedRedirect: func(m mismatch) bool {
		return m.want.Status/100 == 3 && len(m.want.Seen) == 0 && m.got.application() == ""
	},
	ingressnginx.DifferenceUploadErrorPage: func(m mismatch) bool {
		return m.Body > 0 && m.want.Service == roleErrors && m.got.Service == ""
	},
	ingressnginx.DifferenceCustomErrorsWithoutService: func(m mismatch) bool {
		return m.want.outcome() == "404" && m.got.Status >= http.StatusBadRequest
	},
	ingressnginx.DifferenceErrorPageWithOtherHost: func(m mismatch) bool {
		return m.want.Service == roleErrors && m.got.Status >= http.StatusBadRequest
	},
	ingressnginx.DifferenceCanaryErrorPage: func(m mismatch) bool {
		return m.want.Service == "canary" && m.got.Service == roleErrors
	},
	ingressnginx.DifferenceUnusedForwardedPrefix: func(m mismatch) bool {
		return m.is(partyBackend, "x-forwarded-prefix") && m.gotValue == ""
	},
	ingressnginx.DifferenceDeniedDespiteSatisfy: func(m mismatch) bool {
		return m.got.Status == http.StatusForbidden && m.is(partyClient, fieldOutcome, fieldServices)
	},
	ingressnginx.DifferenceAnswerOutsidePath: func(m mismatch) bool {
		return m.field == fieldOutcome && m.got.application() == "" && m.has("configuration-snippet", path.Dir(m.path()))
	},
	ingressnginx.DifferenceCookiePath: func(m mismatch) bool { return m.field == "set-cookie" || m.field == "cookie" },
}

// explain returns the row that excuses m, or the zero value. It prefers a harmless one.
func explain(m mismatch, named sets.Set[ingressnginx.DifferenceID]) (found ingressnginx.Difference) {
	for _, id := range slices.Sorted(maps.Keys(exceptions)) {
		row := ingressnginx.LookUpDifference(id)
		switch {
		case !exceptions[id](m):
		case row.Impact == ingressnginx.ImpactHarmless:
			return row
		case named.Has(id):
			found = row
		}
	}
	return found
}

func (m mismatch) is(party string, fields ...string) bool {
	return m.party == party && slices.Contains(fields, m.field)
}

// isProxyHeader reports whether Fairlead has set one of the headers that describe the client's request, to its true value.
func (m mismatch) isProxyHeader() bool {
	want, isKnown := map[string]string{
		"x-forwarded-host":         m.Host,
		"x-forwarded-port":         map[string]string{"http": "80", "https": "443"}[m.Scheme],
		"x-forwarded-proto":        m.Scheme,
		"x-forwarded-scheme":       m.Scheme,
		"x-scheme":                 m.Scheme,
		"x-real-ip":                clientPlaceholder,
		"x-original-forwarded-for": m.Headers["X-Forwarded-For"],
		"x-original-uri":           m.URI,
	}[m.field]

	switch {
	case m.party == roleErrors && m.field == "x-original-forwarded-for": // The first pass has replaced the client's claim.
		want = clientPlaceholder
	case m.field == "x-original-uri" && m.gotValue != want:
		want = strings.Replace(want, m.path(), path.Clean(m.path()), 1)
	}
	return isKnown && m.gotValue != "" && m.gotValue == want
}

// hasNormalizedPath reports whether a backend got the path without dot segments, repeated slashes and needless escapes.
func (m mismatch) hasNormalizedPath() bool {
	unescaped, err := url.PathUnescape(m.path())
	if err != nil || m.party == partyClient || strings.Contains(m.path(), "%2F") {
		return false
	}
	return strings.Replace(m.wantValue, m.path(), path.Clean(unescaped), 1) == m.gotValue
}

func (x exchange) path() string {
	requested, _, _ := strings.Cut(x.URI, "?")
	return requested
}

// destination returns the URL for a Location header, without a standard port and repeated slashes.
func (x exchange) destination(location string) string {
	if strings.HasPrefix(location, "/") {
		location = x.Scheme + "://" + x.Host + location
	}
	target, err := url.Parse(location)
	if err != nil {
		return location
	}

	target.Host = strings.TrimSuffix(strings.TrimSuffix(target.Host, ":80"), ":443")
	target.Path = strings.ReplaceAll(cmp.Or(target.Path, "/"), "//", "/")
	return target.String()
}

// isRestricted reports whether an Ingress of the case can refuse or redirect the request.
func (x exchange) isRestricted() bool {
	return x.has("auth-url", "") || x.has("auth-type", "") || x.has("allowlist-source-range", "") || x.has("whitelist-source-range", "")
}

// allowsOrigin reports whether a CORS header is one that the Ingress asks for.
func (m mismatch) allowsOrigin() bool {
	if m.field != "access-control-allow-origin" {
		return m.has("enable-cors", "true")
	}
	return m.has("enable-cors", "true") && (m.has("cors-allow-origin", m.gotValue) || !m.has("cors-allow-origin", ""))
}

// authenticatorCookie returns the cookie that the authenticator sets when it is asked to, or "".
func (a answer) authenticatorCookie() string {
	for _, seen := range a.Seen {
		if seen.Service == roleAuth && seen.Headers["x-test-auth"] == "refresh" {
			return "token=new; path=/"
		}
	}
	return ""
}

// addsSlashToExactPath reports whether the request is for an Exact path with a further slash.
func (x exchange) addsSlashToExactPath() bool {
	for _, ing := range x.ingresses {
		for _, rule := range ing.Spec.Rules {
			for _, p := range rule.HTTP.Paths {
				if *p.PathType == networkingv1.PathTypeExact && p.Path+"/" == x.path() {
					return true
				}
			}
		}
	}
	return false
}

// has reports whether the value of an annotation contains text in any Ingress of the case, apart from letter case.
func (x exchange) has(annotation, text string) bool {
	return slices.ContainsFunc(x.ingresses, func(ing *networkingv1.Ingress) bool {
		value, found := ing.Annotations[ingressnginx.Prefix+annotation]
		return found && strings.Contains(strings.ToLower(value), text)
	})
}

// streams reports whether the request has a body that the Ingress may have asked not to buffer.
func (x exchange) streams() bool { return x.Chunked && x.has("proxy-request-buffering", "off") }

// matchesAnyPath reports whether the request is certainly for a path of an Ingress, or is redirected to one.
func (x exchange) matchesAnyPath() bool {
	for _, ing := range x.ingresses {
		for _, rule := range ing.Spec.Rules {
			for _, p := range rule.HTTP.Paths {
				pattern := "^" + p.Path + "(/|$)"
				if *p.PathType == networkingv1.PathTypeExact {
					pattern = "^" + p.Path + "$"
				} else if strings.HasSuffix(p.Path, "/") {
					pattern = "^" + p.Path
				}
				if regexp.MustCompile(pattern).MatchString(x.path()) {
					return true
				}
			}
		}
	}
	addsSlash := strings.HasSuffix(x.want.Headers["location"], x.Host+x.path()+"/")
	return addsSlash || (x.path() == "/" && x.has("app-root", ""))
}

var expiry = regexp.MustCompile(`^expires=(\d+)h$`)

// withMaxAge replaces the attribute Expires of normalized cookies with the equivalent Max-Age.
func withMaxAge(header string) string {
	cookies := strings.Split(header, "\n")
	for i, cookie := range cookies {
		parts := strings.Split(cookie, "; ")
		for j, attribute := range parts {
			if match := expiry.FindStringSubmatch(attribute); match != nil {
				hours, _ := strconv.Atoi(match[1])
				parts[j] = "max-age=" + strconv.Itoa(hours*3600)
			}
		}
		slices.Sort(parts[1:])
		cookies[i] = strings.Join(slices.Compact(parts), "; ")
	}
	return strings.Join(cookies, "\n")
}
