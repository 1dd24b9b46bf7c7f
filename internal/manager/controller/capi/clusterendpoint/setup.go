package clusterendpoint

import (
	"context"
	"errors"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterwatch"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "endpoint"

// SetupWithManager adds the controller that sets the control plane endpoint of Cluster API Clusters to m.
// Cluster API is optional, so the watch on Clusters starts only once their CRD exists.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	c, err := m.NewController(Name, m.Polling(m.Pausable(r, nil)), 4)
	if err != nil {
		return err
	}
	sources := []source.Source{
		m.Kind(&clusterv1.ClusterEndpoint{}, func(_ context.Context, o client.Object) []reconcile.Request {
			if e, ok := o.(*clusterv1.ClusterEndpoint); ok {
				return []reconcile.Request{setup.Request(e.Namespace, e.Spec.Cluster)}
			}
			return nil
		}, setup.ContentChanged),
		m.Kind(&clusterv1.LoadBalancer{}, r.MapLoadBalancer, LoadBalancerChanged),
		// When this controller runs in the agent, the watch covers all Services. When it runs in the
		// manager, the watch covers only the Services created for LoadBalancers, and the rest are
		// polled.
		m.Kind(&corev1.Service{}, r.MapService, ServiceChanged),
	}
	watchClusters := func(cluster client.Object) error { return c.Watch(m.Kind(cluster, nil, setup.ContentChanged)) }
	if r.RemoteHub != nil { // Outside the hub, the ClusterEndpoint CRD may not be installed yet.
		return clusterwatch.WhenServed(m, r.Component, func(cluster client.Object) error {
			return errors.Join(setup.Watch(c, sources...), watchClusters(cluster))
		}, r.ReportUnavailable, clusterv1.GroupVersion.WithKind("ClusterEndpoint"))
	}
	return errors.Join(setup.Watch(c, sources...), clusterwatch.WhenServed(m, r.Component, watchClusters, nil))
}
