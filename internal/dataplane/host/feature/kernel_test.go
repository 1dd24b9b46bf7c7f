//go:build e2e

package feature

import (
	"testing"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/test/framework/netns"
	"golang.org/x/sys/unix"
)

func TestCompleteKernelPassesAndStaysUnchanged(t *testing.T) {
	network := netns.New()
	defer network.Close()
	err := network.Namespace("host").Do(func() error {
		var c nft.Conn
		defer c.Close()
		for _, f := range table() {
			if got, err := f.test(&c); got != Native {
				t.Errorf("%s: got %v, %v, want native support", f.Name, got, err)
			}
			if f.xtables == nil {
				continue
			}
			f.rules = inetRule(nft.Goto("missing"))
			if got, err := f.test(&c); got != XTables {
				t.Errorf("%s without its nftables module: got %v, %v, want the iptables extension", f.Name, got, err)
			}
		}
		if missing, err := Missing(NFTablesDataplane, Announcement, ReplyRouting); len(missing) > 0 || err != nil {
			t.Errorf("Missing() = %v, %v", missing, err)
		}

		tables, err := c.Tables(unix.NFPROTO_UNSPEC, "")
		if len(tables) > 0 {
			t.Errorf("the tests left %v", tables)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
