package externalcontrolplane

import (
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterwatch"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "externalcontrolplane"

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	if err := m.Add(r); err != nil {
		return err
	}
	c, err := m.NewController(Name, m.Pausable(r, nil), 4, r.Queue)
	if err != nil {
		return err
	}
	return clusterwatch.WhenServed(m, r.Component, func(cluster client.Object) error {
		return setup.Watch(c,
			m.Kind(&controlplanev1.ExternalControlPlane{}, nil),
			m.Kind(cluster, clusterwatch.OwnedBy(m, func() client.ObjectList { return &controlplanev1.ExternalControlPlaneList{} }), setup.ContentChanged),
		)
	}, nil, controlplanev1.GroupVersion.WithKind("ExternalControlPlane"))
}
