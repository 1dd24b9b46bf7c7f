package proxyfencing

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
)

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	return m.AddController("proxyfencing", r, 1, m.Kind(&v1alpha1.Proxy{}, nil, setup.ContentChanged), m.Barrier(r.Queue, nil))
}
