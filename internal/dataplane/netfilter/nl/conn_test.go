//go:build e2e

package nl

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/test/framework/netns"
)

func dialInNamespace(t *testing.T, family int) (c *Conn) {
	t.Helper()
	network := netns.New()
	t.Cleanup(network.Close)
	err := network.Namespace("host").Do(func() (err error) {
		c, err = Dial(family)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestCommitWorksAfterRepliesOverflow(t *testing.T) {
	c := dialInNamespace(t, unix.NETLINK_NETFILTER)
	err := errors.Join(
		unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 4096),
		unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 1}),
	)
	if err != nil {
		t.Fatal(err)
	}
	var table Attrs
	table.String(unix.NFTA_TABLE_NAME, "one")

	var invalid, valid Batch
	for range 100 {
		invalid.Add(unix.NFT_MSG_DELTABLE, 0, unix.NFPROTO_INET, table)
	}
	if err := c.Commit(&invalid); !errors.Is(err, unix.ENOBUFS) {
		t.Fatalf("Commit() = %v, want ENOBUFS", err)
	}

	valid.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, table)
	if err := c.Commit(&valid); err != nil {
		t.Error(err)
	}
}
