package ingressnginx

import (
	"cmp"
	"math"
	"regexp"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/commalist"
)

const (
	maxOrigins = 64

	defaultCORSMethods = "GET, PUT, POST, DELETE, PATCH, OPTIONS"
	defaultCORSHeaders = "DNT, Keep-Alive, User-Agent, X-Requested-With, If-Modified-Since, Cache-Control, Content-Type, Range, Authorization"
	defaultCORSMaxAge  = 20 * 24 * 3600
)

var (
	nameListPattern = regexp.MustCompile(`^[\w.*, -]{1,1000}$`)
	originPattern   = regexp.MustCompile(`^(\*|null|[a-z][a-z0-9+.-]{0,19}://(\*\.)?[\w.-]{1,230}(:\d{1,5})?)$`)
)

// parseCORS reads enable-cors and the cors annotations, with the defaults of ingress-nginx. An invalid list of
// origins disables CORS.
func (p *parser) parseCORS() {
	// Take all annotations even if CORS is disabled, so that they do not count as unsupported.
	const nameList = "names separated by commas"
	originList := p.take("cors-allow-origin")
	methods := p.takeText("cors-allow-methods", nameListPattern, nameList)
	headers := p.takeText("cors-allow-headers", nameListPattern, nameList)
	exposed := p.takeText("cors-expose-headers", nameListPattern, nameList)
	credentials := p.takeBool("cors-allow-credentials", true)
	maxAge := p.takeInt("cors-max-age", intRange{max: math.MaxInt32, fallback: defaultCORSMaxAge})
	enabled := p.takeBool("enable-cors", false)
	if !enabled {
		return
	}

	origins := commalist.Split(cmp.Or(originList, "*"))
	if !validOrigins(origins) {
		p.problems.Add(clusterv1.ReasonInvalid,
			"CORS is disabled because the annotation %scors-allow-origin is invalid; list up to %d origins such as https://example.com",
			Prefix, maxOrigins)
		return
	}

	p.rule.CORS = &v1alpha1.CORS{
		Style:            v1alpha1.CORSIngress,
		AllowOrigins:     origins,
		AllowMethods:     cmp.Or(methods, defaultCORSMethods),
		AllowHeaders:     cmp.Or(headers, defaultCORSHeaders),
		ExposeHeaders:    exposed,
		AllowCredentials: credentials,
		MaxAgeSeconds:    int32(maxAge),
	}
}

func validOrigins(origins []string) bool {
	for _, origin := range origins {
		if !originPattern.MatchString(origin) {
			return false
		}
	}
	return len(origins) > 0 && len(origins) <= maxOrigins
}
