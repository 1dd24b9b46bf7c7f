package leaserefresh

import (
	"context"

	"fairlead.dev/fairlead/internal/kube/setup"
)

// workers is the number of concurrent reconciles. It is high because they mostly wait for the API
// server.
const workers = 32

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	return m.AddController("leaserefresh", r, workers, m.Barrier(r.Queue, func(context.Context) error { r.EnqueueUnverified(); return nil }))
}
