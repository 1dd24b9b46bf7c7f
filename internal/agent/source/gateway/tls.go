package gateway

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/translate"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// certificate copies a Secret and returns the name of the copy. reason is for an unusable Secret.
func (m *model) certificate(from *parent, ref gwv1.SecretObjectReference, reason string) (string, *diag.Problem) {
	if ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Kind, kindSecret) != kindSecret {
		return "", problemf(reason, "the certificate %s is not a Secret; refer to a Secret of type kubernetes.io/tls", ref.Name)
	}
	to := reference{kindSecret, target(from, ref.Namespace, ref.Name)}
	if problem := m.checkGrant(from.kind, from, to); problem != nil {
		return "", problem
	}
	secret := &v1.Secret{}
	if !m.in.get(to, secret) {
		secret = nil
	}
	name := routing.Hashed(to.key.Name, originSecret, to.key.Namespace)
	copied, err := routing.CopySecret(name, routing.OriginOf(originSecret, to.key), secret, m.hub.certificates[name])
	if err != nil {
		return "", problemf(reason, "Secret %s %v", to.key, err)
	}
	m.certificates[name] = copied
	return name, nil
}

// caBundle returns the certificates of the valid references, and the problem of the first invalid one.
// kindReason is for a reference that is not a ConfigMap. The result is never empty without a problem.
func (m *model) caBundle(from client.Object, refs []gwv1.ObjectReference, kindReason string) (bundle string, first *diag.Problem) {
	const reason = gwv1.ListenerReasonInvalidCACertificateRef
	add := func(ref gwv1.ObjectReference) *diag.Problem {
		if ref.Group != "" || ref.Kind != kindConfigMap {
			return problemf(kindReason, "the CA certificate %s is not a ConfigMap; refer to a ConfigMap with the key %s", ref.Name, caKey)
		}
		to, c := reference{kindConfigMap, target(from, ref.Namespace, ref.Name)}, &v1.ConfigMap{}
		if problem := m.checkGrant(kindGateway, from, to); problem != nil { // Only a Gateway can name another namespace.
			return problem
		}
		if !m.in.get(to, c) {
			return problemf(reason, "ConfigMap %s does not exist; create it", to.key)
		}
		text, err := translate.CABundle(c.Data[caKey])
		if err != nil {
			return problemf(reason, "%s in ConfigMap %s %v", caKey, to.key, err)
		}
		if len(bundle)+len(text) > v1alpha1.MaxCABundle {
			return problemf(reason, "ConfigMap %s makes the CA certificates larger than 64 KiB; remove some", to.key)
		}
		bundle += text
		return nil
	}
	for _, ref := range refs {
		first = cmp.Or(first, add(ref))
	}
	if len(refs) == 0 {
		first = problemf(reason, "caCertificateRefs is empty; add a ConfigMap")
	}
	return bundle, first
}

// policy is a BackendTLSPolicy.
type policy struct {
	*gwv1.BackendTLSPolicy
	settings             v1alpha1.BackendTLS
	rejected, unresolved *diag.Problem
	// ancestors holds the Gateways that use a target, each with the problem of the policy for it.
	ancestors map[*gateway]*diag.Problem
}

func (m *model) addPolicies() {
	for _, o := range objectsOf[*gwv1.BackendTLSPolicy](m.in) {
		v := o.Spec.Validation
		p := &policy{BackendTLSPolicy: o, settings: v1alpha1.BackendTLS{ServerName: string(v.Hostname)}, ancestors: map[*gateway]*diag.Problem{}}
		for _, name := range v.SubjectAltNames {
			p.settings.SubjectAltNames = append(p.settings.SubjectAltNames, string(name.Hostname)+string(name.URI))
		}
		var refs []gwv1.ObjectReference
		for _, ref := range v.CACertificateRefs {
			refs = append(refs, gwv1.ObjectReference{Group: ref.Group, Kind: ref.Kind, Name: ref.Name})
		}
		if len(refs) == 0 {
			p.rejected = problemf(gwv1.PolicyReasonInvalid, "wellKnownCACertificates is not supported; put the CA certificates in a ConfigMap and use caCertificateRefs")
		} else if p.settings.CABundle, p.unresolved = m.caBundle(o, refs, string(gwv1.BackendTLSPolicyReasonInvalidKind)); p.settings.CABundle == "" {
			p.rejected = problemf(gwv1.BackendTLSPolicyReasonNoValidCACertificate, "%s", p.unresolved.Message)
		}
		for _, ref := range o.Spec.TargetRefs {
			if key := target(o, nil, ref.Name); ref.Group == "" && ref.Kind == kindService && !slices.Contains(m.policies[key], p) {
				m.policies[key] = append(m.policies[key], p)
			}
		}
	}
}

// policyFor returns the policy for a Service port, or nil, and records that g uses it. A policy for
// the port wins against one for the whole Service. Otherwise, the oldest wins.
func (m *model) policyFor(g *gateway, s *v1.Service, port string) *policy {
	winners := map[string]*policy{}
	for _, p := range m.policies[syncer.Key{Namespace: s.Namespace, Name: s.Name}] {
		for _, ref := range p.Spec.TargetRefs {
			section := string(ptr.Deref(ref.SectionName, ""))
			switch {
			case ref.Group != "" || ref.Kind != kindService || string(ref.Name) != s.Name:
			case section != "" && !slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool { return p.Name == section }):
				p.ancestors[g] = problemf(gwv1.PolicyReasonTargetNotFound, "Service %s has no port named %s; correct sectionName", s.Name, section)
			case section != "" && section != port:
			case winners[section] != nil && winners[section] != p:
				p.ancestors[g] = problemf(gwv1.PolicyReasonConflicted, "the older BackendTLSPolicy %s also targets Service %s; remove one of them", winners[section].Name, s.Name)
			default:
				winners[section], p.ancestors[g] = p, cmp.Or(p.ancestors[g], p.rejected)
			}
		}
	}
	return cmp.Or(winners[port], winners[""])
}
