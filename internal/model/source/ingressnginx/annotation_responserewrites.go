package ingressnginx

import (
	"errors"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
)

// These are limits of the Route schema.
const (
	maxResponseRewrites      = 8
	maxResponseRewriteLength = 512
)

var errResponseRewrite = errors.New("has unsupported arguments; give a text and its replacement, " +
	"without regular expressions, and with no variables but $scheme, $host and $http_host")

// parseResponseRewrites only warns about a value that it cannot apply, because no protection is lost.
func (p *parser) parseResponseRewrites() {
	from, to := p.take("proxy-redirect-from"), p.take("proxy-redirect-to")
	// As in ingress-nginx, one annotation has no effect without the other. "default" matches no real URL there.
	if from != "" && from != "off" && from != "default" && to != "" && to != "off" {
		p.parseResponseRewrite("proxy-redirect-from", lb.RewriteLocation, from+" "+to)
	}
	p.parseResponseRewrite("proxy-cookie-domain", lb.RewriteCookieDomain, p.take("proxy-cookie-domain"))
	p.parseResponseRewrite("proxy-cookie-path", lb.RewriteCookiePath, p.take("proxy-cookie-path"))
}

// parseResponseRewrite applies an annotation such as proxy-cookie-path, which replaces text in the Location or
// Set-Cookie header of responses. arguments has nginx syntax, such as "/old /new". An invalid value is a warning.
func (p *parser) parseResponseRewrite(name string, target lb.RewriteTarget, arguments string) {
	if arguments == "" {
		return
	}

	err := errResponseRewrite
	if directives, _ := parseDirectives("rewrite " + arguments + ";"); len(directives) == 1 {
		err = p.addResponseRewrite(target, directives[0].args)
	}
	if err != nil {
		p.problems.Add(feedback.ReasonSettingIgnored, "The annotation %s%s is ignored because it %v", Prefix, name, err)
	}
}

// addResponseRewrite adds a replacement of text in the Location or Set-Cookie header of responses. args are those of
// nginx's proxy_redirect, proxy_cookie_path or proxy_cookie_domain: a text and its replacement, or "off".
func (s *settings) addResponseRewrite(target lb.RewriteTarget, args []string) error {
	if slices.Equal(args, []string{"off"}) {
		return nil
	}
	if len(args) != 2 || strings.HasPrefix(args[0], "~") || len(s.rule.ResponseRewrites) >= maxResponseRewrites {
		return errResponseRewrite
	}

	// An error leaves the template empty.
	from, _ := nginxTemplate(args[0])
	to, _ := nginxTemplate(args[1])
	if from == "" || to == "" || max(len(from), len(to)) > maxResponseRewriteLength {
		return errResponseRewrite
	}

	rewrites := append(slices.Clip(s.rule.ResponseRewrites), v1alpha1.ResponseRewrite{Target: string(target), From: from, To: to})
	if err := checkActions(v1alpha1.RouteRule{ResponseRewrites: rewrites}); err != nil {
		return errResponseRewrite
	}
	s.rule.ResponseRewrites = rewrites
	return nil
}
