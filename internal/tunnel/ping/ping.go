// Package ping defines the UDP messages with which proxies monitor connectors inside the tunnel.
//
// A proxy routes one address to each of a connector's two keys, and sends Requests to both. WireGuard
// checks the source of a Reply, so that address proves which key is in use. A connector that has news,
// or misses the Requests, sends an unsolicited Reply from both addresses, of which one arrives.
//
// Receivers ignore trailing bytes, so later versions can add fields.
package ping

import (
	"encoding/binary"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
)

const (
	// Port is the port at both ends, so that conntrack takes an unsolicited Reply for a reply.
	// It must differ from the ports that a proxy opens on all addresses, such as that of its heartbeats.
	Port = 7979
	// Slots is the number of a connector's keys. Their addresses have the first indexes of its lane.
	Slots = tunneladdr.PingIndex + 1

	// MaxReplySize is the size of a Reply with maxLimited targets.
	MaxReplySize = replyHeaderSize + maxLimited*aliasPortSize + cutOffSize

	replyHeaderSize, aliasPortSize = 3, 4
	maxLimited                     = 64
	cutOffSize                     = 1

	unit = 100 * time.Millisecond
)

// Address returns the address of one of a connector's keys.
func Address(block netip.Prefix, lane, slot int) netip.Addr {
	return tunneladdr.OnLane(tunneladdr.Alias(block, slot), lane)
}

// Request is a proxy's message. Its durations are at most 25 seconds.
type Request struct {
	// Selected means that the proxy sends new connections to this connector.
	Selected bool
	// Interval is the time until the next Request.
	Interval time.Duration
	// Spread is the period over which connectors distribute their handshakes if the Requests stop.
	Spread time.Duration
}

// Encode returns the UDP payload.
func (r Request) Encode() []byte {
	return []byte{flag(r.Selected), byte(r.Interval / unit), byte(r.Spread / unit)}
}

// DecodeRequest is the inverse of Request.Encode.
func DecodeRequest(b []byte) (Request, bool) {
	if len(b) < 3 {
		return Request{}, false
	}
	return Request{Selected: b[0] != 0, Interval: time.Duration(b[1]) * unit, Spread: time.Duration(b[2]) * unit}, true
}

// State is the state of a connector.
type State byte

// No Reply has the state Unknown.
const (
	Unknown State = iota
	Serving
	Draining
	Stopped
)

// AliasPort identifies a port of a target by the index of its alias.
type AliasPort struct{ Index, Port uint16 }

// Reply is a connector's message.
type Reply struct {
	State State
	// Unsolicited asks for a Request.
	Unsolicited bool
	// Limited has one target of each Service that has recently lost connections because the connector was full.
	Limited []AliasPort
	// CutOff means that at least half of the targets that the connector has tried do not answer it.
	CutOff bool
}

// Encode returns the UDP payload. It omits the targets beyond maxLimited.
//
// The byte after the targets is 0, or the real state of a connector that is cut off. The first byte then says
// at least Draining, so that proxies of earlier versions also prefer the other connector.
func (r Reply) Encode() []byte {
	limited := r.Limited[:min(len(r.Limited), maxLimited)]
	b := []byte{byte(r.State), flag(r.Unsolicited), byte(len(limited))}
	for _, target := range limited {
		b = binary.BigEndian.AppendUint16(b, target.Index)
		b = binary.BigEndian.AppendUint16(b, target.Port)
	}

	if !r.CutOff {
		return append(b, byte(Unknown))
	}
	b[0] = byte(max(r.State, Draining))
	return append(b, byte(r.State))
}

// DecodeReply is the inverse of Reply.Encode.
func DecodeReply(b []byte) (Reply, bool) {
	if len(b) < 2 || !State(b[0]).isValid() {
		return Reply{}, false
	}

	r := Reply{State: State(b[0]), Unsolicited: b[1] != 0}
	if len(b) < replyHeaderSize {
		return r, true // An older connector reports no limits.
	}
	rest := b[replyHeaderSize:]
	for len(r.Limited) < int(b[2]) && len(rest) >= aliasPortSize {
		r.Limited = append(r.Limited, AliasPort{Index: binary.BigEndian.Uint16(rest), Port: binary.BigEndian.Uint16(rest[2:])})
		rest = rest[aliasPortSize:]
	}

	if len(r.Limited) == int(b[2]) && len(rest) >= cutOffSize && State(rest[0]).isValid() {
		r.State = State(rest[0])
		r.CutOff = true
	}
	return r, true
}

func (s State) isValid() bool { return s != Unknown && s <= Stopped }

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}
