package translate

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// CheckTLSPolicy returns an error if a policy, which may be nil, has an unsupported value or allows no handshake.
func CheckTLSPolicy(in *v1alpha1.TLSPolicy) error {
	_, err := tlsPolicy(in)
	return err
}

// classTLS returns the default policy of a class. Both can be nil.
func classTLS(class *v1alpha1.LoadBalancerClass) *v1alpha1.TLSPolicy {
	if class == nil || class.Spec.Ingress == nil {
		return nil
	}
	return class.Spec.Ingress.TLS
}

// validateClassTLS does not reject the class, because its other ports are not affected.
func (f *validator) validateClassTLS(class *v1alpha1.LoadBalancerClass) {
	if err := CheckTLSPolicy(classTLS(class)); err != nil {
		f.degrade("spec.ingress.tls", clusterv1.ReasonInvalid, "TLS connections are refused: %v", err)
	}
}

// convertTLSPolicy combines own, which may be nil, with the policies of the Route and its class.
func (c *routeConverter) convertTLSPolicy(field string, own *v1alpha1.TLSPolicy) lb.TLSPolicy {
	policy, err := tlsPolicy(c.classTLS, c.in.Spec.TLS, own, c.enforceMinVersion(field, own))
	if err == nil {
		return policy
	}

	subject := "the TLS settings"
	if c.classTLS != nil {
		subject = "the TLS settings, with the defaults of the load balancer class,"
	}
	c.degrade(field, clusterv1.ReasonInvalid, "TLS connections are refused because %s are invalid: %v", subject, err)
	return lb.TLSPolicy{Invalid: true}
}

// enforceMinVersion returns a layer that restores the minimum version of the class if the Route lowers it, or nil.
func (c *routeConverter) enforceMinVersion(field string, own *v1alpha1.TLSPolicy) *v1alpha1.TLSPolicy {
	// The supported versions sort like their names.
	wanted := mergeTLSPolicies([]*v1alpha1.TLSPolicy{c.classTLS, c.in.Spec.TLS, own}).MinVersion
	if c.classTLS == nil || wanted >= c.classTLS.MinVersion {
		return nil
	}

	c.degrade(field, clusterv1.ReasonNotSupported, "the minimum TLS version is %s instead of %.16s because the load balancer class "+
		"enforces that; raise it, or use another class", c.classTLS.MinVersion, wanted)
	return &v1alpha1.TLSPolicy{MinVersion: c.classTLS.MinVersion}
}

// tlsPolicy returns the TLS versions, cipher suites and curves to offer to clients, or an error if no
// handshake could succeed with them. The layers, such as the class's and the Route's policy, can be nil. Each
// field comes from the last layer that sets it.
func tlsPolicy(layers ...*v1alpha1.TLSPolicy) (lb.TLSPolicy, error) {
	in := mergeTLSPolicies(layers)
	minVersion, minErr := tlsVersion(in.MinVersion)
	maxVersion, maxErr := tlsVersion(in.MaxVersion)
	suites, suitesErr := joinSupported("cipher suite", in.CipherSuites, lb.CipherSuites())
	curves, curvesErr := joinSupported("curve", in.Curves, lb.Curves())
	if err := cmp.Or(minErr, maxErr, suitesErr, curvesErr); err != nil {
		return lb.TLSPolicy{}, err
	}

	out := lb.TLSPolicy{MinVersion: minVersion, MaxVersion: maxVersion, CipherSuites: suites, Curves: curves}
	oldest, newest := out.Versions()
	if oldest > newest {
		return lb.TLSPolicy{}, fmt.Errorf("the minimum version, %s, exceeds the maximum, %s; set both",
			tls.VersionName(oldest), tls.VersionName(newest))
	}
	if !out.CanNegotiate(newest, x509.RSA, x509.ECDSA) {
		return lb.TLSPolicy{}, fmt.Errorf("the cipher suites or curves do not work with %s; add others, or raise the maximum version",
			tls.VersionName(newest))
	}

	if oldest < tls.VersionTLS12 && suites == "" { // The usual defaults all need TLS 1.2.
		out.CipherSuites = strings.Join(lb.ForwardSecretCipherSuites(), ":")
	}
	return out, nil
}

// mergeTLSPolicies combines TLS policies field by field. A field that a later policy sets overrides the earlier
// ones.
func mergeTLSPolicies(layers []*v1alpha1.TLSPolicy) (merged v1alpha1.TLSPolicy) {
	for _, layer := range layers {
		if layer == nil {
			continue
		}
		merged.MinVersion = cmp.Or(layer.MinVersion, merged.MinVersion)
		merged.MaxVersion = cmp.Or(layer.MaxVersion, merged.MaxVersion)
		if len(layer.CipherSuites) > 0 {
			merged.CipherSuites = layer.CipherSuites
		}
		if len(layer.Curves) > 0 {
			merged.Curves = layer.Curves
		}
	}
	return merged
}

func tlsVersion(version v1alpha1.TLSVersion) (uint16, error) {
	switch version {
	case "":
		return 0, nil
	case "1.0":
		return tls.VersionTLS10, nil
	case "1.1":
		return tls.VersionTLS11, nil
	case "1.2":
		return tls.VersionTLS12, nil
	case "1.3":
		return tls.VersionTLS13, nil
	}
	return 0, fmt.Errorf("the version %.16q is not supported; use 1.0, 1.1, 1.2 or 1.3", version)
}

// joinSupported joins the names of cipher suites or curves with colons, as OpenSSL lists them. It returns an error
// for an unsupported or repeated name. kind is the noun for that error.
func joinSupported(kind string, names, supported []string) (string, error) {
	for i, name := range names {
		if !slices.Contains(supported, name) {
			return "", fmt.Errorf("the %s %.64q is not supported; use names such as %s", kind, name, supported[1])
		}
		if slices.Contains(names[:i], name) {
			return "", fmt.Errorf("the %s %s is listed twice; remove one", kind, name)
		}
	}
	return strings.Join(names, ":"), nil
}
