package overlap

import (
	"context"
	"iter"
	"maps"
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// NarrowerTenants returns the Tenants that have a target range strictly inside one of t's ranges.
func NarrowerTenants(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) (iter.Seq[*v1alpha1.Tenant], error) {
	var keys []string
	for _, p := range tenancy.TargetRanges(t) {
		keys = append(keys, keyInside+p.String())
	}
	return tenantsByRange(ctx, c, keys)
}

// BroaderTenants returns the Tenants that have a target range that strictly contains one of t's ranges.
func BroaderTenants(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) (iter.Seq[*v1alpha1.Tenant], error) {
	var keys []string
	for _, p := range tenancy.TargetRanges(t) {
		keys = append(keys, broaderKeys(keyEqual, p)...)
	}
	return tenantsByRange(ctx, c, keys)
}

func tenantsByRange(ctx context.Context, c client.Reader, keys []string) (iter.Seq[*v1alpha1.Tenant], error) {
	found := objectSet[*v1alpha1.Tenant]{}
	err := found.addIndexed(ctx, c, &v1alpha1.TenantList{}, byTargetRange, keys)
	return maps.Values(found), err
}

func rangeKeysOf(o client.Object) (keys []string) {
	for _, p := range tenancy.TargetRanges(o.(*v1alpha1.Tenant)) {
		keys = append(keys, keyEqual+p.String())
		keys = append(keys, broaderKeys(keyInside, p)...)
	}
	return keys
}

// broaderKeys returns a key of one kind for each broader range that contains p.
func broaderKeys(kind string, p netip.Prefix) (keys []string) {
	for bits := range p.Bits() {
		keys = append(keys, kind+netip.PrefixFrom(p.Addr(), bits).Masked().String())
	}
	return keys
}
