// Package deadpeer defines when the peer of a TCP connection counts as gone.
//
// Keepalives find such a peer only while the connection is idle. Once data waits for an acknowledgement, Linux
// sends none, and retransmits for about 15 minutes. TCP_USER_TIMEOUT would shorten that, but would also end
// connections to live peers that pause reading. So the owner of the sockets also polls them with IsSilent.
package deadpeer

import (
	"time"

	"golang.org/x/sys/unix"
)

// These are the settings for TCP keepalives.
const (
	KeepaliveIdle     = 30 * time.Second
	KeepaliveInterval = 10 * time.Second
	KeepaliveProbes   = 3
)

const (
	// Timeout is how long a peer can leave everything unanswered.
	Timeout = KeepaliveIdle + KeepaliveProbes*KeepaliveInterval
	// PollInterval is the longest time between two calls of IsSilent for a socket.
	PollInterval = 15 * time.Second
)

// minAttempts allows for one lost packet. A peer that does not read is probed only every two minutes.
const minAttempts = 2

// IsSilent reports whether a peer has acknowledged nothing for Timeout, despite repeated attempts. It reads only the
// fields Retransmits, Probes and Last_ack_recv.
func IsSilent(info *unix.TCPInfo) bool {
	silence := time.Duration(info.Last_ack_recv) * time.Millisecond
	return silence >= Timeout && (info.Retransmits >= minAttempts || info.Probes > minAttempts)
}
