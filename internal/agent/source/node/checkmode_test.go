package node_test

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/nodetargets"
	"fairlead.dev/fairlead/internal/agent/source/node"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"
)

// parseResults parses one character per Node: w is Healthy, s is Unhealthy, r is ConnectionRefused
// and "." is NoResponse.
func parseResults(s string) (out []node.ProbeResult) {
	for _, x := range s {
		out = append(out, map[rune]node.ProbeResult{'w': node.Healthy, 's': node.Unhealthy, 'r': node.ConnectionRefused, '.': node.NoResponse}[x])
	}
	return out
}

func TestShouldSwitch(t *testing.T) {
	for _, c := range []struct {
		present node.CheckMode
		nodes   int
		answers string
		other   bool
	}{
		{node.ByHealthz, 3, "rrr", true},
		{node.ByHealthz, 3, "rrs", false},
		{node.ByHealthz, 3, "rrw", false},
		{node.ByHealthz, 3, "rr.", false}, // a timeout is inconclusive
		{node.ByHealthz, 3, "rr", false},
		{node.ByHealthz, 3, "...", false},
		{node.ByHealthz, 0, "", false},
		{node.ByPort, 3, "rrr", false},
		{node.ByPort, 3, "...", false},
		{node.ByPort, 3, "sss", false},
		{node.ByPort, 3, "wrr", false},
		{node.ByPort, 4, "wwrr", false},
		{node.ByPort, 3, "ww", true},
		{node.ByPort, 3, "w.w", true},
		{node.ByPort, 2, "w.", true}, // one unresponsive Node must not prevent switching back to kube-proxy's /healthz
		{node.ByPort, 2, "w", true},
		{node.ByPort, 3, "w.r", false},
		{node.ByPort, 3, "w.s", false},
		{node.ByPort, 4, "ww.r", true},
		{node.ByPort, 0, "", false},
	} {
		if other, _ := node.ShouldSwitch(c.present, c.nodes, parseResults(c.answers)); other != c.other {
			t.Errorf("%s, %q of %d: %t", c.present, c.answers, c.nodes, other)
		}
	}
}

func TestProbeAddresses(t *testing.T) {
	yes, no := true, false
	ready := v1alpha1.Target{UID: "ready", Addresses: []string{"10.0.0.1"}, Ready: &yes}
	silent := v1alpha1.Target{UID: "nothing", Addresses: []string{"10.0.0.2"}} // readiness is unset
	dead := v1alpha1.Target{UID: "dead", Addresses: []string{"10.0.0.3"}, Ready: &no}
	retained := v1alpha1.Target{UID: "held", Addresses: []string{"10.0.0.4"}, Ready: &yes}
	drains := v1alpha1.Target{UID: "drains", Addresses: []string{"10.0.0.5"}, Ready: &yes, State: v1alpha1.TargetDraining}
	bare := v1alpha1.Target{UID: "bare", Ready: &yes}
	for _, c := range []struct {
		groups [][]v1alpha1.Target
		want   string
	}{
		{nil, ""},
		{[][]v1alpha1.Target{{ready, dead, retained, drains, bare}, {silent}}, "10.0.0.1 10.0.0.2"},
		{[][]v1alpha1.Target{{dead, drains}, {retained, ready}}, "10.0.0.1"},
		{[][]v1alpha1.Target{{dead, drains, bare}, {retained}}, "10.0.0.3 10.0.0.4"}, // if no Node is ready, unready and draining Nodes are probed
	} {
		var groups []*v1alpha1.TargetGroup
		for _, targets := range c.groups {
			groups = append(groups, &v1alpha1.TargetGroup{Spec: v1alpha1.TargetGroupSpec{Targets: targets}})
		}
		if got := strings.Join(node.ProbeAddresses(groups, func(uid string) bool { return uid == "held" }), " "); got != c.want {
			t.Errorf("%v: %q", c.groups, got)
		}
	}
}

