package gatewaygraph

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// TLSPolicy is a BackendTLSPolicy.
type TLSPolicy struct {
	*gwv1.BackendTLSPolicy
	settings             v1alpha1.BackendTLS
	Rejected, Unresolved *diagnostic.Problem
	PolicyReports
}

// addPolicy adds a BackendTLSPolicy, which says how proxies verify a backend's certificate, and indexes it by
// the Services that it targets. An invalid policy is added too, with the reason in p.rejected.
func (gr *Graph) addPolicy(o *gwv1.BackendTLSPolicy) {
	p := &TLSPolicy{BackendTLSPolicy: o, PolicyReports: gr.newPolicyReports(KindTLSPolicy, o)}
	p.settings.ServerName = string(o.Spec.Validation.Hostname)
	for _, name := range o.Spec.Validation.SubjectAltNames {
		// The CRD allows only one of the two.
		p.settings.SubjectAltNames = append(p.settings.SubjectAltNames, string(name.Hostname)+string(name.URI))
	}
	gr.setPolicyCABundle(p)
	p.Rejected = diagnostic.First(checkReadable(gwv1.PolicyReasonInvalid, KindTLSPolicy, o), p.Rejected)

	gr.TLSPolicies[p.ref] = p
	for _, ref := range o.Spec.TargetRefs {
		key := targetKey(o, nil, ref.Name)
		if targetsService(ref) && !slices.Contains(gr.servicePolicies[key], p) {
			gr.servicePolicies[key] = append(gr.servicePolicies[key], p)
		}
	}
}

func targetsService(ref gwv1.LocalPolicyTargetReferenceWithSectionName) bool {
	return ref.Group == "" && ref.Kind == KindService
}

// setPolicyCABundle reads the CA certificates with which proxies verify the backends of a BackendTLSPolicy. It
// rejects the policy only if none is usable; other broken references are reported in p.unresolved.
func (gr *Graph) setPolicyCABundle(p *TLSPolicy) {
	var refs []gwv1.ObjectReference
	for _, ref := range p.Spec.Validation.CACertificateRefs {
		refs = append(refs, gwv1.ObjectReference{Group: ref.Group, Kind: ref.Kind, Name: ref.Name})
	}
	if len(refs) == 0 {
		p.Rejected = diagnostic.Problemf(gwv1.PolicyReasonInvalid,
			"wellKnownCACertificates is not supported; put the CA certificates in a ConfigMap and use caCertificateRefs")
		return
	}

	p.settings.CABundle, p.Unresolved = gr.caBundle(p, refs, string(gwv1.BackendTLSPolicyReasonInvalidKind))
	if p.settings.CABundle == "" {
		p.Rejected = WithReason(gwv1.BackendTLSPolicyReasonNoValidCACertificate, p.Unresolved)
	}
}

// wholeService is the section of a policy's target without a sectionName.
const wholeService = ""

// sectionsOf returns the port names, or wholeService, with which p targets a Service.
func (p *TLSPolicy) sectionsOf(s *v1.Service) (sections []string) {
	for _, ref := range p.Spec.TargetRefs {
		if targetsService(ref) && string(ref.Name) == s.Name {
			sections = append(sections, string(ptr.Deref(ref.SectionName, wholeService)))
		}
	}
	return sections
}

// usePolicy returns the BackendTLSPolicy that says how proxies encrypt the traffic to a Service port, or nil. A
// policy for the port wins against one for the whole Service. Otherwise, the oldest wins. It records the result
// for the status of each policy that it considers.
func (b *Binding) usePolicy(s *v1.Service, portName string) *TLSPolicy {
	winners := map[string]*TLSPolicy{}
	for _, p := range b.graph.servicePolicies[keyOf(s)] {
		for _, section := range p.sectionsOf(s) {
			if section != wholeService && !hasPortNamed(s, section) {
				p.report(b.Gateway, b.Route, diagnostic.Problemf(gwv1.PolicyReasonTargetNotFound,
					"Service %s has no port named %s; correct sectionName", s.Name, section))
				continue
			}
			if section != wholeService && section != portName {
				continue
			}
			if older := winners[section]; older != nil && older != p {
				p.report(b.Gateway, b.Route, diagnostic.Problemf(gwv1.PolicyReasonConflicted,
					"the older BackendTLSPolicy %s also targets Service %s; remove one of them", older.Name, s.Name))
				continue
			}
			winners[section] = p
			p.report(b.Gateway, b.Route, nil)
		}
	}

	if forPort := winners[portName]; forPort != nil {
		return forPort
	}
	return winners[wholeService]
}

func hasPortNamed(s *v1.Service, name string) bool {
	return slices.ContainsFunc(s.Spec.Ports, func(port v1.ServicePort) bool { return port.Name == name })
}
