package targetgroup

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// drainingInCopies returns the UIDs of the draining targets of g that are not drained yet in the copies that
// MultiClusterServices use. Such a target must not be reported as drained, because it may still have
// connections that came through the MultiClusterService.
func (r *Reconciler) drainingInCopies(ctx context.Context, g *v1alpha1.TargetGroup) (map[string]bool, error) {
	if !hasDrainingTarget(g) {
		return nil, nil
	}
	copies := &v1alpha1.TargetGroupList{}
	if err := r.Client.List(ctx, copies, client.InNamespace(v1alpha1.SystemNamespace), client.MatchingLabels{v1alpha1.LabelCopiedFromUID: string(g.UID)}, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the copies of TargetGroup %s/%s: %w", g.Namespace, g.Name, err)
	}
	out := map[string]bool{}
	for c := range tenancy.Items(copies.Items) {
		for i, t := range g.Spec.Targets {
			if g.IsDraining(i) && slices.ContainsFunc(c.Spec.Targets, func(o v1alpha1.Target) bool { return o.UID == t.UID }) &&
				!slices.ContainsFunc(c.Status.Targets, func(s v1alpha1.TargetStatus) bool { return s.UID == t.UID && s.State == drained }) {
				out[t.UID] = true
			}
		}
	}
	return out, nil
}
