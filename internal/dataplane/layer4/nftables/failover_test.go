//go:build e2e

package nftables_test

import (
	"errors"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// With source IP preservation, a proxy that takes over a connection sends it to the same target.
// Flushing conntrack simulates the failover.
func TestFailoverKeepsConnectionsWithPreservedSource(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12, 13)
	w.apply(dualStack(lb.TCP, func(p *lb.Pool) { p.PreserveSourceIP = true }, 11, 12, 13))
	var open []*session
	for range 20 {
		open = append(open, w.mustDial("", vip), w.mustDial("", vip6))
	}
	w.run(w.host, "conntrack", "-F")
	for _, s := range open {
		for range 3 {
			if err := s.echo(); err != nil {
				t.Fatalf("connection to %s: %v", s.target, err)
			}
		}
	}
}

// A masqueraded connection cannot survive a failover, because the target would see a different
// source address.
func TestFailoverResetsMasqueradedConnections(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.apply(dualStack(lb.TCP, defaultPool, 11))
	for _, to := range []string{vip, vip6} {
		s := w.mustDial("", to)
		w.run(w.host, "conntrack", "-F")
		if err := s.echo(); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: got %v, want a reset", to, err)
		}
	}
}
