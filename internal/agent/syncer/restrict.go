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

// restrict is the fallback when the change c to a LoadBalancer cannot be written. The previous spec then
// stays in effect, and may admit clients that c excludes. restrict therefore writes only the parts of c that
// matter for safety: the narrower source ranges, and the end of direct forwarding, which is unsafe once
// kube-proxy ignores the Service. It removes all ports if the hub rejects that too, or if c has no ports.
//
// It does nothing for other kinds of objects, or if c restricts nothing.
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
