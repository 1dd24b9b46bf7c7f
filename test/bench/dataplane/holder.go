package main

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

type holdParams struct {
	From  netip.AddrPort // the first of Count consecutive source ports
	To    netip.AddrPort
	Count int
}

type dropParams struct {
	Target netip.Addr
	Count  int
}

// holderOps returns the operations of a client that keeps many connections open.
func holderOps() ops {
	held := map[netip.Addr][]int{}
	return ops{
		// hold opens connections and returns the number of open connections per target.
		"hold": op(func(p holdParams) (map[netip.Addr]int, error) {
			for i := range p.Count {
				fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
				if err != nil {
					return nil, err
				}
				target, err := connectAndIdentify(fd, netip.AddrPortFrom(p.From.Addr(), p.From.Port()+uint16(i)), p.To, 2*longProbeTimeout)
				if err != nil {
					return nil, fmt.Errorf("connection %d of %d: %w", i, p.Count, err)
				}
				held[target] = append(held[target], fd)
			}
			counts := map[netip.Addr]int{}
			for m, fds := range held {
				counts[m] = len(fds)
			}
			return counts, nil
		}),
		// drop closes up to Count connections to a target and returns how many it closed.
		"drop": op(func(p dropParams) (int, error) {
			fds := held[p.Target]
			n := min(p.Count, len(fds))
			for _, fd := range fds[:n] {
				unix.Close(fd) // This sends a reset, because connectAndIdentify sets SO_LINGER to 0.
			}
			held[p.Target] = fds[n:]
			return n, nil
		}),
	}
}
