package node

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/retention"
	v1 "k8s.io/api/core/v1"
)

// RetentionInput is the input of RetainedTargets.
type RetentionInput struct {
	// Have lists the current targets in the hub.
	Have []v1alpha1.Target
	// Nodes lists all Nodes in the tenant cluster.
	Nodes []v1.Node
	// Deleted reports whether a watch observed the deletion of a Node.
	Deleted func(uid string) bool
	// Retention is the period for which the targets of missing Nodes are, or would be, kept.
	Retention retention.Period
}

// RetainedTargets returns the targets to keep although their Nodes are missing, and the time at
// which to remove them.
//
// It starts keeping targets only if more than half of the Nodes are missing, which suggests that
// the cluster was restored from a backup. Removing those targets could cause an outage, whereas a
// stale target only fails its health check. A target is never kept if an existing Node has its name
// or address.
func RetainedTargets(m RetentionInput) (retained []v1alpha1.Target, until time.Time) {
	existing := map[string]bool{}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		existing["uid "+string(n.UID)], existing["name "+n.Name] = true, true
		for _, a := range n.Status.Addresses {
			existing["address "+a.Address] = true
		}
	}
	known := 0
	for _, t := range m.Have {
		if existing["uid "+t.UID] {
			known++
			continue
		}
		if m.Deleted(t.UID) || existing["name "+t.Name] || anyOf(existing, t.Addresses) {
			continue
		}
		known++
		retained = append(retained, t)
	}

	if len(retained) == 0 || m.Retention.Expired {
		return nil, time.Time{}
	}
	mostAreMissing := 2*len(retained) > known
	if !m.Retention.Recorded && !mostAreMissing {
		return nil, time.Time{}
	}
	return retained, m.Retention.Until
}

func anyOf(existing map[string]bool, addresses []string) bool {
	for _, a := range addresses {
		if existing["address "+a] {
			return true
		}
	}
	return false
}
