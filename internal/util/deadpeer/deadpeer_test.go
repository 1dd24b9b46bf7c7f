package deadpeer

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyUnansweredAttemptsMakeAPeerSilent(t *testing.T) {
	for name, c := range map[string]struct {
		info unix.TCPInfo
		want bool
	}{
		"retransmissions for a minute":        {unix.TCPInfo{Last_ack_recv: 61_000, Retransmits: 8}, true},
		"short outage":                        {unix.TCPInfo{Last_ack_recv: 40_000, Retransmits: 7}, false},
		"idle without keepalives":             {unix.TCPInfo{Last_ack_recv: 600_000}, false},
		"one lost packet after a long pause":  {unix.TCPInfo{Last_ack_recv: 600_000, Retransmits: 1}, false},
		"closed window, with a probe pending": {unix.TCPInfo{Last_ack_recv: 120_000, Probes: 1}, false},
		"closed window, with lost probes":     {unix.TCPInfo{Last_ack_recv: 61_000, Probes: 3}, true},
	} {
		if got := IsSilent(&c.info); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
