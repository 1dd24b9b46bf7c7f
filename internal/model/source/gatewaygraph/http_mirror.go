package gatewaygraph

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const million = 1_000_000

// addMirror converts a RequestMirror. The rule is served without a mirror whose backend is invalid.
func (b *Binding) addMirror(rule *v1alpha1.RouteRule, in *gwv1.HTTPRequestMirrorFilter) {
	name := b.addBackend(in.BackendRef, plaintext)
	perMillion := mirroredPerMillion(in)
	if name != "" && perMillion > 0 {
		rule.Mirrors = append(rule.Mirrors, v1alpha1.Mirror{Backend: name, PerMillion: perMillion})
	}
}

func mirroredPerMillion(in *gwv1.HTTPRequestMirrorFilter) int32 {
	numerator := int64(ptr.Deref(in.Percent, 100))
	denominator := int64(100)
	if in.Fraction != nil {
		numerator = int64(in.Fraction.Numerator)
		denominator = int64(max(1, ptr.Deref(in.Fraction.Denominator, 100)))
	}
	return int32(min(million, million*numerator/denominator))
}
