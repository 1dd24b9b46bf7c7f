package gatewaygraph

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// setCORS converts a CORS filter. In Gateway API, a wildcard in an origin stands for any number of
// labels, and no preflight request reaches the backend.
func setCORS(rule *v1alpha1.RouteRule, in *gwv1.HTTPCORSFilter) {
	rule.CORS = &v1alpha1.CORS{
		AllowOrigins:        toStrings(in.AllowOrigins),
		WildcardDepth:       v1alpha1.WildcardAnyLabels,
		AnswerAllPreflights: true,
		AllowMethods:        strings.Join(toStrings(in.AllowMethods), ", "),
		AllowHeaders:        strings.Join(toStrings(in.AllowHeaders), ", "),
		ExposeHeaders:       strings.Join(toStrings(in.ExposeHeaders), ", "),
		AllowCredentials:    ptr.Deref(in.AllowCredentials, false),
		MaxAgeSeconds:       in.MaxAge,
	}
}
