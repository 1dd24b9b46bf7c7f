//go:build e2e

package nl_test

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/test/framework/netns"
	"golang.org/x/sys/unix"
)

func dial(t *testing.T) *nl.Conn {
	t.Helper()
	n := netns.New()
	t.Cleanup(n.Close)
	var c *nl.Conn
	err := n.Namespace("host").Do(func() (err error) {
		c, err = nl.Dial(unix.NETLINK_NETFILTER)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func named(s string) (a nl.Attrs) {
	a.String(unix.NFTA_TABLE_NAME, s)
	return a
}

func tables(t *testing.T, c *nl.Conn) (n int) {
	t.Helper()
	err := c.Dump(nl.Tables<<8|unix.NFT_MSG_GETTABLE, nl.Header(unix.NFPROTO_INET, 0), nil, nl.HeaderLen, func([]byte, nl.Attrs) error {
		n++
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// A rejected batch must have no effect and must leave the connection usable.
func TestBatchErrorIdentifiesMessage(t *testing.T) {
	c := dial(t)
	b := &nl.Batch{}
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, named("one"))
	bad := b.Add(unix.NFT_MSG_DELTABLE, 0, unix.NFPROTO_INET, named("none"))
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, named("two"))
	err := c.Commit(b)
	var r *nl.BatchError
	if !errors.As(err, &r) || r.Message != bad || !errors.Is(err, unix.ENOENT) {
		t.Fatalf("Commit() = %v (%+v), want ENOENT for message %d", err, r, bad)
	}
	if r.Offset != 0 {
		t.Errorf("Offset = %d, want 0 (the name attribute)", r.Offset)
	}
	if n := tables(t, c); n != 0 {
		t.Errorf("got %d tables after a rejected batch, want 0", n)
	}
	b = &nl.Batch{}
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, named("one"))
	if err := c.Commit(b); err != nil {
		t.Fatal(err)
	}
	if n := tables(t, c); n != 1 {
		t.Errorf("got %d tables, want 1", n)
	}
}

func TestCommitEmptyBatch(t *testing.T) {
	if err := dial(t).Commit(&nl.Batch{}); err != nil {
		t.Error(err)
	}
}

func TestCommitFailsAfterClose(t *testing.T) {
	c := dial(t)
	c.Close()
	b := &nl.Batch{}
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, named("one"))
	if err := c.Commit(b); !errors.Is(err, unix.EBADF) {
		t.Errorf("Commit() = %v, want EBADF", err)
	}
}

func TestAttrsRoundTrip(t *testing.T) {
	var a nl.Attrs
	a.String(1, "name")
	at := a.Begin(2)
	a.U8(3, 9)
	a.U32(4, 0x01020304)
	a.End(at)
	seen := map[uint16]string{}
	for t1, v := range a.All() {
		seen[t1] = string(v)
		if t1 == 2 {
			for t2, v := range nl.Attrs(v).All() {
				seen[t2] = string(v)
			}
		}
	}
	if seen[1] != "name\x00" || seen[3] != "\x09" || seen[4] != "\x01\x02\x03\x04" {
		t.Errorf("decoded attributes differ from the encoded ones: %v", seen)
	}
	for n := range a { // Truncated input must not cause a panic.
		for range a[:n].All() {
		}
	}
}
