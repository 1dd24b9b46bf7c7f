package gatewaygraph

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// CAKey is the key of the CA certificates in a ConfigMap.
const CAKey = "ca.crt"

// configureTLS applies the TLS options, server certificates and client validation of a Gateway listener with
// the protocol HTTPS or TLS. A TLS listener in the mode Passthrough needs none of them, because its backends
// terminate TLS.
func (gr *Graph) configureTLS(l *Listener) {
	tls := ptr.Deref(l.TLS, gwv1.ListenerTLSConfig{})
	policy, err := tlsPolicyOf(tls.Options)
	if err != nil {
		l.reject(diagnostic.Problemf(gwv1.ListenerReasonUnsupportedValue, "tls.options is invalid: %v", err))
		return
	}
	if policy != nil && ptr.Deref(tls.Mode, "") == gwv1.TLSModePassthrough {
		l.reject(diagnostic.Problemf(gwv1.ListenerReasonUnsupportedValue,
			"tls.options cannot apply with the mode Passthrough; remove them, and configure the backends"))
		return
	}
	l.Declared.TLS = policy

	if l.Protocol == gwv1.TLSProtocolType {
		l.Declared.Passthrough = true
		if ptr.Deref(tls.Mode, "") == gwv1.TLSModePassthrough {
			return
		}
	}
	gr.setServerCertificates(l, tls.CertificateRefs)
	gr.setClientValidation(l)
}

// setServerCertificates uses the valid references, so that a Secret that is still being issued does not
// affect the listener's other hostnames.
func (gr *Graph) setServerCertificates(l *Listener, refs []gwv1.SecretObjectReference) {
	const reason = string(gwv1.ListenerReasonInvalidCertificateRef)
	if len(refs) == 0 {
		l.Unresolved = diagnostic.Problemf(reason, "tls.certificateRefs is empty; add a Secret")
	}
	if len(refs) > v1alpha1.MaxListenerCertificates {
		refs = refs[:v1alpha1.MaxListenerCertificates]
		l.Unresolved = diagnostic.Problemf(reason, "only the first %d of tls.certificateRefs are used; add listeners for the others", len(refs))
	}

	for _, ref := range refs {
		name, problem := gr.addCertificate(l.Parent, ref, reason)
		l.Unresolved = diagnostic.First(l.Unresolved, problem)
		if name != "" && !slices.Contains(l.Declared.Certificates, name) {
			l.Declared.Certificates = append(l.Declared.Certificates, name)
		}
	}

	if len(l.Declared.Certificates) == 0 {
		l.Invalid = l.Unresolved
	}
}

// setClientValidation makes a listener ask for client certificates if its Gateway configures that for the port.
// Without a usable CA certificate, it rejects the listener, which would otherwise admit unverified clients.
func (gr *Graph) setClientValidation(l *Listener) {
	g := l.Parent.Gateway
	validation := g.clientValidation(l.Port)
	if validation == nil {
		return
	}

	bundle, problem := gr.caBundle(g.Object, validation.CACertificateRefs, string(gwv1.ListenerReasonInvalidCACertificateKind))
	l.Unresolved = diagnostic.First(l.Unresolved, problem)
	if bundle == "" {
		l.reject(diagnostic.Problemf(gwv1.ListenerReasonNoValidCACertificate, "clients cannot be verified because %s", problem.Message))
		return
	}
	l.Declared.ClientCABundle = bundle
	l.Declared.AllowUnverifiedClients = validation.Mode == gwv1.AllowInsecureFallback
}

// clientValidation returns how to verify the clients of a port, or nil.
func (g *Gateway) clientValidation(port int32) *gwv1.FrontendTLSValidation {
	if g.spec.TLS == nil || g.spec.TLS.Frontend == nil {
		return nil
	}
	for _, override := range g.spec.TLS.Frontend.PerPort {
		if override.Port == port {
			return override.TLS.Validation
		}
	}
	return g.spec.TLS.Frontend.Default.Validation
}

