package endpoint

import (
	"fmt"
	"strings"
)

// Policy determines whether the Cluster's endpoint is written to an InfraCluster.
type Policy string

const (
	// PolicyIgnore is for kinds that need no endpoint or read it from the Cluster.
	PolicyIgnore Policy = "Leave"
	// PolicyPropagate is for kinds that are not provisioned until the endpoint is written to them.
	PolicyPropagate Policy = "Tell"
	// PolicyNeverWrite is for kinds whose provider would rewrite the kubeconfig Secret if it were
	// given an endpoint.
	PolicyNeverWrite Policy = "Never"
	// PolicySelfManaged is for kinds that always create their own endpoint.
	PolicySelfManaged Policy = "Competes"
)

// Setting is a spec field that stops an InfraCluster from creating its own endpoint.
type Setting struct {
	// Field is a path such as "spec.a.b".
	Field string
	// Required is the value that the field must have. Default applies if the field is unset.
	Required, Default string
}

// InfraRule describes how an InfraCluster kind handles the control plane endpoint.
type InfraRule struct {
	Group, Kind string
	Policy      Policy
	// Settings must all have their required values before the endpoint is written.
	Settings []Setting
}

// infrastructure is the API group of most infrastructure providers.
const infrastructure = "infrastructure.cluster.x-k8s.io"

// InfraRules returns the rules for all known InfraCluster kinds. They reflect the providers' source
// code as of August 2026. Tests check them against the CRDs that hack/infraclusters can download.
func InfraRules() []InfraRule {
	return []InfraRule{
		{Group: infrastructure, Kind: "AWSCluster", Policy: PolicyPropagate, Settings: []Setting{{"spec.controlPlaneLoadBalancer.loadBalancerType", "disabled", "classic"}}},
		{Group: infrastructure, Kind: "AzureCluster", Policy: PolicyPropagate, Settings: []Setting{{"spec.controlPlaneEnabled", "false", "true"}}},
		{Group: infrastructure, Kind: "HetznerCluster", Policy: PolicyPropagate, Settings: []Setting{{"spec.controlPlaneLoadBalancer.enabled", "false", "true"}}},
		{Group: infrastructure, Kind: "Metal3Cluster", Policy: PolicyPropagate},
		// The fields that disable OpenStack's load balancer differ in each API version, so they are not
		// checked. If the OpenStack provider creates its own endpoint, Decide reports the mismatch.
		{Group: infrastructure, Kind: "OpenStackCluster", Policy: PolicyPropagate},
		{Group: infrastructure, Kind: "ProxmoxCluster", Policy: PolicyPropagate, Settings: []Setting{{"spec.externalManagedControlPlane", "true", "false"}}},
		// These kinds are provisioned without an endpoint.
		{Group: infrastructure, Kind: "NutanixCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "VSphereCluster", Policy: PolicyIgnore},
		// These kinds read the endpoint from the Cluster.
		{Group: "vmware.infrastructure.cluster.x-k8s.io", Kind: "VSphereCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "TinkerbellCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "MicrovmCluster", Policy: PolicyIgnore},
		// If given an endpoint, the next two kinds would rewrite the kubeconfig Secret.
		{Group: infrastructure, Kind: "DevCluster", Policy: PolicyNeverWrite},
		{Group: infrastructure, Kind: "DockerCluster", Policy: PolicyNeverWrite},
		{Group: infrastructure, Kind: "GCPCluster", Policy: PolicySelfManaged},
	}
}

// InfraRuleFor returns the rule for a kind. Unknown kinds get PolicyIgnore.
func InfraRuleFor(group, kind string) InfraRule {
	for _, p := range InfraRules() {
		if p.Group == group && p.Kind == kind {
			return p
		}
	}
	return InfraRule{Group: group, Kind: kind, Policy: PolicyIgnore}
}

// MissingSettings returns the required settings that spec lacks, formatted as field=value.
func (p InfraRule) MissingSettings(spec map[string]any) []string {
	var out []string
	for _, s := range p.Settings {
		value, at := s.Default, any(spec)
		for _, name := range strings.Split(strings.TrimPrefix(s.Field, "spec."), ".") {
			fields, ok := at.(map[string]any)
			if !ok {
				at = nil
				break
			}
			at = fields[name]
		}
		if at != nil {
			value = fmt.Sprint(at)
		}
		if value != s.Required {
			out = append(out, s.Field+"="+s.Required)
		}
	}
	return out
}
