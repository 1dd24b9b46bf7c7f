//go:build e2e

package nl

import (
	"errors"
	"fmt"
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

func TestDumpReturnsErrorOfLastMessage(t *testing.T) {
	c := dialInNamespace(t, unix.NETLINK_ROUTE)
	if err := c.FilterDumps(); err != nil {
		t.Fatal(err)
	}

	missingTable := [unix.SizeofRtMsg]byte{0: unix.AF_INET, 4: 99}
	err := c.Dump(unix.RTM_GETROUTE, missingTable[:], nil, unix.SizeofRtMsg, func([]byte, Attrs) error { return nil })
	if !errors.Is(err, unix.ENOENT) {
		t.Errorf("Dump() = %v, want ENOENT", err)
	}
}

func TestInterruptionDoesNotHideFailure(t *testing.T) {
	c := dialInNamespace(t, unix.NETLINK_NETFILTER)
	addTables := func(count int) {
		var b Batch
		for i := range count {
			var table Attrs
			table.String(unix.NFTA_TABLE_NAME, fmt.Sprintf("t%d_%0200d", count, i))
			b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, table)
		}
		b.message(unix.NFNL_MSG_BATCH_END, 0, Header(unix.AF_UNSPEC, Tables), nil)
		if err := c.send(b.buf); err != nil { // Commit would wait for the dump.
			t.Fatal(err)
		}
	}
	addTables(1000) // The dump needs several datagrams.

	failure := errors.New("callback failed")
	err := c.Dump(Tables<<8|unix.NFT_MSG_GETTABLE, Header(unix.NFPROTO_INET, 0), nil, HeaderLen, func([]byte, Attrs) error {
		addTables(1)
		return failure
	})
	if got := IgnoreInterrupted(err); !errors.Is(got, failure) {
		t.Errorf("IgnoreInterrupted(%q) = %v, want %q", err, got, failure)
	}
}
