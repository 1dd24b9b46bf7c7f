package endpoint

import (
	"fmt"
	"strings"
)

// Policy determines whether Fairlead copies a Cluster's control plane endpoint to its InfraCluster,
// such as an AWSCluster.
type Policy string

const (
	// PolicyIgnore is for InfraCluster kinds that need no control plane endpoint, or that read it
	// from the Cluster.
	PolicyIgnore Policy = "Leave"
	// PolicyPropagate is for InfraCluster kinds that become ready only after Fairlead sets their
	// control plane endpoint.
	PolicyPropagate Policy = "Tell"
	// PolicyNeverWrite is for InfraCluster kinds whose control plane endpoint must not be set,
	// because their provider would then rewrite the kubeconfig Secret.
	PolicyNeverWrite Policy = "Never"
	// PolicySelfManaged is for InfraCluster kinds that always create their own control plane
	// endpoint.
	PolicySelfManaged Policy = "Competes"
)

// Setting is a spec field that stops an InfraCluster from creating its own endpoint.
type Setting struct {
	// Field is a path such as "spec.a.b".
	Field string
	// Required is the value that the field must have. Default applies if the field is unset.
	Required, Default string
	// Version is the only API version that has the field. If it is empty, all versions do.
	Version string
}

// InfraRule describes how an InfraCluster kind handles the control plane endpoint.
type InfraRule struct {
	Group, Kind string
	Policy      Policy
	// Settings lists the fields that must have their required values before Fairlead writes the
	// control plane endpoint to the InfraCluster.
	Settings []Setting
	// Caveat is a clause that says when not to apply Settings, and what to do instead. It may be empty.
	Caveat string
	// Alternative is a clause that says how to use Fairlead with a kind that always creates its own
	// endpoint. It may be empty.
	Alternative string
	// AllowLists holds the path of the field that restricts the clients of the provider's own load balancer,
	// with one entry for each API version.
	AllowLists []string
	// NetworkUsers lists the kinds of load balancers that use the InfraCluster's subnets or security groups,
	// and so block its deletion.
	NetworkUsers []string
}

// infrastructure is the API group of most Cluster API infrastructure providers.
const infrastructure = "infrastructure.cluster.x-k8s.io"

