package testkit

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
)

const (
	apiServerPort  = 6443
	etcdPort       = 2379
	etcdPeerPort   = 2380
	claimPort      = 6442
	firstNodeHost  = 11
	lastNodeHost   = 250
	claimHost      = 254
	subnetAttempts = 100
)

// errSubnetInUse indicates that another control plane or process uses the subnet.
var errSubnetInUse = errors.New("subnet is in use")

// subnet is a /24 of loopback addresses reserved for one control plane. The reservation is a
// listening socket, so the kernel releases it when this process exits.
type subnet struct {
	prefix netip.Prefix
	claim  net.Listener
}

// claimSubnet reserves the requested subnet. Given the zero value, it picks a free one between
// 127.128.0.0 and 127.191.255.0.
func claimSubnet(requested netip.Prefix) (*subnet, error) {
	if requested.IsValid() {
		return tryClaim(requested)
	}
	for range subnetAttempts {
		base := netip.AddrFrom4([4]byte{127, byte(128 + rand.IntN(64)), byte(rand.IntN(256)), 0})
		if s, err := tryClaim(netip.PrefixFrom(base, 24)); err == nil {
			return s, nil
		}
	}
	return nil, fmt.Errorf("no loopback subnet is free after %d tries", subnetAttempts)
}

func tryClaim(p netip.Prefix) (*subnet, error) {
	if p.Bits() != 24 || !p.Addr().Is4() || !p.Addr().IsLoopback() {
		return nil, fmt.Errorf("subnet %s: want a /24 within 127.0.0.0/8", p)
	}
	s := &subnet{prefix: p.Masked()}
	l, err := net.Listen("tcp4", netip.AddrPortFrom(s.host(claimHost), claimPort).String())
	if err != nil {
		return nil, fmt.Errorf("subnet %s: %w (%w)", p, errSubnetInUse, err)
	}
	s.claim = l
	// Programs other than these tests may use the subnet, so also check that the ports are free.
	for _, port := range []uint16{apiServerPort, etcdPort, etcdPeerPort} {
		l, err := net.Listen("tcp4", netip.AddrPortFrom(s.host(1), port).String())
		if err != nil {
			s.release()
			return nil, fmt.Errorf("subnet %s: %w (%w)", p, errSubnetInUse, err)
		}
		_ = l.Close()
	}
	return s, nil
}

func (s *subnet) release() { _ = s.claim.Close() }

func (s *subnet) host(n byte) netip.Addr {
	a := s.prefix.Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}
