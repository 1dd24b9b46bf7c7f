package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// removeAgentFinalizers removes the agent's finalizers from all LoadBalancers that target Machines.
// Once the cluster is disconnected from the hub, those finalizers would block deletion forever.
func (h *Hub) removeAgentFinalizers(ctx context.Context, out *Cleanup) error {
	all, o := &clusterv1.LoadBalancerList{}, &Objects{}
	found, err := list(ctx, h, o, "loadbalancers", all, func(l *clusterv1.LoadBalancerList) []clusterv1.LoadBalancer { return l.Items })
	if err == nil && o.isForbidden("loadbalancers") {
		err = errors.New("no permission to list LoadBalancers in all namespaces; use an administrator's kubeconfig for the management cluster")
	}
	if err != nil && !meta.IsNoMatchError(err) { // Without the CRD, there are no LoadBalancers.
		return err
	}
	freed := 0
	var failed []error
	for _, l := range found {
		if !translate.TargetsMachines(l) || !hasAgentMetadata(l) {
			continue
		}
		if err := h.removeFinalizersFrom(ctx, l); err != nil {
			failed = append(failed, err)
			continue
		}
		freed++
	}
	if len(failed) > 0 {
		return errors.Join(failed...)
	}
	out.Message += fmt.Sprintf("; removed finalizers from %s", count(freed, "LoadBalancer"))
	return nil
}

func hasAgentMetadata(l *clusterv1.LoadBalancer) bool {
	_, noted := l.Annotations[clusterv1.HubUIDAnnotation]
	return noted || slices.ContainsFunc(l.Finalizers, isAgentFinalizer)
}

func isAgentFinalizer(finalizer string) bool {
	return finalizer == clusterv1.MirrorFinalizer || finalizer == clusterv1.TargetCleanupFinalizer
}

func (h *Hub) removeFinalizersFrom(ctx context.Context, l *clusterv1.LoadBalancer) error {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		next := l.DeepCopy()
		next.Finalizers = slices.DeleteFunc(next.Finalizers, isAgentFinalizer)
		delete(next.Annotations, clusterv1.HubUIDAnnotation)
		err := h.client.Patch(ctx, next, client.MergeFromWithOptions(l, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
		if apierrors.IsConflict(err) {
			return errors.Join(h.client.Get(ctx, client.ObjectKeyFromObject(l), l), err)
		}
		return err
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("removing finalizers from LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}
