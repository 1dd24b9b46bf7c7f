package ingress

import (
	"cmp"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/diag"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const nginxPrefix = "nginx.ingress.kubernetes.io/"

// These patterns also keep values within the limits of the Route schema.
var (
	rewritePattern     = regexp.MustCompile(`^/([\w/.~%:@!&'()*+,;=-]|\$[1-9])*$`)
	tokenPattern       = regexp.MustCompile(`^[\w.-]{1,256}$`)
	valuePattern       = regexp.MustCompile(`^[ -~]{1,1000}$`)
	headerListPattern  = regexp.MustCompile(`^[\w.*, -]{1,1000}$`)
	originPattern      = regexp.MustCompile(`^(\*|[a-z][a-z0-9+.-]{0,19}://(\*\.)?[\w.-]{1,230}(:\d{1,5})?)$`)
	sizePattern        = regexp.MustCompile(`^(?i)(\d{1,15}|\d{1,9}[kmg])$`)
	annotatedProtocols = map[string]v1alpha1.BackendProtocol{
		"HTTP": v1alpha1.BackendHTTP, "HTTPS": v1alpha1.BackendHTTPS, "GRPC": v1alpha1.BackendHTTP2, "GRPCS": v1alpha1.BackendHTTP2TLS,
	}
)

// settings holds the meaning of an Ingress's ingress-nginx annotations.
type settings struct {
	// rule has the fields that all rules of the Ingress share.
	rule                    v1alpha1.RouteRule
	redirect, forceRedirect bool
	regex, passthrough      bool
	rewrite                 string
	protocol                v1alpha1.BackendProtocol
	connectTimeout          *metav1.Duration
	// splits divides requests between a canary and its main Ingress. The first match wins.
	splits []split
	// rejected is true if no request may reach a backend.
	rejected bool
	problems problems
}

// split selects the requests that go to a canary, or that must stay with the main Ingress.
type split struct {
	headers []v1alpha1.HeaderMatch
	percent int32
	toMain  bool
}

// parser consumes annotations, so that the unsupported ones remain.
type parser struct {
	settings
	values map[string]string
}

func isCanary(ing *networkingv1.Ingress) bool {
	yes, _ := strconv.ParseBool(strings.TrimSpace(ing.Annotations[nginxPrefix+"canary"]))
	return yes
}

func parseAnnotations(annotations map[string]string) settings {
	p := &parser{values: map[string]string{}}
	for key, value := range annotations {
		if name, ok := strings.CutPrefix(key, nginxPrefix); ok {
			p.values[name] = strings.TrimSpace(value)
		}
	}
	p.redirect, p.forceRedirect = p.flag("ssl-redirect", true), p.flag("force-ssl-redirect", false)
	p.passthrough, p.rewrite = p.flag("ssl-passthrough", false), p.take("rewrite-target")
	p.regex = p.flag("use-regex", false) || p.rewrite != ""
	// Without the rewrite, clients could reach paths of the backend that it hides.
	if p.rewrite != "" && (!rewritePattern.MatchString(p.rewrite) || len(p.rewrite) > maxPath) {
		p.reject("rewrite-target", "is not a plain path; start it with a slash, as in /v1/$2, without a query or nginx variables")
	}
	if text := p.take("backend-protocol"); text != "" {
		if p.protocol = annotatedProtocols[strings.ToUpper(text)]; p.protocol == "" {
			p.ignore("backend-protocol", "HTTP, HTTPS, GRPC or GRPCS")
		}
	}
	p.rule.MaxBodyBytes = parseSize(p.text("proxy-body-size", sizePattern, "a size such as 8m"))
	const maxConnect, maxIdle = 600, 720 * 3600
	p.connectTimeout = seconds(p.number("proxy-connect-timeout", 0, 1, maxConnect))
	p.rule.IdleTimeout = seconds(max(p.number("proxy-read-timeout", 0, 1, maxIdle), p.number("proxy-send-timeout", 0, 1, maxIdle)))
	p.sourceRanges("allowlist-source-range")
	p.sourceRanges("whitelist-source-range")
	p.cors()
	p.canary()

	var unsupported []string
	for _, name := range slices.Sorted(maps.Keys(p.values)) {
		if strings.HasPrefix(name, "auth-") || strings.HasPrefix(name, "denylist-") || strings.HasSuffix(name, "-snippet") {
			p.reject(name, "may restrict access and is not supported; enforce the restriction in the application, then remove the annotation")
		} else {
			unsupported = append(unsupported, nginxPrefix+name)
		}
	}
	if len(unsupported) > 0 {
		p.problems.add(service.ReasonSettingIgnored, "Unsupported annotations have no effect; remove %s", diag.List(unsupported, 10))
	}
	return p.settings
}

func (s *settings) reject(name, why string) {
	s.rejected = true
	s.problems.add(ReasonIngressRejected, "The Ingress answers with status 503 because the annotation %s%s %s", nginxPrefix, name, why)
}

func (p *parser) ignore(name, want string) {
	p.problems.add(service.ReasonSettingIgnored, "The annotation %s%s is ignored because its value is invalid; use %s", nginxPrefix, name, want)
}

func (p *parser) take(name string) string {
	defer delete(p.values, name)
	return p.values[name]
}

func (p *parser) text(name string, valid *regexp.Regexp, want string) string {
	text := p.take(name)
	if text != "" && !valid.MatchString(text) {
		p.ignore(name, want)
		return ""
	}
	return text
}

func (p *parser) flag(name string, unset bool) bool {
	value, err := strconv.ParseBool(cmp.Or(p.take(name), strconv.FormatBool(unset)))
	if err != nil {
		p.ignore(name, `"true" or "false"`)
		return unset
	}
	return value
}

func (p *parser) number(name string, unset, least, most int) int {
	text := p.take(name)
	if n, err := strconv.Atoi(text); err == nil && n >= least && n <= most {
		return n
	}
	if text != "" {
		p.ignore(name, "a number from "+strconv.Itoa(least)+" to "+strconv.Itoa(most))
	}
	return unset
}

func seconds(n int) *metav1.Duration {
	if n == 0 {
		return nil
	}
	return &metav1.Duration{Duration: time.Duration(n) * time.Second}
}

// parseSize converts text that matches sizePattern to bytes. It returns 0 for "".
func parseSize(text string) int64 {
	text = strings.ToLower(text)
	digits := strings.TrimRight(text, "kmg")
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n << map[string]int{"k": 10, "m": 20, "g": 30}[text[len(digits):]]
}

func (p *parser) sourceRanges(name string) {
	text := p.take(name)
	if text == "" {
		return
	}
	var ranges []string
	for _, item := range service.SplitList(text) {
		prefix, err := netip.ParsePrefix(item)
		if a, addrErr := netip.ParseAddr(item); addrErr == nil {
			prefix, err = a.Prefix(a.BitLen())
		}
		if err != nil || prefix.Addr().Is4In6() {
			p.reject(name, "has the invalid range "+strconv.Quote(item)+"; use CIDRs such as 192.0.2.0/24")
			return
		}
		ranges = append(ranges, prefix.Masked().String())
	}
	slices.Sort(ranges)
	switch ranges = slices.Compact(ranges); {
	case len(ranges) == 0 || len(ranges) > maxItems:
		p.reject(name, "must list 1 to 256 ranges")
	case p.passthrough:
		p.reject(name, "cannot be enforced with ssl-passthrough; remove one of the two")
	case p.rule.SourceRanges != nil && !slices.Equal(p.rule.SourceRanges, ranges):
		p.reject(name, "differs from allowlist-source-range; remove one of the two")
	default:
		p.rule.SourceRanges = ranges
	}
}

func (p *parser) cors() {
	const list = "names separated by commas"
	c := &v1alpha1.CORS{
		AllowOrigins:     service.SplitList(cmp.Or(p.take("cors-allow-origin"), "*")),
		AllowMethods:     cmp.Or(p.text("cors-allow-methods", headerListPattern, list), "GET, PUT, POST, DELETE, PATCH, OPTIONS"),
		AllowHeaders:     cmp.Or(p.text("cors-allow-headers", headerListPattern, list), "Authorization, Cache-Control, Content-Type, DNT, If-Modified-Since, Keep-Alive, Range, User-Agent, X-Requested-With"),
		ExposeHeaders:    p.text("cors-expose-headers", headerListPattern, list),
		AllowCredentials: p.flag("cors-allow-credentials", true),
		MaxAgeSeconds:    int32(p.number("cors-max-age", 20*24*3600, 0, 1<<31-1)),
	}
	// Browsers send no credentials to a server that answers "*". A proxy that echoes the request's
	// origin instead must not widen that.
	c.AllowCredentials = c.AllowCredentials && !slices.Contains(c.AllowOrigins, "*")
	switch n := len(c.AllowOrigins); {
	case !p.flag("enable-cors", false):
	case n == 0 || n > 64 || slices.ContainsFunc(c.AllowOrigins, func(o string) bool { return !originPattern.MatchString(o) }):
		p.problems.add(clusterv1.ReasonInvalid, "CORS is disabled because the annotation %scors-allow-origin is invalid; list up to 64 origins such as https://example.com", nginxPrefix)
	default:
		p.rule.CORS = c
	}
}

func (p *parser) canary() {
	p.flag("canary", false) // Only validate it; see isCanary.
	match := func(name, value string, regex, toMain bool) {
		p.splits = append(p.splits, split{headers: []v1alpha1.HeaderMatch{{Name: name, Value: value, RegularExpression: regex}}, toMain: toMain})
	}
	header := p.text("canary-by-header", tokenPattern, "a header name")
	value := p.text("canary-by-header-value", valuePattern, "up to 1,000 ASCII characters")
	pattern := p.text("canary-by-header-pattern", valuePattern, "up to 1,000 ASCII characters")
	switch {
	case header == "":
	case value != "":
		match(header, value, false, false)
	case pattern == "":
		match(header, "always", false, false)
		match(header, "never", false, true)
	default:
		if re := wrapRegex(".*", pattern); re != nil {
			match(header, re.String(), true, false)
		} else {
			p.ignore("canary-by-header-pattern", "a regular expression in RE2 syntax")
		}
	}
	if cookie := p.text("canary-by-cookie", tokenPattern, "a cookie name"); cookie != "" {
		match("cookie", `(?:.*; *)?`+regexp.QuoteMeta(cookie)+`=always(?:;.*)?`, true, false)
		match("cookie", `(?:.*; *)?`+regexp.QuoteMeta(cookie)+`=never(?:;.*)?`, true, true)
	}
	total := p.number("canary-weight-total", 100, 1, 1_000_000)
	if weight := p.number("canary-weight", 0, 0, total); weight > 0 {
		p.splits = append(p.splits, split{percent: int32(max(1, weight*100/total))})
	}
	// The main Ingress gets the remaining requests anyway.
	for len(p.splits) > 0 && p.splits[len(p.splits)-1].toMain {
		p.splits = p.splits[:len(p.splits)-1]
	}
}

// wrapRegex returns an expression that matches prefix, pattern and then anything. It returns nil if
// pattern is invalid.
func wrapRegex(prefix, pattern string) *regexp.Regexp {
	if _, err := regexp.Compile(pattern); err != nil {
		return nil // The added group could balance stray parentheses.
	}
	re, _ := regexp.Compile(prefix + "(?:" + pattern + ").*")
	return re
}

// inherit returns the settings for a canary with the settings own. Only the splits are the canary's,
// so that it cannot bypass the restrictions of the main Ingress.
func inherit(main, own settings, mainName string) settings {
	s := main
	s.rule.Canary = true
	s.splits, s.problems, s.rejected = own.splits, own.problems, main.rejected || own.rejected
	if main.rejected {
		s.problems.add(ReasonIngressRejected, "The Ingress answers with status 503 because its main Ingress %s is rejected; see the events of that Ingress", mainName)
	}
	if own.rule.SourceRanges != nil && !slices.Equal(own.rule.SourceRanges, main.rule.SourceRanges) {
		s.reject("canary", "makes it use the source ranges of Ingress "+mainName+", which differ from its own; remove its own")
	}
	return s
}
