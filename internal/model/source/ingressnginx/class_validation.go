package ingressnginx

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
)

// onlyForOneIngress holds the annotations that cannot be defaults, apart from those for canaries.
var onlyForOneIngress = sets.New(
	"affinity-canary-behavior", "enable-global-auth", "from-to-www-redirect", "permanent-redirect", "rewrite-target",
	"server-alias", "ssl-passthrough", "temporal-redirect",
)

// ValidateClass returns the problems of class. Any problem makes it invalid.
func ValidateClass(class ingressv1.IngressClassParametersSpec) []diagnostic.Problem {
	v := &classValidator{}
	v.checkAddresses(class)
	v.checkDefaults(class.DefaultAnnotations)
	v.checkLocks(class)

	if err := newParser(nil, "").setClassHeaders(class.Headers); err != nil {
		v.invalid("%v", err)
	}
	if err := translate.CheckBlock((*v1alpha1.Block)(class.Block)); err != nil {
		v.invalid("spec.block: %v", err)
	}
	if err := translate.CheckTLSPolicy(class.TLS); err != nil {
		v.invalid("spec.tls: %v", err)
	}
	return []diagnostic.Problem(v.problems)
}

type classValidator struct{ problems feedback.Problems }

func (v *classValidator) invalid(format string, args ...any) {
	v.problems.Add(clusterv1.ReasonInvalid, format, args...)
}

// checkAddresses validates the load balancer addresses and the allowed client ranges in IngressClassParameters.
// Any problem makes the parameters invalid.
func (v *classValidator) checkAddresses(class ingressv1.IngressClassParametersSpec) {
	families := sets.New[int]()
	for _, text := range class.Addresses {
		address, err := netip.ParseAddr(text)
		switch {
		case err != nil || address.Zone() != "" || address.Is4In6():
			v.invalid("spec.addresses has the invalid address %q; use one such as 192.0.2.1", text)
		case families.Has(address.BitLen()):
			v.invalid("spec.addresses has two addresses of one IP family; remove %s", text)
		}
		families.Insert(address.BitLen())
	}

	for _, text := range class.SourceRanges {
		if prefix, err := netip.ParsePrefix(text); err != nil || prefix.Addr().Is4In6() {
			v.invalid("spec.sourceRanges has the invalid range %q; use CIDRs such as 192.0.2.0/24", text)
		}
	}
}

// checkDefaults validates spec.defaultAnnotations of a class: each annotation must be allowed as a default, and must
// cause no problem on an Ingress.
func (v *classValidator) checkDefaults(defaults map[string]string) {
	// Each Ingress can name its own Service for the default custom-http-errors.
	allowed := map[string]string{Prefix + "default-backend": placeholderBackend}
	for _, key := range slices.Sorted(maps.Keys(defaults)) {
		if why := whyNoDefault(key, defaults); why != "" {
			v.invalid("spec.defaultAnnotations: %.100s %s", key, why)
		} else {
			allowed[key] = defaults[key]
		}
	}

	for _, p := range parseAnnotations(allowed).problems {
		v.invalid("spec.defaultAnnotations: %s", strings.TrimPrefix(p.Message, rejectionStart))
	}
}

// whyNoDefault explains why the annotation key cannot be in spec.defaultAnnotations of a class. The result completes
// a sentence about the key. It is "" if only the parser can find a problem.
func whyNoDefault(key string, defaults map[string]string) string {
	value := strings.TrimSpace(defaults[key])
	name, isNginx := strings.CutPrefix(key, Prefix)
	switch {
	case key == v1alpha1.AnnotationHSTS:
		if _, valid := hstsHeader(value); !valid {
			return `is invalid; use "false" or a value such as "` + defaultHSTS + `"`
		}
	case key == v1alpha1.AnnotationTargetType:
		if value != string(v1alpha1.TargetTypePod) && value != string(v1alpha1.TargetTypeNodePort) {
			return "is invalid; use Pod or NodePort"
		}
	case configuresExternalAuth(key):
		if !hasValue(defaults, Prefix+"auth-url") {
			return "applies only with a default for auth-url; add that, or set it on each Ingress"
		}
	case !isNginx:
		return "cannot be a default; use a complete name that starts with " + Prefix + ", or set it on each Ingress"
	case !lookUpAnnotation(name).isKnown():
		return "is not an annotation of ingress-nginx; correct its name, or remove it"
	case onlyForOneIngress.Has(name) || strings.HasPrefix(name, "canary"):
		return "cannot be a default; set it on the Ingresses that need it"
	}
	return ""
}
