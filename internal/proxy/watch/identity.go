package watch

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/types"
)

// HubIdentity holds the values with which a proxy detects that its hub was restored or replaced.
// The zero value matches any hub.
type HubIdentity struct {
	// HubUID is the UID of the kube-system namespace. ProxyUID is the UID of this Proxy, or empty if
	// none is known.
	HubUID   string    `json:"hubUID,omitempty"`
	ProxyUID types.UID `json:"proxyUID,omitempty"`
	// Sequence is the highest status.sequence that the proxy has written. A lower value in the hub
	// reveals a restore.
	Sequence int64 `json:"sequence,omitempty"`
	// Epoch is the last value of a Tenant's status.hubEpoch that this proxy accepted. The manager
	// increments that counter to make agents resync after a hub restore.
	Epoch int64 `json:"epoch,omitempty"`
	// ResyncedEpoch is the value of Epoch when this proxy last recovered from a hub restore, or 0.
	ResyncedEpoch int64 `json:"resyncedEpoch,omitempty"`
	// ObservedEpoch is the highest Tenant status.hubEpoch seen during the current recovery from a hub
	// restore.
	ObservedEpoch int64 `json:"observedEpoch,omitempty"`
	// Frozen is HubRestored or HubReplaced while the proxy recovers from that event, and empty
	// otherwise.
	Frozen string `json:"frozen,omitempty"`
	// Stale is true if the configuration saved on disk may be older than the hub's. See
	// HubChange.Stale.
	Stale bool `json:"stale,omitempty"`
	// Restored records that a hub restore was detected, because later writes to the hub can erase the
	// evidence.
	Restored bool `json:"restored,omitempty"`
	// Versions holds the latest known resource version of each watched kind. It is omitted from the
	// JSON because the checkpoint stores the versions elsewhere.
	Versions Versions `json:"-"`
}

// skipObservedEpoch is called if the hub may have been restored again during a recovery. That restore may have
// undone the agents' resync, so it makes the proxy wait for a resync with a higher epoch.
func (m *HubIdentity) skipObservedEpoch() {
	m.Epoch, m.ObservedEpoch = max(m.Epoch, m.ObservedEpoch), 0
}

// HubState is the result of reading the hub's identity from the API server.
type HubState struct {
	// HubUID is the UID of the kube-system namespace.
	HubUID string
	// Proxy is the Proxy object that represents this proxy in the hub, or nil if it does not exist.
	Proxy *v1alpha1.Proxy
}

// HubChange describes a restore or replacement of the hub.
type HubChange struct {
	// Reason is ReasonHubRestored or ReasonHubReplaced.
	Reason string
	// Message explains how the restore or replacement was detected.
	Message string
	// Stale is true if the proxy started from the configuration saved on disk and found its Proxy
	// object deleted. The saved configuration may then be older than the hub's, so the proxy stops
	// serving addresses that the hub has reallocated.
	Stale bool
}

// detectChange compares the hub's current state with m. It returns nil unless the hub was restored
// or replaced.
func (m HubIdentity) detectChange(a HubState) *HubChange {
	restored := func(format string, args ...any) *HubChange {
		return &HubChange{Reason: v1alpha1.ReasonHubRestored, Message: fmt.Sprintf(format, args...)}
	}
	switch {
	case m.HubUID == "":
		return nil
	case a.HubUID != m.HubUID:
		return &HubChange{Reason: v1alpha1.ReasonHubReplaced, Message: fmt.Sprintf("connected to a different hub, whose kube-system UID is %s", a.HubUID)}
	case m.Restored:
		return restored("this proxy detected earlier that the hub was restored from a backup")
	case m.ProxyUID == "":
		return nil
	case a.Proxy == nil:
		return restored("the hub was probably restored: this Proxy disappeared")
	case a.Proxy.UID != m.ProxyUID:
		return restored("the hub was probably restored: this Proxy has another UID")
	case a.Proxy.Status.Sequence < m.Sequence:
		return restored("the hub was probably restored: status.sequence went back to %d from %d", a.Proxy.Status.Sequence, m.Sequence)
	}
	return nil
}

// detectRollback reports a hub restore if version, from a consistent list of r, is older than a
// resource version that the proxy has already seen.
func (m HubIdentity) detectRollback(r Resource, version string) *HubChange {
	if !Newer(m.Versions[r], version) {
		return nil
	}
	return &HubChange{Reason: v1alpha1.ReasonHubRestored, Message: fmt.Sprintf("the hub was probably restored: the resource version of %s went back", r)}
}
