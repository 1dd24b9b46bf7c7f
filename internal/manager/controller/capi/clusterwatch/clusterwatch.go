// Package clusterwatch lets controllers watch Clusters although Cluster API is optional and may be installed
// after Fairlead. It delays their watches until the CRDs exist. Start at WhenServed.
package clusterwatch

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// discoveryInterval is how often to check whether the Cluster API CRDs have been installed.
const discoveryInterval = 30 * time.Second

// WhenServed calls f once the Cluster CRD and the CRDs for kinds are installed. f receives an empty
// Cluster object to start a watch with. In the agent, WhenServed also waits for RBAC permission to
// watch these kinds. It periodically passes the reason for waiting to reportUnavailable, which may
// be nil.
func WhenServed(m *setup.Manager, component contract.Component, f func(cluster client.Object) error, reportUnavailable func(ctx context.Context, reason, message string) error, kinds ...schema.GroupVersionKind) error {
	served := func(ctx context.Context) (schema.GroupVersionKind, error) {
		for _, k := range kinds {
			if ok, err := contract.IsServed(m.GetRESTMapper(), k); err != nil || !ok {
				return schema.GroupVersionKind{}, err
			}
		}
		cluster, err := contract.ServedKind(m.GetRESTMapper(), "Cluster")
		if err != nil || cluster.Empty() || component != contract.Agent() {
			return cluster, err
		}
		for _, k := range append(kinds, cluster) {
			if err := m.CanWatch(ctx, k); err != nil {
				return schema.GroupVersionKind{}, err
			}
		}
		return cluster, nil
	}
	return m.Add(manager.RunnableFunc(func(ctx context.Context) error {
		failing := false
		for {
			kind, err := served(ctx)
			wasFailing := failing
			failing = err != nil && !apierrors.IsNotFound(err) // NotFound only means that a CRD is not installed.
			switch {
			case ctx.Err() != nil:
				return nil
			case failing && !wasFailing: // Log only the first of consecutive failures.
				m.Logger.Error("failed to check access to Cluster API resources; if access is forbidden, "+component.RBACFix, "kinds", kinds, "err", err)
			case err == nil && !kind.Empty():
				if err := f(setup.Metadata(kind)); err != nil {
					return fmt.Errorf("watching Clusters: %w", err)
				}
				return nil
			}
			if reason, message := unavailableReason(component, err); reportUnavailable != nil && reason != "" {
				if err := reportUnavailable(ctx, reason, message); err != nil && ctx.Err() == nil {
					m.Logger.Error("failed to update LoadBalancer status to explain why control plane endpoints cannot be published", "reason", message, "err", err)
				}
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(cmp.Or(m.Poll, discoveryInterval)):
			}
		}
	}))
}

// unavailableReason returns a condition reason and message that explain why Clusters cannot be
// watched. A nil or NotFound err means that a CRD is missing. Both results are empty for unexpected
// errors.
func unavailableReason(component contract.Component, err error) (reason, message string) {
	switch {
	case err == nil, apierrors.IsNotFound(err):
		return clusterv1.ReasonNotInstalled, "Cannot publish the endpoint because the Cluster or ClusterEndpoint CRD is missing: install Cluster API and the CRDs in Fairlead's Helm chart."
	case apierrors.IsForbidden(err):
		return clusterv1.ReasonForbidden, fmt.Sprintf("%s lacks permission to watch Clusters and ClusterEndpoints, so it cannot publish the endpoint: %s.", strings.ToUpper(component.Name[:1])+component.Name[1:], component.RBACFix)
	}
	return "", ""
}

// OwnedBy returns a function that maps a Cluster to the objects it owns. list selects their kind. The
// controllers of ExternalControlPlanes and UnmanagedClusters use it to reconcile those objects when their
// Cluster API Cluster changes.
func OwnedBy(m *setup.Manager, list func() client.ObjectList) func(context.Context, client.Object) []reconcile.Request {
	return func(ctx context.Context, cluster client.Object) []reconcile.Request {
		all := list()
		if err := m.Client.List(ctx, all, client.InNamespace(cluster.GetNamespace())); err != nil {
			m.Logger.Error("failed to list objects owned by Cluster", "cluster", cluster.GetNamespace()+"/"+cluster.GetName(), "err", err)
			return nil
		}
		var out []reconcile.Request
		if err := meta.EachListItem(all, func(o runtime.Object) error {
			if c, ok := o.(client.Object); ok {
				if ref := contract.OwnerClusterRef(c); ref != nil && ref.Name == cluster.GetName() {
					out = append(out, setup.Request(c.GetNamespace(), c.GetName()))
				}
			}
			return nil
		}); err != nil {
			m.Logger.Error("failed to iterate over objects owned by Cluster", "cluster", cluster.GetNamespace()+"/"+cluster.GetName(), "err", err)
		}
		return out
	}
}
