package hybrid

import "fairlead.dev/fairlead/internal/dataplane"

var _ dataplane.FlowSharer = (*Dataplane)(nil)

// DisplacedFlows implements dataplane.FlowSharer.
func (d *Dataplane) DisplacedFlows() []dataplane.Flow {
	if sharer, ok := d.Kernel.(dataplane.FlowSharer); ok {
		return sharer.DisplacedFlows()
	}
	return nil
}

// DisplacedFlowsChanged implements dataplane.FlowSharer.
func (d *Dataplane) DisplacedFlowsChanged() <-chan struct{} {
	if sharer, ok := d.Kernel.(dataplane.FlowSharer); ok {
		return sharer.DisplacedFlowsChanged()
	}
	return nil
}

// LearnFlows implements dataplane.FlowSharer.
func (d *Dataplane) LearnFlows(peer string, flows []dataplane.Flow) error {
	if sharer, ok := d.Kernel.(dataplane.FlowSharer); ok {
		return sharer.LearnFlows(peer, flows)
	}
	return nil
}

// PeerLost implements dataplane.FlowSharer.
func (d *Dataplane) PeerLost() {
	if sharer, ok := d.Kernel.(dataplane.FlowSharer); ok {
		sharer.PeerLost()
	}
}
