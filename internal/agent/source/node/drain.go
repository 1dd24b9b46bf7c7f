package node

import (
	"slices"
	"strconv"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	v1 "k8s.io/api/core/v1"
)

// MaxScaleDownDrain limits how long the cluster autoscaler's taint drains a Node. An older taint
// was probably left behind by an interrupted scale-down.
const TaintFor = time.Hour

// ScaleDownTaint describes the taint that the cluster autoscaler sets before it deletes a Node. The
// zero value means no taint.
type Doom struct {
	// Since is the estimated time when the taint was set.
	Since time.Time
	// Value is the taint's value, normally a Unix timestamp in seconds.
	Value string
}

// ScaleDownTaintOf returns the scale-down taint of n, given the previous result for that Node. It
// returns the zero value if n is not tainted or is drained by annotation. Since is the earlier of
// the taint's timestamp and its first observation. A changed value counts as a new taint.
func Doomed(n *v1.Node, before Doom, now time.Time) Doom {
	i := slices.IndexFunc(n.Spec.Taints, func(t v1.Taint) bool { return t.Key == lifecycle.ScaleDownTaint })
	if _, disabled := n.Annotations[clusterv1.DisabledAnnotation]; disabled || i < 0 {
		return Doom{}
	}
	d := Doom{Since: before.Since, Value: n.Spec.Taints[i].Value}
	if before.Since.IsZero() || before.Value != d.Value {
		d.Since = now
	}
	seconds, err := strconv.ParseInt(d.Value, 10, 64)
	if at := time.Unix(seconds, 0); err == nil && seconds > 0 && at.Before(d.Since) {
		d.Since = at
	}
	return d
}

// LimitScaleDownDrain returns a copy of targets in which Nodes that were tainted for longer than
// MaxScaleDownDrain serve again. If no ready Node would serve, ready tainted Nodes also serve, and
// if no Node would serve, all tainted Nodes do. scalingDown is keyed by Node UID. requeueAfter is
// the time until the next taint expires, or 0.
func Spare(targets []v1alpha1.Target, doomed map[string]Doom, now time.Time) (spared []v1alpha1.Target, again time.Duration) {
	spared = slices.Clone(targets)
	for i := range spared {
		d, is := doomed[spared[i].UID]
		if lasts := now.Sub(d.Since); is && lasts >= TaintFor {
			spared[i].State = v1alpha1.TargetServing
		} else if is && (again == 0 || TaintFor-lasts < again) {
			again = TaintFor - lasts
		}
	}
	ready := func(t v1alpha1.Target) bool { return t.Ready == nil || *t.Ready }
	for _, counts := range []func(v1alpha1.Target) bool{ready, func(v1alpha1.Target) bool { return true }} {
		if slices.ContainsFunc(spared, func(t v1alpha1.Target) bool { return t.State == v1alpha1.TargetServing && counts(t) }) {
			break
		}
		for i := range spared {
			if _, is := doomed[spared[i].UID]; is && counts(spared[i]) {
				spared[i].State = v1alpha1.TargetServing
			}
		}
	}
	return spared, again
}

// SameScaleDownTaint reports whether ScaleDownTaintOf treats two versions of a Node the same.
func SameDoom(a, b *v1.Node) bool {
	ever := time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC) // later than any taint's timestamp
	x, y := Doomed(a, Doom{}, ever), Doomed(b, Doom{}, ever)
	return x.Since.Equal(y.Since) && x.Value == y.Value
}
