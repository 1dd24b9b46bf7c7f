// Package clusterwatch starts watches on Clusters once Cluster API is installed.
package clusterwatch

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// lookForClusters is how often a cluster that serves no Clusters is asked whether it does by now.
const lookForClusters = 30 * time.Second

// WhenServed calls f with a Cluster, of which metadata alone is read, as soon as Clusters are served here, and the kinds named,
// which may be installed at any time. Where the hub is elsewhere, so may the rights to watch them; until then untended, unless nil,
// hears again and again what is lacking.
func WhenServed(m *setup.Manager, who contract.Who, f func(cluster client.Object) error, untended func(ctx context.Context, reason, message string) error, kinds ...schema.GroupVersionKind) error {
	served := func(ctx context.Context) (schema.GroupVersionKind, error) {
		for _, k := range kinds {
			if ok, err := contract.Has(m.GetRESTMapper(), k); err != nil || !ok {
				return schema.GroupVersionKind{}, err
			}
		}
		cluster, err := contract.Served(m.GetRESTMapper(), "Cluster")
		if err != nil || cluster.Empty() || who != contract.Agent() {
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
		unread := false
		for {
			kind, err := served(ctx)
			was := unread
			unread = err != nil && !apierrors.IsNotFound(err) // else it isn't served
			switch {
			case ctx.Err() != nil:
				return nil
			case unread && !was: // once, for as long as that is so
				m.Logger.Error("whether Clusters, and what is theirs, can be watched can't be read: where it is forbidden, apply "+who.Rights, "kinds", kinds, "err", err)
			case err == nil && !kind.Empty():
				if err := f(setup.Metadata(kind)); err != nil {
					return fmt.Errorf("watching Clusters: %w", err)
				}
				return nil
			}
			if reason, message := lacks(who, err); untended != nil && reason != "" {
				if err := untended(ctx, reason, message); err != nil && ctx.Err() == nil {
					m.Logger.Error("that no endpoints are published can't be said", "why", message, "err", err)
				}
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(cmp.Or(m.Poll, lookForClusters)):
			}
		}
	}))
}

// lacks says what is lacking where Clusters, or what is theirs, aren't watched, for the reason that an error gives, nil where one of the
// kinds isn't served; "": that isn't known.
func lacks(who contract.Who, err error) (reason, message string) {
	switch {
	case err == nil, apierrors.IsNotFound(err):
		return clusterv1.ReasonNotInstalled, "No Clusters are served here, or no ClusterEndpoints, so no endpoint is published: install Cluster API, and apply config/crd."
	case apierrors.IsForbidden(err):
		return clusterv1.ReasonForbidden, fmt.Sprintf("%s may not watch Clusters and their ClusterEndpoints, so no endpoint is published: apply %s/endpoints.yaml.", strings.ToUpper(who.Name[:1])+who.Name[1:], who.Rights)
	}
	return "", ""
}

// OwnedBy names the objects of a kind that a Cluster owns.
func OwnedBy(m *setup.Manager, list func() client.ObjectList) func(context.Context, client.Object) []reconcile.Request {
	return func(ctx context.Context, cluster client.Object) []reconcile.Request {
		all := list()
		if err := m.Client.List(ctx, all, client.InNamespace(cluster.GetNamespace())); err != nil {
			m.Logger.Error("what a Cluster owns can't be listed", "cluster", cluster.GetNamespace()+"/"+cluster.GetName(), "err", err)
			return nil
		}
		var out []reconcile.Request
		if err := meta.EachListItem(all, func(o runtime.Object) error {
			if c, ok := o.(client.Object); ok {
				if ref := contract.OwnerOf(c); ref != nil && ref.Name == cluster.GetName() {
					out = append(out, setup.Request(c.GetNamespace(), c.GetName()))
				}
			}
			return nil
		}); err != nil {
			m.Logger.Error("what a Cluster owns can't be looked through", "cluster", cluster.GetNamespace()+"/"+cluster.GetName(), "err", err)
		}
		return out
	}
}
