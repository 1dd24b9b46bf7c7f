package gatewaygraph

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// tlsOptionPrefix starts Fairlead's keys in the tls.options of a listener.
const tlsOptionPrefix = "fairlead.dev/"

// tlsPolicyOf returns the TLS versions, cipher suites and curves that a Gateway listener sets in tls.options,
// or nil if it sets none. It skips the options of other implementations, but an unknown one with Fairlead's
// prefix is an error.
func tlsPolicyOf(options map[gwv1.AnnotationKey]gwv1.AnnotationValue) (*v1alpha1.TLSPolicy, error) {
	isSeparator := func(r rune) bool { return r == ',' || r == ':' || unicode.IsSpace(r) }

	var policy *v1alpha1.TLSPolicy
	for _, key := range slices.Sorted(maps.Keys(options)) {
		name, ours := strings.CutPrefix(string(key), tlsOptionPrefix)
		if !ours {
			continue
		}
		if policy == nil {
			policy = &v1alpha1.TLSPolicy{}
		}

		value := string(options[key])
		switch name {
		case "min-version":
			policy.MinVersion = v1alpha1.TLSVersion(value)
		case "max-version":
			policy.MaxVersion = v1alpha1.TLSVersion(value)
		case "cipher-suites":
			policy.CipherSuites = strings.FieldsFunc(value, isSeparator)
		case "curves":
			policy.Curves = strings.FieldsFunc(value, isSeparator)
		default:
			return nil, fmt.Errorf("the option %.64q is unknown; use min-version, max-version, cipher-suites or curves", key)
		}
	}
	return policy, translate.CheckTLSPolicy(policy)
}