// Once ShouldSwitch reports that its decision is final, more probe results must not change that
// decision.
func TestSettledOutcomeIsFinal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		current := rapid.SampledFrom([]node.CheckMode{node.ByHealthz, node.ByPort}).Draw(t, "present")
		all := parseResults(rapid.StringOfN(rapid.RuneFrom([]rune("wsr.rrww")), 0, 9, -1).Draw(t, "answers"))
		want, settled := node.ShouldSwitch(current, len(all), all)
		if !settled {
			t.Fatal("outcome is not settled after all results")
		}
		for i := range all {
			if other, settled := node.ShouldSwitch(current, len(all), all[:i]); settled && other != want {
				t.Fatalf("%t after %d, %t after all", other, i, want)
			}
		}
	})
}

// Each character of rounds is one round of probes: y if the results favor changing the health check
// mode, and n if not. want has the mode after each round: h for ByHealthz, p for ByPort.
func TestModeSelector(t *testing.T) {
	for _, c := range []struct{ rounds, want string }{
		{"yyy", "hhp"},
		{"yynyyy", "hhhhhp"},
		{"yyyyyy", "hhppph"},
		{"yyynyynyyy", "hhppppppph"},
	} {
		var k node.ModeSelector
		mode, now, got := node.ByHealthz, time.Unix(0, 0), ""
		for i, x := range c.rounds {
			if wait := k.Wait(now); wait > 0 {
				t.Fatalf("%s: round %d has to wait %s more", c.rounds, i, wait)
			}
			was := mode
			mode = k.Record(mode, x == 'y', now)
			want := node.ConfirmInterval
			if x == 'n' || was != mode {
				want = node.ProbeInterval
			}
			if wait := k.Wait(now); wait != want {
				t.Errorf("%s: %s after round %d, want %s", c.rounds, wait, i, want)
			}
			now = now.Add(k.Wait(now))
			got += strings.ToLower(string(mode[:1]))
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.rounds, got, c.want)
		}
	}
	var k node.ModeSelector
	now := time.Unix(0, 0)
	k.Record(node.ByHealthz, true, now)
	k.Record(node.ByHealthz, true, now)
	k.Reset()
	if mode := k.Record(node.ByHealthz, true, now); mode != node.ByHealthz || k.Wait(now) != node.ConfirmInterval {
		t.Errorf("rounds before Reset still count: mode %s, wait %s", mode, k.Wait(now))
	}
}

// A restarted agent recovers the Node health check mode from the existing TargetGroups.
func TestCheckModeOf(t *testing.T) {
	group := func(index int, mode node.CheckMode) *v1alpha1.TargetGroup {
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Name: nodetargets.GroupName(index)}, Spec: nodetargets.AssignGroups(nil, nil, mode.Check(nodetargets.DefaultHealthPort))[0]}
		if reason := mode.Reason(nodetargets.DefaultHealthPort); reason != "" {
			g.Annotations = map[string]string{v1alpha1.AnnotationTCPHealthCheckFallback: reason}
		}
		return g
	}
	bare := group(0, node.ByPort)
	bare.Annotations = nil
	annotated := group(0, node.ByHealthz)
	annotated.Annotations = map[string]string{v1alpha1.AnnotationTCPHealthCheckFallback: "x"}
	other := group(0, node.ByPort)
	other.Name = "other"
	for _, c := range []struct {
		name   string
		groups []*v1alpha1.TargetGroup
		want   node.CheckMode
	}{
		{"none", nil, node.ByHealthz},
		{"the default", []*v1alpha1.TargetGroup{group(0, node.ByHealthz)}, node.ByHealthz},
		{"both", []*v1alpha1.TargetGroup{group(1, node.ByPort), group(0, node.ByPort)}, node.ByPort},
		{"interrupted switch to ByPort", []*v1alpha1.TargetGroup{group(1, node.ByHealthz), group(0, node.ByPort)}, node.ByPort},
		{"interrupted switch to ByHealthz", []*v1alpha1.TargetGroup{group(0, node.ByHealthz), group(1, node.ByPort)}, node.ByHealthz},
		{"group 0 missing", []*v1alpha1.TargetGroup{group(2, node.ByPort)}, node.ByPort},
		{"TCP check without annotation", []*v1alpha1.TargetGroup{bare}, node.ByHealthz},
		{"annotation without TCP check", []*v1alpha1.TargetGroup{annotated}, node.ByHealthz},
		{"unrelated group", []*v1alpha1.TargetGroup{other}, node.ByHealthz},
	} {
		if mode := node.CheckModeOf(c.groups); mode != c.want {
			t.Errorf("%s: %s", c.name, mode)
		}
	}
}
