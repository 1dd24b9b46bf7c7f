package gatewaygraph

import (
	"cmp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// setRedirect converts a RequestRedirect. completeRedirects adds the defaults of each listener later.
func setRedirect(rule *v1alpha1.RouteRule, in *gwv1.HTTPRequestRedirectFilter) {
	setRewrite(rule, in.Hostname, in.Path)
	rule.Redirect = &v1alpha1.Redirect{
		Scheme:     ptr.Deref(in.Scheme, ""),
		Port:       ptr.Deref(in.Port, 0),
		StatusCode: int32(ptr.Deref(in.StatusCode, 302)),
	}
}

// completeRedirects returns a copy of rules for one listener. A redirect without a scheme gets the
// listener's scheme, and by default its port. The standard port of a scheme is omitted.
func completeRedirects(rules []v1alpha1.RouteRule, l *Listener) []v1alpha1.RouteRule {
	rules = slices.Clone(rules)
	for i, rule := range rules {
		if rule.Redirect == nil {
			continue
		}
		redirect := *rule.Redirect
		if redirect.Scheme == "" {
			redirect.Scheme = strings.ToLower(string(l.Protocol))
			redirect.Port = cmp.Or(redirect.Port, l.Port)
		}
		if redirect.Scheme == "http" && redirect.Port == 80 || redirect.Scheme == "https" && redirect.Port == 443 {
			redirect.Port = 0
		}
		rules[i].Redirect = &redirect
	}
	return rules
}
