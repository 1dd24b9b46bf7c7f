package unmanagedcluster

import (
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterwatch"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "unmanagedcluster"

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager, component contract.Component) error {
	c, err := m.NewController(Name, m.Pausable(r, nil), 4)
	if err != nil {
		return err
	}
	return clusterwatch.WhenServed(m, component, func(cluster client.Object) error {
		return setup.Watch(c,
			m.Kind(&infrav1.UnmanagedCluster{}, nil),
			m.Kind(cluster, clusterwatch.OwnedBy(m, func() client.ObjectList { return &infrav1.UnmanagedClusterList{} }), setup.ContentChanged),
		)
	}, nil, infrav1.GroupVersion.WithKind("UnmanagedCluster"))
}
