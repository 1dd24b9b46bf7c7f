package node_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	v1 "k8s.io/api/core/v1"
)

func TestScaleDownTaintOf(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) string { return strconv.FormatInt(now.Add(-d).Unix(), 10) }
	tainted := func(value string) func(*v1.Node) {
		return func(n *v1.Node) { n.Spec.Taints = []v1.Taint{{Key: "ToBeDeletedByClusterAutoscaler", Value: value}} }
	}
	for _, c := range []struct {
		name string
		n    *v1.Node
		seen time.Duration // time since the taint was first observed
		had  string        // previous taint value
		want time.Duration // age of the taint, or -1 for none
	}{
		{"not tainted", worker(), 0, "", -1},
		{"not tainted any more", worker(), time.Minute, "", -1},
		{"just seen", worker(tainted("")), 0, "", 0},
		{"seen before", worker(tainted("")), time.Minute, "", time.Minute},
		{"timestamp before first observation", worker(tainted(ago(time.Hour))), time.Minute, ago(time.Hour), time.Hour},
		{"timestamp after first observation", worker(tainted(ago(time.Second))), time.Minute, ago(time.Second), time.Minute},
		{"timestamp in the future", worker(tainted(ago(-time.Hour))), time.Minute, ago(-time.Hour), time.Minute},
		{"invalid timestamp", worker(tainted("soon")), time.Minute, "soon", time.Minute},
		{"negative timestamp", worker(tainted("-5")), time.Minute, "-5", time.Minute},
		{"new taint", worker(tainted(ago(time.Second))), time.Hour, ago(2 * time.Hour), time.Second},
		{"new taint with future timestamp", worker(tainted(ago(-time.Hour))), time.Hour, ago(2 * time.Hour), 0},
		{"new taint without timestamp", worker(tainted("")), time.Hour, ago(2 * time.Hour), 0},
		{"also drained by annotation", worker(tainted(""), func(n *v1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" }), time.Minute, "", -1},
	} {
		before := node.ScaleDownTaint{}
		if c.seen > 0 {
			before = node.ScaleDownTaint{Since: now.Add(-c.seen), Value: c.had}
		}
		got := node.ScaleDownTaintOf(c.n, before, now)
		if got.Since.IsZero() != (c.want < 0) || !got.Since.IsZero() && now.Sub(got.Since) != c.want {
			t.Errorf("%s: since %s", c.name, got.Since)
		}
	}
}

func TestLimitScaleDownDrain(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name string
		// Each target is s (serving), d (draining) or the age of its taint in minutes. A trailing !
		// means NotReady.
		targets, want string
		again         time.Duration
	}{
		{"no taints", "s s", "s s", 0},
		{"one taint", "s 10", "s d", 50 * time.Minute},
		{"expired taint", "s 60", "s s", 0},
		{"one of two taints expired", "s 10 90", "s d s", 50 * time.Minute},
		{"requeue at the earliest expiry", "s 10 20", "s d d", 40 * time.Minute},
		{"all tainted", "10 20", "s s", 40 * time.Minute},
		{"one tainted, one drained manually", "d 20", "d s", 40 * time.Minute},
		{"expired taint lets the other Node drain", "60 20", "s d", 40 * time.Minute},
		{"all drained manually", "d d", "d d", 0},
		{"serving Node is NotReady", "s! 20", "s s", 40 * time.Minute},
		{"Node with expired taint is NotReady", "90! 20", "s s", 40 * time.Minute},
		{"one serving Node is ready", "s! s 20", "s s d", 40 * time.Minute},
		{"all tainted, one ready", "10! 20", "d s", 40 * time.Minute},
		{"one serving, none ready", "s! 20!", "s d", 40 * time.Minute},
		{"all tainted, none ready", "10! 20!", "s s", 40 * time.Minute},
		{"none", "", "", 0},
	} {
		var targets []v1alpha1.Target
		scalingDown := map[string]node.ScaleDownTaint{}
		for i, text := range strings.Fields(c.targets) {
			text, not := strings.CutSuffix(text, "!")
			ready := !not
			x := v1alpha1.Target{UID: strconv.Itoa(i), State: v1alpha1.TargetDraining, Ready: &ready}
			switch minutes, err := strconv.Atoi(text); {
			case err == nil:
				scalingDown[x.UID] = node.ScaleDownTaint{Since: now.Add(-time.Duration(minutes) * time.Minute)}
			case text == "s":
				x.State = v1alpha1.TargetServing
			}
			targets = append(targets, x)
		}
		got, requeueAfter := node.LimitScaleDownDrain(targets, scalingDown, now)
		var states []string
		for _, x := range got {
			states = append(states, strings.ToLower(string(x.State[:1])))
		}
		if strings.Join(states, " ") != c.want || requeueAfter != c.again {
			t.Errorf("%s: got states %q, requeue after %s", c.name, states, requeueAfter)
		}
	}
}
