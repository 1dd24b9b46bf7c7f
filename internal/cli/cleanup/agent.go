package cleanup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// removeAgentFinalizers removes the agent's finalizers from all LoadBalancers that target Machines.
// Once the cluster is disconnected from the hub, those finalizers would block deletion forever.
func removeAgentFinalizers(ctx context.Context, h *inspect.Hub, out *Result) error {
	all, o := &clusterv1.LoadBalancerList{}, &inspect.Objects{}
	found, err := inspect.List(ctx, h, o, "loadbalancers", all, func(l *clusterv1.LoadBalancerList) []clusterv1.LoadBalancer { return l.Items })
	if err == nil && o.IsForbidden("loadbalancers") {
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
		if err := removeFinalizersFrom(ctx, h, l); err != nil {
			failed = append(failed, err)
			continue
		}
		freed++
	}
	if len(failed) > 0 {
		return errors.Join(failed...)
	}
	out.Message += fmt.Sprintf("; removed finalizers from %s", output.Count(freed, "LoadBalancer"))
	return nil
}

func hasAgentMetadata(l *clusterv1.LoadBalancer) bool {
	_, noted := l.Annotations[clusterv1.HubUIDAnnotation]
	return noted || slices.ContainsFunc(l.Finalizers, isAgentFinalizer)
}

func isAgentFinalizer(finalizer string) bool {
	return finalizer == clusterv1.MirrorFinalizer || finalizer == clusterv1.TargetCleanupFinalizer
}

// removeFinalizersFrom removes the agent's finalizers and hub UID annotation from l, so that l can be deleted without
// the agent. It retries on conflicts, and ignores a LoadBalancer that no longer exists.
func removeFinalizersFrom(ctx context.Context, h *inspect.Hub, l *clusterv1.LoadBalancer) error {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		next := l.DeepCopy()
		next.Finalizers = slices.DeleteFunc(next.Finalizers, isAgentFinalizer)
		delete(next.Annotations, clusterv1.HubUIDAnnotation)
		err := h.Client.Patch(ctx, next, client.MergeFromWithOptions(l, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
		if apierrors.IsConflict(err) {
			return errors.Join(h.Client.Get(ctx, client.ObjectKeyFromObject(l), l), err)
		}
		return err
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("removing finalizers from LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}
