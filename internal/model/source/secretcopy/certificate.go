// Package secretcopy converts Secrets to RouteCertificates, the copies in the hub from which proxies read
// certificates and passwords. Ingresses and Gateways share it. Start reading at [Certificate].
package secretcopy

import (
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Certificate returns the RouteCertificate for a Secret. secret and current may be nil. The error
// completes a sentence about the Secret, and contains no key material.
func Certificate(name, origin string, secret *v1.Secret, current *v1alpha1.RouteCertificate) (*v1alpha1.RouteCertificate, error) {
	if secret == nil {
		return nil, errors.New("does not exist; create it, or wait until it is issued")
	}
	text := func(key string) string {
		return strings.ToValidUTF8(string(lb.WithoutByteOrderMarks(secret.Data[key])), "")
	}
	spec := v1alpha1.RouteCertificateSpec{Certificate: text(v1.TLSCertKey), PrivateKey: text(v1.TLSPrivateKeyKey)}
	if len(spec.Certificate) > 48<<10 || len(spec.PrivateKey) > 12<<10 {
		return nil, errors.New("is too large; use at most 48 KiB for tls.crt and 12 KiB for tls.key")
	}
	// Parsing an RSA key is too slow to repeat in every reconcile.
	if current == nil || current.Spec != spec {
		if _, err := lb.ParseCertificate([]byte(spec.Certificate), []byte(spec.PrivateKey)); err != nil {
			return nil, fmt.Errorf("is invalid (%w); put a valid PEM chain in tls.crt and its key in tls.key", err)
		}
	}
	return newCopy(name, origin, spec), nil
}

// Previous returns the RouteCertificate to keep while its Secret is invalid, or nil if current, which may be nil,
// is not a certificate from that origin.
func Previous(current *v1alpha1.RouteCertificate, origin string) *v1alpha1.RouteCertificate {
	if current == nil || hubname.OriginOf(current) != origin || current.Spec.Certificate == "" {
		return nil
	}
	return newCopy(current.Name, origin, current.Spec)
}

// Same reports whether two RouteCertificates hold the same data of the same Secret. Both may be nil.
func Same(a, b *v1alpha1.RouteCertificate) bool {
	return a != nil && b != nil && hubname.OriginOf(a) == hubname.OriginOf(b) && a.Spec == b.Spec
}

func newCopy(name, origin string, spec v1alpha1.RouteCertificateSpec) *v1alpha1.RouteCertificate {
	return &v1alpha1.RouteCertificate{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}},
		Spec:       spec,
	}
}
