package ingressnginx

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// maxRedirectLength is the Route schema's limit for the location of a response.
const maxRedirectLength = 2048

var (
	redirectTargetPattern = regexp.MustCompile(`^(?:https?://|/|\$)\S*$`)
	appRootPattern        = regexp.MustCompile(`^/[!-~]{0,1000}$`)
)

// parseResponses reads the annotations that answer with a redirect: temporal-redirect and permanent-redirect for all
// paths, and app-root for "/". It must run after parseSnippets, because a snippet's response takes precedence.
func (p *parser) parseResponses() {
	p.parseFixedRedirect("temporal-redirect", http.StatusFound)
	p.parseFixedRedirect("permanent-redirect", http.StatusMovedPermanently)

	root := p.takeText("app-root", appRootPattern, "a path such as /app")
	if root == "" || root == "/" {
		return
	}
	redirect, err := redirectResponse(http.StatusFound, "$scheme://$http_host"+root)
	if err != nil {
		p.ignore("app-root", "a path such as /app or /app$is_args$args")
		return
	}
	r := reply{response: redirect}
	if err := r.check(v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: "/"}); err != nil {
		p.reject("app-root", err.Error())
		return
	}
	p.appRoot = &r
}

// parseFixedRedirect reads the annotation name, which redirects all requests of the Ingress to one URL, and name-code
// for the status. An earlier response for all requests takes precedence.
func (p *parser) parseFixedRedirect(name string, defaultStatus int) {
	status := p.takeInt(name+"-code", intRange{min: 300, max: 308, fallback: defaultStatus})
	target := p.take(name)
	if target == "" {
		return
	}

	response, err := redirectResponse(status, target)
	if err != nil {
		p.reject(name, err.Error()) // Without the redirect, clients would reach the backend.
		return
	}
	if p.response == nil {
		p.response = &reply{response: response}
	}
}

// redirectResponse converts a target with nginx variables. The error completes a sentence about it.
func redirectResponse(status int, target string) (v1alpha1.Response, error) {
	template, err := unescapedTemplate(target)
	if err != nil {
		return v1alpha1.Response{}, err
	}
	template = v1alpha1.Template(strings.ReplaceAll(string(template), "${host}:${port}", "${header.host}"))
	if strings.Contains(string(template), "${port}") {
		return v1alpha1.Response{}, errors.New("has a variable for the port; use $http_host, which includes the port")
	}
	if !redirectTargetPattern.MatchString(target) || len(template) > maxRedirectLength {
		return v1alpha1.Response{}, errors.New("has an invalid target; use a URL of at most 2,000 characters, such as https://example.com/")
	}
	return v1alpha1.Response{StatusCode: int32(status), Location: template}, nil
}

// appRootRules returns the rule for app-root on a host with the given paths, if there is one. If several Ingresses
// of a host have that annotation, the one with the longest path wins.
func (s *settings) appRootRules(paths []entry) []v1alpha1.RouteRule {
	if s.appRoot == nil {
		return nil
	}

	longest := 0
	for _, e := range paths {
		if !e.isDefaultBackend() {
			longest = max(longest, min(len(e.path), maxPath))
		}
	}
	root := &v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: "/", Rank: int32(rankAppRoot + longest)}
	return []v1alpha1.RouteRule{s.serverReplyRule(*s.appRoot, root)}
}
