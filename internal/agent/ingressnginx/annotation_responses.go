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

// parseResponses must run after parseSnippets, whose answers come first.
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
	if err := p.addLocation(exactLocation("/", redirect)); err != nil {
		p.reject("app-root", err.Error())
	}
}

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
		p.response = &response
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

// answeringRule returns a rule without a path that answers with response. If that is a redirect, the rule
// has the access restrictions of the Ingress.
func (s *settings) answeringRule(response v1alpha1.Response) v1alpha1.RouteRule {
	if response.StatusCode >= http.StatusBadRequest {
		return v1alpha1.RouteRule{Response: &response}
	}
	if response.StatusCode < http.StatusMultipleChoices && !s.rejected {
		// Health checks and CORS preflights have no credentials.
		return v1alpha1.RouteRule{Response: &response, ResponseHeaders: s.rule.ResponseHeaders, CORS: s.rule.CORS}
	}

	rule := s.rule
	rule.Affinity = nil
	rule.Retry = nil
	rule.RequestHeaders = nil
	rule.ResponseRewrites = nil
	if !s.rejected {
		rule.Response = &response
	}
	return rule
}
