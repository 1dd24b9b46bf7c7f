package syncer

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// isRejection reports whether the hub received a write and refused its content or its sender.
func isRejection(err error) bool {
	return err != nil && !isUnreachable(err) && !apierrors.IsConflict(err)
}

// restrict keeps a LoadBalancer from staying open to clients that the rejected change c excludes.
// It writes only the new source ranges and the end of direct forwarding, which is unsafe once kube-proxy
// ignores the Service. It removes all ports if the hub rejects that too.
func (w *Writer) restrict(ctx context.Context, c Change) {
	desired, _ := c.Desired.(*clusterv1.LoadBalancer)
	current, _ := c.Current.(*clusterv1.LoadBalancer)
	if desired == nil || current == nil {
		return
	}
	closing := len(desired.Spec.Ports) == 0
	endsDirect := current.Spec.Forwarding == clusterv1.ForwardingDirect && desired.Spec.Forwarding == ""
	if !closing && !endsDirect && !tenancy.NarrowsSources(current.Spec.SourceRanges, desired.Spec.SourceRanges) {
		return
	}
	narrowed, closed := desired.DeepCopy(), desired.DeepCopy()
	narrowed.Spec, closed.Spec = current.Spec, current.Spec
	narrowed.Spec.SourceRanges, closed.Spec.Ports = desired.Spec.SourceRanges, nil
	if endsDirect {
		narrowed.Spec.Forwarding = ""
	}

	var err error
	if !closing {
		_, _, err = w.apply(ctx, Change{Desired: narrowed, Current: current, Locked: c.Locked, Serial: true})
	}
	if closing || isRejection(err) {
		_, _, err = w.apply(ctx, Change{Desired: closed, Current: current, Locked: c.Locked})
	}
	if err != nil {
		w.env.Log.Warn("failed to restrict LoadBalancer; its previous source ranges still apply", "name", current.Name, "err", err)
	}
}