// addCertificate adds a copy of a Secret to the graph and returns its name, or "". reason is for an unusable Secret.
// If a Secret has become invalid, the result has both the problem and the name of the hub's previous copy.
func (gr *Graph) addCertificate(from *Parent, ref gwv1.SecretObjectReference, reason string) (string, *diagnostic.Problem) {
	if ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Kind, KindSecret) != KindSecret {
		return "", diagnostic.Problemf(reason, "the certificate %s is not a Secret; refer to a Secret of type kubernetes.io/tls", ref.Name)
	}
	to := ObjectRef{KindSecret, targetKey(from, ref.Namespace, ref.Name)}
	if problem := gr.checkGrant(from.Kind, from, to); problem != nil {
		return "", problem
	}

	name := hubname.Unique(to.Key.Name, OriginSecret, to.Key.Namespace)
	origin := hubname.OriginFor(OriginSecret, to.Key)
	var previous *v1alpha1.RouteCertificate
	err := gr.copySecret(to.Key, func(secret *v1.Secret) (*v1alpha1.RouteCertificate, error) {
		if secret != nil {
			previous = secretcopy.Previous(gr.hub.Certificates[name], origin)
		}
		return secretcopy.Certificate(name, origin, secret, gr.hub.Certificates[name])
	})

	switch {
	case err == nil:
		gr.useCertificate(nil, name)
		return name, nil
	case previous == nil:
		return "", diagnostic.Problemf(reason, "Secret %s %v", to.Key, err)
	}
	gr.Certificates[name] = previous
	gr.useCertificate(nil, name)
	return name, diagnostic.Problemf(reason, "the previous certificate stays in use because Secret %s %v", to.Key, err)
}

// caBundle returns the certificates of the valid references, and the problem of the first invalid one.
// kindReason is for a reference that is not a ConfigMap. The result is never empty without a problem.
func (gr *Graph) caBundle(from Object, refs []gwv1.ObjectReference, kindReason string) (bundle string, first *diagnostic.Problem) {
	if len(refs) == 0 {
		return "", diagnostic.Problemf(gwv1.ListenerReasonInvalidCACertificateRef, "caCertificateRefs is empty; add a ConfigMap")
	}
	for _, ref := range refs {
		certificates, problem := gr.caCertificates(from, ref, kindReason)
		if len(bundle)+len(certificates) > v1alpha1.MaxCABundle {
			certificates = ""
			problem = diagnostic.Problemf(gwv1.ListenerReasonInvalidCACertificateRef,
				"ConfigMap %s makes the CA certificates larger than 64 KiB; remove some", targetKey(from, ref.Namespace, ref.Name))
		}
		first = diagnostic.First(first, problem)
		bundle += certificates
	}
	return bundle, first
}

// caCertificates returns the CA certificates in one ConfigMap, with which proxies verify a Gateway's clients or
// a BackendTLSPolicy's backends. In "migrate check", a ConfigMap that was not read can be assumed valid, and
// yields a placeholder. A partly damaged bundle yields both its intact certificates and a problem.
func (gr *Graph) caCertificates(from Object, ref gwv1.ObjectReference, kindReason string) (string, *diagnostic.Problem) {
	if ref.Group != "" || ref.Kind != KindConfigMap {
		return "", diagnostic.Problemf(kindReason, "the CA certificate %s is not a ConfigMap; refer to a ConfigMap with the key %s", ref.Name, CAKey)
	}
	to := ObjectRef{KindConfigMap, targetKey(from, ref.Namespace, ref.Name)}
	if problem := gr.checkGrant(KindGateway, from, to); problem != nil { // Only a Gateway can name another namespace.
		return "", problem
	}

	if gr.Input.isAssumedValid(to) {
		return "unread", nil
	}

	configMap := &v1.ConfigMap{}
	found := gr.Input.Get(to, configMap)
	if !found {
		return "", diagnostic.Problemf(gwv1.ListenerReasonInvalidCACertificateRef, "ConfigMap %s does not exist; create it", to.Key)
	}
	certificates, err := translate.CABundle(configMap.Data[CAKey])
	if err == nil {
		err = translate.CheckSkippedCA(configMap.Data[CAKey])
	}
	if err != nil {
		return certificates, diagnostic.Problemf(gwv1.ListenerReasonInvalidCACertificateRef, "%s in ConfigMap %s %v", CAKey, to.Key, err)
	}
	return certificates, nil
}
