package builtin

import (
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

var _ dataplane.HandshakeCounter = (*Dataplane)(nil)

// Handshakes implements dataplane.HandshakeCounter. It includes the HTTP listeners, which share
// Options.Ports. The result is empty without CAP_NET_ADMIN.
func (d *Dataplane) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	return d.opts.Ports.Handshakes()
}
