//go:build e2e

package nftables_test

import (
	"errors"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

const vip = "198.18.0.1:80"

func simple(targets ...lb.Target) *lb.Config {
	return newConfigBuilder().group("acme", "nodes", targets...).pool("acme", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, vip, "web").build()
}

func TestConnectionsAreDistributed(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12, 13)
	w.apply(simple(newTarget(11, false), newTarget(12, false), newTarget(13, false)))
	got := w.distribution("", vip, 90)
	for _, m := range []string{"10.2.0.11", "10.2.0.12", "10.2.0.13"} {
		if got[m] < 12 {
			t.Errorf("connections per target = %v, want about 30 each", got)
		}
	}
	w.apply(simple(newTarget(12, false), newTarget(13, false)))
	if got := w.distribution("", vip, 30); got["10.2.0.11"] > 0 {
		t.Errorf("removed target received connections: %v", got)
	}
}

func TestMissingTargetOrPortRejectsClients(t *testing.T) {
	w := newTestEnv(t)
	w.apply(simple())
	for _, to := range []string{vip, "198.18.0.1:81"} {
		if _, err := w.dial(w.client, "", to); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dialing %s: got %v, want connection refused", to, err)
		}
	}
}

func TestOpenConnectionsKeepTarget(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.apply(simple(newTarget(12, false)))
	if err := s.echo(); err != nil {
		t.Errorf("connection to a removed target: %v", err)
	}
	if got := w.distribution("", vip, 10); got["10.2.0.12"] != 10 {
		t.Errorf("new connections = %v, want all on 10.2.0.12", got)
	}
}
