//go:build e2e

package returnpath

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/nftgolden"
)

func TestTableMatchesGolden(t *testing.T) {
	n := newNetwork(t)
	n.syncOnce()

	// The rules for a learned router depend on whether its NIC has another one.
	const routers = "{ eth0 . 02:00:00:00:00:01, eth1 . 02:00:00:00:00:02, eth1 . 02:00:00:00:00:03 }"
	for _, family := range []string{"ip", "ip6"} {
		n.shell("nft add element " + family + " fairlead_return routers '" + routers + "'")
		n.syncOnce()
		nftgolden.Check(t, n.host, family+" fairlead_return", family)
	}
}
