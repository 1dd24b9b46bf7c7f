// Package routing holds what the sources for Ingresses and Gateway API share: origins, copies of certificates and
// passwords, and the resolution of Service ports and external hosts to targets. Start reading at [Resolver.Resolve].
// A companion is a NodePort Service that the agent creates for a backend that has no usable node port of its own.
package routing

import (
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/lb"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// OriginOf returns the origin annotation for the hub objects of a tenant object.
func OriginOf(kind string, key syncer.Key) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginKind(kind), key).String()
}

// Origin returns the tenant object of the given kind that a hub object was created for.
func Origin(kind string, o metav1.Object) (syncer.Key, bool) {
	origin := v1alpha1.OriginOf(o)
	if origin.Kind != v1alpha1.OriginKind(kind) {
		return syncer.Key{}, false
	}
	return origin.Key(), true
}

// Precedence returns a string that sorts objects from oldest to newest, and then by name.
func Precedence(o metav1.Object) string {
	return o.GetCreationTimestamp().UTC().Format("2006-01-02T15:04:05Z/") + o.GetNamespace() + "/" + o.GetName()
}

// CopySecret returns the RouteCertificate for a Secret. secret and current may be nil. The error
// completes a sentence about the Secret, and contains no key material.
func CopySecret(name, origin string, secret *v1.Secret, current *v1alpha1.RouteCertificate) (*v1alpha1.RouteCertificate, error) {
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

// PreviousCopy returns the RouteCertificate to keep while its Secret is invalid, or nil if current, which may be nil,
// is not a certificate from that origin.
func PreviousCopy(current *v1alpha1.RouteCertificate, origin string) *v1alpha1.RouteCertificate {
	if current == nil || syncer.OriginOf(current) != origin || current.Spec.Certificate == "" {
		return nil
	}
	return newCopy(current.Name, origin, current.Spec)
}

func newCopy(name, origin string, spec v1alpha1.RouteCertificateSpec) *v1alpha1.RouteCertificate {
	return &v1alpha1.RouteCertificate{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}},
		Spec:       spec,
	}
}

// WaitsForProxies reports whether a proxy may not have applied a Route yet.
func WaitsForProxies(route *v1alpha1.Route) bool {
	programmed := conditions.Current(route.Status.Conditions, clusterv1.ConditionProgrammed, route.Generation)
	return programmed == nil || programmed.Reason == clusterv1.ReasonWaitingForProxies
}
