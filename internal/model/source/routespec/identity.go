package routespec

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/utils/ptr"
)

// maxRemovedHeaders is a limit of the Route schema.
const maxRemovedHeaders = 48

// RemoveIdentityHeaders keeps the clients of rule from forging the headers of an authenticator from which rule
// is exempt. Its backend often serves protected paths too, and trusts them. Every exemption must call it, and
// must not take effect after an error. It does not modify the header changes that rule shares with other rules.
func RemoveIdentityHeaders(rule *v1alpha1.RouteRule, headers []string) error {
	var forgeable []string
	for _, name := range headers {
		if canBeForged(rule, name) {
			forgeable = append(forgeable, strings.ToLower(name))
		}
	}
	if len(forgeable) == 0 {
		return nil
	}

	changes := ptr.Deref(rule.RequestHeaders, v1alpha1.HeaderChanges{})
	changes.Remove = slices.Concat(changes.Remove, forgeable)
	slices.Sort(changes.Remove)
	changes.Remove = slices.Compact(changes.Remove)
	if len(changes.Remove) > maxRemovedHeaders {
		return fmt.Errorf("a rule would remove more than %d headers", maxRemovedHeaders)
	}
	if _, err := translate.CheckRule(&v1alpha1.RouteRule{RequestHeaders: &changes, Backend: "sample"}); err != nil {
		return err
	}

	rule.RequestHeaders = &changes
	return nil
}

// canBeForged is false for credentials, which the backend verifies, and for what the rule's authenticator sets.
func canBeForged(rule *v1alpha1.RouteRule, header string) bool {
	isHeader := func(name string) bool { return strings.EqualFold(name, header) }
	if isHeader("authorization") || isHeader("cookie") {
		return false
	}
	auth := rule.ExternalAuth
	return auth == nil || auth.Style != v1alpha1.ExternalAuthGRPC && !slices.ContainsFunc(auth.ResponseHeaders, isHeader)
}
