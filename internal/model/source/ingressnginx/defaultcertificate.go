package ingressnginx

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// RedirectsWithoutTLS reports whether host sends clients to HTTPS although no Ingress has it in spec.tls. Those
// clients then depend on a default certificate, so callers check that there is one. It ignores a generated
// hostname that is an alias of another host, because the Ingress does not list it.
func (in Input) RedirectsWithoutTLS(host v1alpha1.VirtualHost) bool {
	if in.Canary != nil || len(host.Hostnames) == 0 || len(host.Passthrough) > 0 {
		return false
	}
	name := host.Hostnames[0]
	isExtra := name == in.Hostname && host.AliasOf != "" && host.AliasOf != v1alpha1.AliasOfUnlistedHosts
	redirects := slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.RedirectToHTTPS })
	return redirects && !isExtra && !in.usesTLS(name)
}
