package ingressnginx

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

const forwardedPrefixHeader = "X-Forwarded-Prefix"

var trailingPortPattern = regexp.MustCompile(`:[1-9]\d{0,4}$`)

// parseUpstreamHeaders reads upstream-vhost and x-forwarded-prefix, which set the headers Host and X-Forwarded-Prefix
// of the requests to the backends.
func (p *parser) parseUpstreamHeaders() {
	if host := p.take("upstream-vhost"); host != "" {
		if err := p.setUpstreamHost(host); err != nil {
			p.reject("upstream-vhost", err.Error()) // The request's own host could select another site of the backend.
		}
	}

	prefix := p.take("x-forwarded-prefix")
	if _, err := snippetHeader(forwardedPrefixHeader, prefix, unescapedTemplate); err != nil {
		p.ignore("x-forwarded-prefix", "a path such as /app, without references such as $1")
		return
	}
	p.forwardedPrefix = prefix
}

// addForwardedPrefix applies x-forwarded-prefix to rule. As in ingress-nginx, that needs a rewrite.
func (s *settings) addForwardedPrefix(rule *v1alpha1.RouteRule) {
	if s.forwardedPrefix == "" || rule.RewritePath == "" {
		return
	}
	header, _ := snippetHeader(forwardedPrefixHeader, s.forwardedPrefix, unescapedTemplate) // parseUpstreamHeaders has checked it.
	s.addRequestHeaders(rule, header)
}

// setUpstreamHost sets the Host header for the backends. The error completes a sentence about text.
func (s *settings) setUpstreamHost(text string) error {
	text = strings.ToLower(text)
	if slices.Contains(defaultRequestHeaders["host"], text) {
		return nil
	}

	example := &networkingv1.IngressServiceBackend{Name: "a", Port: networkingv1.ServiceBackendPort{Number: 80}}
	name := trailingPortPattern.ReplaceAllString(expandUpstreamHost(text, "a", example), "")
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return errors.New("has an invalid host; use a DNS name and an optional port, with no variables but $service_name, $namespace and $service_port")
	}
	s.upstreamHost = text
	return nil
}

// expandUpstreamHost returns the Host header for one backend: text, usually from upstream-vhost, with $service_name,
// $namespace and $service_port filled in. It returns "" if service is nil.
func expandUpstreamHost(text, namespace string, service *networkingv1.IngressServiceBackend) string {
	if text == "" || service == nil {
		return ""
	}

	host := nginxVariablePattern.ReplaceAllStringFunc(text, func(reference string) string {
		switch strings.Trim(reference, "${}") {
		case "service_name":
			return service.Name
		case "namespace":
			return namespace
		case "service_port":
			return strconv.Itoa(int(service.Port.Number))
		}
		return reference
	})
	return strings.TrimSuffix(host, ":0") // A named port has no number.
}
