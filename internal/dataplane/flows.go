package dataplane

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Flow is a connection or UDP flow that is forwarded directly. It is comparable.
type Flow struct {
	Client   netip.AddrPort
	Frontend lb.Socket
	Target   netip.Addr
}

// MaxDisplacedFlows limits the flows that one proxy shares. Peers reject a longer list.
const MaxDisplacedFlows = 1 << 19

// FlowSharer is implemented by data planes that forward directly. All proxies hash a flow to the same
// target, so a peer can continue it without any state, unless the targets have changed since the flow
// started. Such a flow is displaced, and its proxy tells the peers about it.
//
// All methods are safe for concurrent use.
type FlowSharer interface {
	// DisplacedFlows returns this proxy's flows whose target is not the one that the hash selects now.
	// Tenants share MaxDisplacedFlows equally. The caller must not modify the result.
	DisplacedFlows() []Flow
	// DisplacedFlowsChanged is signaled when the result of DisplacedFlows changes.
	DisplacedFlowsChanged() <-chan struct{}
	// LearnFlows replaces the displaced flows of a peer. It returns once this host would continue them.
	// They stay in effect after the peer dies. Flows that contradict the configuration are ignored.
	LearnFlows(peer string, flows []Flow) error
	// PeerLost tells the data plane that it may have inherited flows that it has not seen. Drains then
	// wait for their timeouts.
	PeerLost()
}
