package machine

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// group builds a TargetGroup from space-separated name/uid pairs. A trailing "!" marks a target as
// draining. The remaining arguments are the UIDs of the targets whose status is Drained.
func group(uid string, generation int64, targets string, drained ...string) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{UID: "local", Generation: generation, Annotations: map[string]string{}}}
	if uid != "" {
		g.Annotations[v1alpha1.AnnotationOriginUID] = uid
	}
	for _, t := range strings.Fields(targets) {
		name, uid, _ := strings.Cut(strings.TrimSuffix(t, "!"), "/")
		state := v1alpha1.TargetServing
		if strings.HasSuffix(t, "!") {
			state = v1alpha1.TargetDraining
		}
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: name, UID: uid, Addresses: []string{"10.0.0.1"}, State: state})
	}
	for _, uid := range drained {
		g.Status.Targets = append(g.Status.Targets, v1alpha1.TargetStatus{Name: uid, UID: uid, State: stateDrained})
	}
	g.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionTrue, ObservedGeneration: generation}}
	return g
}

func formatTargets(targets []v1alpha1.Target) string {
	var out []string
	for _, t := range targets {
		s := t.Name + "/" + t.UID
		if t.State == v1alpha1.TargetDraining {
			s += "!"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

func TestDesiredTargets(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	hub := func(noted int64, targets string, drained ...string) *v1alpha1.TargetGroup {
		g := group("local", 7, targets, drained...)
		g.UID = "hub"
		g.Annotations[AnnotationOriginGeneration] = strconv.FormatInt(noted, 10)
		return g
	}
	older := hub(9, "a/1 b/2")
	other := hub(3, "a/1 b/2")
	other.Annotations[v1alpha1.AnnotationOriginUID] = "another"
	over := hub(9, "a/1 b/2")
	over.Annotations[v1alpha1.AnnotationRetainUntil] = now.Add(-time.Second).Format(time.RFC3339)
	unseen := hub(3, "a/1 b/2!", "2")
	unseen.Generation++
	for _, c := range []struct {
		name string
		Pair
		want string
		held bool
	}{
		{"first sync", Pair{Local: group("", 1, "a/1 b/2!")}, "a/1 b/2!", false},
		{"target starts draining", Pair{Local: group("", 4, "a/1 b/2!"), Hub: hub(3, "a/1 b/2")}, "a/1 b/2!", false},
		{"removed while the hub was unreachable", Pair{Local: group("", 4, "a/1"), Hub: hub(3, "a/1 b/2")}, "a/1 b/2!", false},
		{"drain in progress", Pair{Local: group("", 4, "a/1"), Hub: hub(3, "a/1 b/2!")}, "a/1 b/2!", false},
		{"drain complete", Pair{Local: group("", 4, "a/1"), Hub: hub(3, "a/1 b/2!", "2")}, "a/1", false},
		{"drain confirmed for an old generation", Pair{Local: group("", 4, "a/1"), Hub: unseen}, "a/1 b/2!", false},
		{"replaced by a target with the same name", Pair{Local: group("", 4, "a/1 b/9"), Hub: hub(3, "a/1 b/2")}, "a/1 b/9", false},
		{"local group was rolled back", Pair{Local: group("", 4, "a/1"), Hub: older}, "a/1 b/2", true},
		{"local group was recreated", Pair{Local: group("", 4, "a/1"), Hub: other}, "a/1 b/2", true},
		{"retention expired", Pair{Local: group("", 4, "a/1"), Hub: over}, "a/1 b/2!", false},
		{"local group is missing", Pair{Hub: hub(3, "a/1 b/2!", "2")}, "a/1", true},
		{"local group was deleted", Pair{Hub: hub(3, "a/1 b/2!", "2"), Deleted: true}, "a/1!", false},
		{"local group was deleted, drain complete", Pair{Hub: hub(3, "a/1! b/2!", "1", "2"), Deleted: true}, "", false},
	} {
		c.Now = now
		targets, until := DesiredTargets(c.Pair)
		if formatTargets(targets) != c.want || !until.IsZero() != c.held {
			t.Errorf("%s: got %s, retained until %v; want %s", c.name, formatTargets(targets), until, c.want)
		}
		if c.CanDeleteHub(targets) != (c.want == "") {
			t.Errorf("%s: unexpected CanDeleteHub() = %v", c.name, c.CanDeleteHub(targets))
		}
	}
}

// Target status from the hub is ignored unless the hub's copy of the TargetGroup is up to date.
func TestObserve(t *testing.T) {
	local := group("", 4, "a/1 b/2!")
	hub := func(change func(*v1alpha1.TargetGroup)) *v1alpha1.TargetGroup {
		g := group("local", 7, "a/1 b/2!", "2")
		g.Annotations[AnnotationOriginGeneration] = "4"
		if change != nil {
			change(g)
		}
		return g
	}
	reports := func(uid, state, message string) func(*v1alpha1.TargetGroup) {
		return func(g *v1alpha1.TargetGroup) {
			g.Status.Targets = []v1alpha1.TargetStatus{{Name: "x", UID: uid, State: state, Message: message}}
		}
	}
	for _, c := range []struct {
		name     string
		hub      *v1alpha1.TargetGroup
		unproven string
		a, b     string
	}{
		{"in sync", hub(nil), "", "healthy", "gone"},
		{"no hub copy", nil, "", "no report", "waits"},
		{"stale status", hub(func(g *v1alpha1.TargetGroup) { g.Generation++ }), "", "no report", "waits"},
		{"different states", hub(func(g *v1alpha1.TargetGroup) {
			g.Spec.Targets[0].State, g.Spec.Targets[1].State = v1alpha1.TargetDraining, v1alpha1.TargetServing
		}), "", "no report", "waits"},
		{"different addresses", hub(func(g *v1alpha1.TargetGroup) {
			g.Spec.Targets[0].Addresses, g.Spec.Targets[1].Addresses = []string{"10.0.0.9"}, []string{"10.0.0.8"}
		}), "", "no report", "waits"},
		{"different UIDs", hub(func(g *v1alpha1.TargetGroup) { g.Spec.Targets[0].UID, g.Spec.Targets[1].UID = "8", "9" }), "", "no report", "waits"},
		{"open connections", hub(reports("2", "draining", "Waiting for proxies: edge has open connections.")), "", "healthy", "waits"},
		{"draining target has no status", hub(func(g *v1alpha1.TargetGroup) { g.Status.Targets = nil }), "", "healthy", "waits"},
		{"health check failed", hub(reports("1", "unhealthy", "Unhealthy on 1 of 1 proxies: edge: TCP.")), "", "unhealthy", "waits"},
		{"health check pending", hub(reports("1", "adding", "")), "", "pending", "waits"},
		{"another hub", hub(nil), "the hub was replaced", "healthy", "waits"},
		{"copy of an older generation", hub(func(g *v1alpha1.TargetGroup) { g.Annotations[AnnotationOriginGeneration] = "3" }), "", "no report", "waits"},
		{"copy of another TargetGroup", hub(func(g *v1alpha1.TargetGroup) { g.Annotations[v1alpha1.AnnotationOriginUID] = "x" }), "", "no report", "waits"},
	} {
		var got []string
		for index := range local.Spec.Targets {
			s := Observe(local, index, c.hub, 4, c.unproven)
			result := "no report"
			switch {
			case s.Observer != ObserverName:
				result = "wrong observer"
			case s.Drained:
				result = "gone"
			case local.IsDraining(index) && s.WaitReason != "":
				result = "waits"
			case s.Healthy == 1 && s.Live == 1:
				result = "healthy"
			case s.Unhealthy == 1 && s.Live == 1 && strings.HasPrefix(s.UnhealthyReason, "unhealthy on"):
				result = "unhealthy"
			case s.Live == 1:
				result = "pending"
			}
			got = append(got, result)
		}
		if !slices.Equal(got, []string{c.a, c.b}) {
			t.Errorf("%s: %v, want %s and %s", c.name, got, c.a, c.b)
		}
	}
}
