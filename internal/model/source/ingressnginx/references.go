package ingressnginx

import (
	"strings"

	"fairlead.dev/fairlead/internal/model/source/hubname"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
)

// The functions in this file are cheap enough for indexes and watches. They do not parse all annotations,
// so they may name objects that the translation does not use.

// SecretsOf returns the Secrets that the spec and annotations of ing name, possibly with duplicates. The agent
// indexes Ingresses by them, to reconcile an Ingress when one of its Secrets changes.
func SecretsOf(ing *networkingv1.Ingress) []types.NamespacedName {
	keys := TLSSecretsOf(ing)
	for _, reference := range []string{
		annotationValue(ing, "auth-secret"),
		annotationValue(ing, "proxy-ssl-secret"),
		annotationValue(ing, clientCAAnnotation),
	} {
		if key, ok := LocalReference(ing.Namespace, reference); ok {
			keys = append(keys, key)
		}
	}
	if key, ok := LocalReference(AuthCANamespace(ing), authCASecret(ing.Annotations)); ok {
		keys = append(keys, key)
	}
	return keys
}

// ServicesOf returns the Services that ing may use as backends, or names in default-backend, mirror-target or
// auth-url. The agent indexes Ingresses by them, to reconcile an Ingress when one of its Services changes.
func ServicesOf(ing *networkingv1.Ingress) []types.NamespacedName {
	var keys []types.NamespacedName
	for _, e := range entries(ing) {
		if e.backend.Service != nil {
			keys = append(keys, types.NamespacedName{Namespace: ing.Namespace, Name: e.backend.Service.Name})
		}
	}
	if name := annotationValue(ing, "default-backend"); name != "" {
		keys = append(keys, types.NamespacedName{Namespace: ing.Namespace, Name: name})
	}
	if key := mirrorService(ing); key.Name != "" {
		keys = append(keys, key)
	}

	p := newParser(ing.Annotations, "auth-url")
	p.parseExternalAuth()
	if key, _ := ServiceNamedBy(p.auth.Host); key.Name != "" {
		keys = append(keys, key)
	}
	return keys
}

// CopiesOf returns the names of the RouteCertificates that may hold the hub's copies of the password file and
// of the client certificate for backends that the annotations of ing name. The agent keeps them when it deletes
// unused copies.
func CopiesOf(ing *networkingv1.Ingress) []string {
	var names []string
	if key, ok := LocalReference(ing.Namespace, annotationValue(ing, "auth-secret")); ok {
		names = append(names, hubname.IngressPasswords(key.Namespace, key.Name, false), hubname.IngressPasswords(key.Namespace, key.Name, true))
	}
	if key, ok := LocalReference(ing.Namespace, annotationValue(ing, "proxy-ssl-secret")); ok {
		names = append(names, hubname.IngressClientCertificate(key))
	}
	return names
}

// AuthenticatorHosts returns the host in the auth-url of ing, or all hosts of ing if that URL has a variable
// such as $host. Another Ingress may serve that host, so the agent uses the result to find the Ingresses that
// depend on each other.
func AuthenticatorHosts(ing *networkingv1.Ingress) []string {
	p := newParser(ing.Annotations, "auth-url")
	p.parseExternalAuth()
	switch {
	case p.rule.ExternalAuth == nil:
		return nil
	case p.auth.Host == "":
		return ListedHosts(ing, "")
	}
	return []string{p.auth.Host}
}

// LocalReference parses NAME or NAMESPACE/NAME. It returns false unless the object is in namespace.
func LocalReference(namespace, reference string) (types.NamespacedName, bool) {
	name := strings.TrimPrefix(reference, namespace+"/")
	return types.NamespacedName{Namespace: namespace, Name: name}, name != "" && !strings.Contains(name, "/")
}

// OtherNamespace returns the refusal for an annotation whose Secret LocalReference does not accept.
func OtherNamespace(annotation string) string {
	const refusal = "does not name a Secret in the namespace of the Ingress; copy the Secret there, and name the copy"
	if annotation == clientCAAnnotation {
		return refusal + ", or list it in spec.clientCASecrets of the IngressClassParameters"
	}
	return refusal
}
