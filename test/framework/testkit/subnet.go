package testkit

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"

	"fairlead.dev/fairlead/test/framework/loopback"
)

const (
	firstNodeHost  = 11
	lastNodeHost   = 250
	subnetAttempts = 100
)

// subnet is a /24 of loopback addresses reserved for one control plane.
type subnet struct {
	prefix netip.Prefix
	claim  io.Closer
}

// claimSubnet reserves the requested subnet. Given the zero value, it picks a free one between
// 127.128.0.0 and 127.191.255.0.
func claimSubnet(requested netip.Prefix) (*subnet, error) {
	if requested.IsValid() {
		return tryClaim(requested)
	}
	for range subnetAttempts {
		base := netip.AddrFrom4([4]byte{127, byte(128 + rand.IntN(64)), byte(rand.IntN(256)), 0})
		s, err := tryClaim(netip.PrefixFrom(base, 24))
		if !errors.Is(err, loopback.ErrClaimed) {
			return s, err
		}
	}
	return nil, fmt.Errorf("tried %d loopback subnets: each is %w", subnetAttempts, loopback.ErrClaimed)
}

func tryClaim(p netip.Prefix) (*subnet, error) {
	if p.Bits() != 24 || !p.Addr().Is4() || !p.Addr().IsLoopback() {
		return nil, fmt.Errorf("subnet %s: want a /24 within 127.0.0.0/8", p)
	}
	claim, err := loopback.Claim(p.Masked())
	if err != nil {
		return nil, err
	}
	return &subnet{prefix: p.Masked(), claim: claim}, nil
}

func (s *subnet) release() { _ = s.claim.Close() }

func (s *subnet) host(n byte) netip.Addr {
	a := s.prefix.Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}
