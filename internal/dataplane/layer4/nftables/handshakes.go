package nftables

import (
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/handshake"
	"fairlead.dev/fairlead/internal/model/lb"
)

var _ dataplane.HandshakeCounter = (*Dataplane)(nil)

// Handshakes implements dataplane.HandshakeCounter for translated and directly forwarded ports.
func (d *Dataplane) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	translated := func() (map[lb.Socket]dataplane.Outcomes, error) { return d.layout.handshakes.Read(d.conns.reads) }
	return handshake.Sum(translated, d.direct.Handshakes)
}
