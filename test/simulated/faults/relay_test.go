//go:build long

package faults

import (
	"net"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

func startRelay(t *testing.T, at, to netip.AddrPort) *fleet.Relay {
	t.Helper()
	l, err := net.Listen("tcp", at.String())
	kubetest.Must(t, err)
	r := fleet.NewRelay(l, to)
	t.Cleanup(r.Close)
	return r
}
