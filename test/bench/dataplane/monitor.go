package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// monitor counts the netlink notifications for changes to a host's nftables rules. The kernel sends
// one for each object in a transaction, so they approximate the size of the transaction.
type monitor struct{ conn *netlink.Conn }

func (h *host) monitor() (*monitor, error) {
	m := &monitor{}
	err := h.Do(func() (err error) {
		m.conn, err = netlink.Dial(unix.NETLINK_NETFILTER, nil)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("subscribing to nftables notifications on %s: %w", h.Name(), err)
	}
	if err := errors.Join(m.conn.JoinGroup(unix.NFNLGRP_NFTABLES), m.conn.SetReadBuffer(8<<20)); err != nil {
		m.conn.Close()
		return nil, fmt.Errorf("subscribing to nftables notifications on %s: %w", h.Name(), err)
	}
	return m, nil
}

// count returns the number and total size of notifications, reading until none arrives for 200ms.
func (m *monitor) count(ctx context.Context) (messages, bytes int, err error) {
	for ctx.Err() == nil {
		if err := m.conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
			return 0, 0, err
		}
		got, err := m.conn.Receive()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return messages, bytes, nil
		} else if err != nil {
			return 0, 0, fmt.Errorf("receiving nftables notifications: %w", err)
		}
		messages += len(got)
		for _, g := range got {
			bytes += int(g.Header.Length)
		}
	}
	return 0, 0, context.Cause(ctx)
}

func (m *monitor) close() { m.conn.Close() }
