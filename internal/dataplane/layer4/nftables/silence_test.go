package nftables

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlySilenceWithUnacknowledgedDataEndsConnection(t *testing.T) {
	for name, c := range map[string]struct{ unacknowledged, silent, dead bool }{
		"idle":      {silent: true},
		"busy":      {unacknowledged: true},
		"abandoned": {unacknowledged: true, silent: true, dead: true},
	} {
		var tracker silenceTracker
		start := time.Now()
		for elapsed := time.Duration(0); elapsed < time.Minute; elapsed += time.Second {
			f := flow{protocol: unix.IPPROTO_TCP, state: tcpEstablished, unacknowledged: c.unacknowledged, timeout: 5 * time.Minute}
			if c.silent {
				f.timeout -= elapsed
			}
			want := c.dead && elapsed >= silenceTimeout
			if got := tracker.isDead(&f, start.Add(elapsed)); got != want {
				t.Fatalf("%s connection after %v: dead = %t, want %t", name, elapsed, got, want)
			}
		}
	}
}
