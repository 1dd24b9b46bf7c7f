package tenancy

import (
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AliasBlock returns a Tenant's block of aliases, or the zero Prefix if it has none. t may be nil.
func AliasBlock(t *v1alpha1.Tenant) netip.Prefix {
	if t == nil || t.Status.Tunnel == nil {
		return netip.Prefix{}
	}
	block, err := netip.ParsePrefix(t.Status.Tunnel.AliasCIDR)
	if err != nil || !block.Addr().Is4() || block.Bits() != tunneladdr.BlockBits {
		return netip.Prefix{}
	}
	return block.Masked()
}

// IsTunnelEntry reports whether the manager keeps a LoadBalancer or TargetGroup for the connectors.
func IsTunnelEntry(o metav1.Object) bool {
	return o.GetNamespace() == v1alpha1.SystemNamespace && o.GetLabels()[v1alpha1.LabelTunnelEntry] != ""
}
