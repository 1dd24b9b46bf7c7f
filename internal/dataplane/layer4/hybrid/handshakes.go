package hybrid

import (
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/handshake"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Handshakes implements dataplane.HandshakeCounter. It includes the HTTP listeners, which share the
// table of private ports.
func (d *Dataplane) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	return handshake.Sum(d.Kernel.Handshakes, d.ports.Handshakes)
}