// InfraRules returns, for each known InfraCluster kind, whether Fairlead writes the control plane
// endpoint to it and which settings it needs. The rules reflect the providers' source code as of
// August 2026. Tests check them against the CRDs that hack/infraclusters can download.
func InfraRules() []InfraRule {
	return []InfraRule{
		{
			Group: infrastructure, Kind: "AWSCluster", Policy: PolicyPropagate,
			Settings: []Setting{
				{Field: "spec.controlPlaneLoadBalancer.loadBalancerType", Required: "disabled", Default: "classic"},
			},
			Caveat: "Cluster API Provider AWS v2.13.0 creates no Machines with that setting, so for a kubeadm control plane " +
				"keep its load balancer, which stays unused if the Cluster starts with Fairlead's endpoint in spec.controlPlaneEndpoint",
			NetworkUsers: []string{"AWSNetworkLoadBalancer", "AWSELBClassicLoadBalancer"},
		},
		{
			// With the setting, the provider clears networkSpec.apiServerLB. It still reads that load balancer's
			// backend pool when it builds the network interface of a control plane Machine (azure/scope/machine.go).
			Group: infrastructure, Kind: "AzureCluster", Policy: PolicyPropagate,
			Settings: []Setting{
				{Field: "spec.controlPlaneEnabled", Required: "false", Default: "true"},
			},
			Caveat: "that setting is only for hosted control planes, because Cluster API Provider Azure then cannot create control plane Machines; " +
				"for those, keep its load balancer, which stays unused if the Cluster starts with Fairlead's endpoint in spec.controlPlaneEndpoint",
		},
		{Group: infrastructure, Kind: "HetznerCluster", Policy: PolicyPropagate, Settings: []Setting{
			{Field: "spec.controlPlaneLoadBalancer.enabled", Required: "false", Default: "true"},
		}},
		{Group: infrastructure, Kind: "Metal3Cluster", Policy: PolicyPropagate},
		{
			Group: infrastructure, Kind: "OpenStackCluster", Policy: PolicyPropagate,
			Settings: []Setting{
				{Version: "v1beta1", Field: "spec.disableAPIServerFloatingIP", Required: "true", Default: "false"},
				{Version: "v1beta1", Field: "spec.apiServerLoadBalancer.enabled", Required: "false", Default: "false"},
				{Version: "v1beta2", Field: "spec.apiServer.enableFloatingIP", Required: "false", Default: "true"},
				{Version: "v1beta2", Field: "spec.apiServer.managedLoadBalancer.enabled", Required: "false", Default: "false"},
			},
			AllowLists: []string{"spec.apiServerLoadBalancer.allowedCIDRs", "spec.apiServer.managedLoadBalancer.allowedCIDRs"},
		},
		{Group: infrastructure, Kind: "ProxmoxCluster", Policy: PolicyPropagate, Settings: []Setting{
			{Field: "spec.externalManagedControlPlane", Required: "true", Default: "false"},
		}},
		// These kinds become ready even if their control plane endpoint is not set.
		{Group: infrastructure, Kind: "NutanixCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "VSphereCluster", Policy: PolicyIgnore},
		// These kinds read the endpoint from the Cluster.
		{Group: "vmware.infrastructure.cluster.x-k8s.io", Kind: "VSphereCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "TinkerbellCluster", Policy: PolicyIgnore},
		{Group: infrastructure, Kind: "MicrovmCluster", Policy: PolicyIgnore},
		// The providers of the next two kinds would rewrite the kubeconfig Secret if Fairlead set their
		// control plane endpoint.
		{Group: infrastructure, Kind: "DevCluster", Policy: PolicyNeverWrite},
		{Group: infrastructure, Kind: "DockerCluster", Policy: PolicyNeverWrite},
		{Group: infrastructure, Kind: "GCPCluster", Policy: PolicySelfManaged},
		{
			Group: infrastructure, Kind: "KubevirtCluster", Policy: PolicySelfManaged,
			Alternative: "set spec.controlPlaneServiceTemplate.spec.type=LoadBalancer and let Fairlead serve that Service",
		},
	}
}

// InfraRuleFor returns how to handle the control plane endpoint of an InfraCluster kind. Unknown
// kinds get PolicyIgnore.
func InfraRuleFor(group, kind string) InfraRule {
	rule, _ := lookUpInfraRule(group, kind)
	return rule
}

func lookUpInfraRule(group, kind string) (rule InfraRule, known bool) {
	for _, p := range InfraRules() {
		if p.Group == group && p.Kind == kind {
			return p, true
		}
	}
	return InfraRule{Group: group, Kind: kind, Policy: PolicyIgnore}, false
}

// withCaveat appends the rule's caveat, if any, to advice that recommends its settings.
func (r InfraRule) withCaveat(advice string) string {
	if r.Caveat == "" {
		return advice
	}
	return advice + "; however, " + r.Caveat
}

// missingSettings returns the required settings that i lacks, formatted as field=value. Without them, the
// infrastructure provider creates its own control plane endpoint instead of using Fairlead's.
func (i *InfraCluster) missingSettings() []string {
	var out []string
	for _, s := range InfraRuleFor(i.Group, i.Kind).Settings {
		if s.Version != "" && s.Version != i.Version {
			continue
		}
		value := s.Default
		if set := i.valueOf(s.Field); set != nil {
			value = fmt.Sprint(set)
		}
		if value != s.Required {
			out = append(out, s.Field+"="+s.Required)
		}
	}
	return out
}

// valueOf returns the value of a field such as "spec.a.b", or nil if it is unset.
func (i *InfraCluster) valueOf(field string) any {
	value := any(i.Spec)
	for name := range strings.SplitSeq(strings.TrimPrefix(field, "spec."), ".") {
		fields, _ := value.(map[string]any)
		value = fields[name]
	}
	return value
}
