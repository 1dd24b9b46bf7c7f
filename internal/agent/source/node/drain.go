package node

import (
	"slices"
	"strconv"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	v1 "k8s.io/api/core/v1"
)

// MaxScaleDownDrain limits how long the cluster autoscaler's taint drains a Node. An older taint
// was probably left behind by an interrupted scale-down.
const MaxScaleDownDrain = time.Hour

// ScaleDownTaint describes the taint that the cluster autoscaler sets before it deletes a Node. The
// zero value means no taint.
type ScaleDownTaint struct {
	// Since is the estimated time when the taint was set.
	Since time.Time
	// Value is the taint's value, normally a Unix timestamp in seconds.
	Value string
}

// ScaleDownTaintOf returns the taint with which the cluster autoscaler marked n for deletion.
// before is the previous result for the same Node. The result is zero if n has no such taint, or is
// already drained by DisabledAnnotation.
//
// The result's Since is the timestamp in the taint's value or the time when the taint was first
// seen, whichever is earlier. A taint whose value changed counts as a new taint.
func ScaleDownTaintOf(n *v1.Node, before ScaleDownTaint, now time.Time) ScaleDownTaint {
	i := slices.IndexFunc(n.Spec.Taints, func(t v1.Taint) bool { return t.Key == targetstate.ScaleDownTaint })
	if _, disabled := n.Annotations[clusterv1.DisabledAnnotation]; disabled || i < 0 {
		return ScaleDownTaint{}
	}
	d := ScaleDownTaint{Since: before.Since, Value: n.Spec.Taints[i].Value}
	if before.Since.IsZero() || before.Value != d.Value {
		d.Since = now
	}
	seconds, err := strconv.ParseInt(d.Value, 10, 64)
	if at := time.Unix(seconds, 0); err == nil && seconds > 0 && at.Before(d.Since) {
		d.Since = at
	}
	return d
}

// LimitScaleDownDrain returns a copy of targets in which these Nodes keep receiving traffic,
// although the cluster autoscaler has tainted them for deletion:
//   - Nodes that have been tainted for longer than MaxScaleDownDrain
//   - ready Nodes, if no other ready Node would receive traffic
//   - all tainted Nodes, if no Node would receive traffic
//
// scalingDown is keyed by Node UID. requeueAfter is the time until the next taint expires, or 0.
func LimitScaleDownDrain(targets []v1alpha1.Target, scalingDown map[string]ScaleDownTaint, now time.Time) (result []v1alpha1.Target, requeueAfter time.Duration) {
	result = slices.Clone(targets)
	for i := range result {
		d, tainted := scalingDown[result[i].UID]
		if age := now.Sub(d.Since); tainted && age >= MaxScaleDownDrain {
			result[i].State = v1alpha1.TargetServing
		} else if tainted && (requeueAfter == 0 || MaxScaleDownDrain-age < requeueAfter) {
			requeueAfter = MaxScaleDownDrain - age
		}
	}
	ready := func(t v1alpha1.Target) bool { return t.Ready == nil || *t.Ready }
	for _, counts := range []func(v1alpha1.Target) bool{ready, func(v1alpha1.Target) bool { return true }} {
		if slices.ContainsFunc(result, func(t v1alpha1.Target) bool { return t.State == v1alpha1.TargetServing && counts(t) }) {
			break
		}
		for i := range result {
			if _, tainted := scalingDown[result[i].UID]; tainted && counts(result[i]) {
				result[i].State = v1alpha1.TargetServing
			}
		}
	}
	return result, requeueAfter
}

// SameScaleDownTaint reports whether ScaleDownTaintOf finds the same cluster autoscaler taint, or
// none, on Nodes a and b.
func SameScaleDownTaint(a, b *v1.Node) bool {
	farFuture := time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC) // later than any taint's timestamp
	x, y := ScaleDownTaintOf(a, ScaleDownTaint{}, farFuture), ScaleDownTaintOf(b, ScaleDownTaint{}, farFuture)
	return x.Since.Equal(y.Since) && x.Value == y.Value
}
