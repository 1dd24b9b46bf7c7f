//go:build e2e

package direct

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

func TestTableMatchesGolden(t *testing.T) {
	shop := configFor("shop", vip, nodeAddress(3)).Tenants["shop"]
	shop.Frontends[0].Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	shop.Limits = lb.Limits{Connections: 1000, NewConnectionsPerSecond: 50}

	bank := configFor("bank", netip.MustParseAddr("2001:db8::5"), netip.MustParseAddr("fd00::3")).Tenants["bank"]
	bank.Frontends[0].ID.Protocol = lb.TCP
	bank.Frontends[0].Sources = []netip.Prefix{netip.MustParsePrefix("2001:db8:1::/48")}
	bank.Pools["dns"].Hash = lb.HashClientIP

	// One transaction would create the tenants' chains in a random order.
	b := newTestbed(t)
	b.apply(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": shop}}, epoch)
	b.apply(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": shop, "bank": bank}}, epoch)
	nftgolden.Check(t, b.proxy, "netdev test", "direct")
}
