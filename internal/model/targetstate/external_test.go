package targetstate

import (
	"maps"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/validation"
	"pgregory.net/rapid"
)

const desiredKey, observedKey = DesiredStatePrefix + "api", ObservedStatePrefix + "api"

func TestObserveAnnotations(t *testing.T) {
	for name, c := range map[string]struct {
		have     map[string]string
		draining bool
		want     TargetObservation
		waits    string
	}{
		"no desired state":          {have: map[string]string{observedKey: "Healthy"}},
		"no observed state":         {have: map[string]string{desiredKey: "Serving"}},
		"healthy":                   {have: map[string]string{desiredKey: "Serving", observedKey: " Healthy: all is well"}, want: TargetObservation{Live: 1, Healthy: 1}},
		"unhealthy":                 {have: map[string]string{desiredKey: "Serving", observedKey: "Unhealthy: refused: by 10.0.0.1"}, want: TargetObservation{Live: 1, Unhealthy: 1, UnhealthyReason: "refused: by 10.0.0.1"}},
		"gone while serving":        {have: map[string]string{desiredKey: "Serving", observedKey: "Gone"}, want: TargetObservation{Live: 1, Unhealthy: 1, UnhealthyReason: "Gone"}},
		"unknown value":             {have: map[string]string{desiredKey: "Serving", observedKey: "healthy"}},
		"other LoadBalancer":        {have: map[string]string{desiredKey: "Serving", observedKey + "x": "Healthy"}},
		"drain not requested yet":   {have: map[string]string{desiredKey: "Serving", observedKey: "Gone"}, draining: true, waits: "Gone yet"},
		"drains":                    {have: map[string]string{desiredKey: "Draining", observedKey: "Draining: 3 connections"}, draining: true, waits: "value is Draining: 3 connections"},
		"still healthy":             {have: map[string]string{desiredKey: "Draining", observedKey: "Healthy"}, draining: true, waits: "value is Healthy"},
		"long":                      {have: map[string]string{desiredKey: "Draining", observedKey: strings.Repeat("é", 500)}, draining: true, waits: "…"},
		"gone":                      {have: map[string]string{desiredKey: "Draining", observedKey: "Gone"}, draining: true, want: TargetObservation{Drained: true}},
		"gone with a message":       {have: map[string]string{desiredKey: "Draining", observedKey: "Gone: at noon"}, draining: true, want: TargetObservation{Drained: true}},
		"serving not requested yet": {have: map[string]string{desiredKey: "Draining", observedKey: "Healthy"}},
	} {
		got := ObserveAnnotations(c.have, "api", "F5 x", c.draining)
		if !strings.Contains(got.WaitReason, c.waits) || (got.WaitReason == "") != (c.waits == "") || len(got.WaitReason) > 400 {
			t.Errorf("%s: unexpected wait reason %q", name, got.WaitReason)
		}
		got.WaitReason, c.want.Observer = "", "F5 x"
		if got.Live != c.want.Live || got.Healthy != c.want.Healthy || got.Unhealthy != c.want.Unhealthy || got.UnhealthyReason != c.want.UnhealthyReason || got.Drained != c.want.Drained || got.Observer != c.want.Observer {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// Changing a Machine's desired-state annotation for one LoadBalancer clears the matching
// observed-state annotation. All other annotations stay unchanged.
func TestDesiredStateChangeClearsObservedState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		have := map[string]string{"example.com/x": "y", ObservedStatePrefix + "internal": "Gone"}
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "answers") {
				have[observedKey] = rapid.SampledFrom([]string{"Healthy", "Gone", "Unhealthy"}).Draw(t, "answer")
			}
			before := maps.Clone(have)
			to := rapid.SampledFrom([]v1alpha1.TargetState{Absent, v1alpha1.TargetServing, v1alpha1.TargetDraining}).Draw(t, "to")
			state := rapid.SampledFrom([]State{"", Active, Removing}).Draw(t, "state")
			next := Annotate(have, "api", Decision{State: state, DesiredExternalState: to}, clusterv1.HookNone, false)
			if DesiredStateIn(next, "api") != to || next["example.com/x"] != "y" || next[ObservedStatePrefix+"internal"] != "Gone" || !maps.Equal(before, have) {
				t.Fatalf("unexpected result: Annotate(%v) = %v", before, next)
			}
			if changed := DesiredStateIn(before, "api") != to; changed && next[observedKey] != "" || !changed && next[observedKey] != before[observedKey] {
				t.Fatalf("unexpected result: Annotate(%v) = %v", before, next)
			}
			have = next
		}
		if got := Strip(have); got[desiredKey] != "" || got["example.com/x"] != "y" {
			t.Fatalf("Strip(%v) = %v, want the desired state removed and unrelated annotations kept", have, got)
		}
	})
}

func TestStateAnnotationKeysAreValid(t *testing.T) {
	for _, key := range []string{DesiredStatePrefix + strings.Repeat("a", 63), ObservedStatePrefix + "a.b-c"} {
		if errs := validation.IsQualifiedName(key); len(errs) > 0 {
			t.Errorf("%s: %v", key, errs)
		}
	}
}
