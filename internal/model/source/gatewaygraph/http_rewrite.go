package gatewaygraph

import (
	"cmp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// setRewrite converts the hostname and path of a URLRewrite or RequestRedirect. Both may be nil.
func setRewrite(rule *v1alpha1.RouteRule, hostname *gwv1.PreciseHostname, path *gwv1.HTTPPathModifier) {
	rule.RewriteHostname = string(ptr.Deref(hostname, ""))
	if path == nil {
		return
	}
	// An empty replacement means "/" in Gateway API, but no rewrite in a Route.
	if path.ReplaceFullPath != nil {
		rule.RewritePath = cmp.Or(*path.ReplaceFullPath, "/")
	} else if path.ReplacePrefixMatch != nil {
		rule.RewritePrefix = cmp.Or(*path.ReplacePrefixMatch, "/")
	}
}
