package machine

import (
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Only the hub whose proxies serve a LoadBalancer can confirm that a Machine is drained.
func TestHubVerification(t *testing.T) {
	looked := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: "edge"}, Status: clusterv1.LoadBalancerStatus{Conditions: []metav1.Condition{{Type: clusterv1.ConditionAccepted, Status: metav1.ConditionTrue}}}}
	other := looked.DeepCopy()
	other.Spec.ClassName = "service"
	proxied := func(class string) (bool, bool) { return class == "edge", true }
	for name, c := range map[string]struct {
		noted, is string
		have      *clusterv1.LoadBalancer
		proves    bool
	}{
		"same hub":                   {"one", "one", looked, true},
		"different hub":              {"one", "other", looked, false},
		"no hub recorded":            {"", "one", looked, false},
		"hub UID unknown":            {"one", "", looked, true},
		"a class without proxies":    {"one", "one", other, false},
		"no LoadBalancer in the hub": {"one", "one", nil, false},
		"not reconciled yet":         {"one", "one", &clusterv1.LoadBalancer{}, false},
	} {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{clusterv1.HubUIDAnnotation: c.noted}}}
		if reason := (&adapter{Env: &syncer.Env{HubUID: c.is}, proxied: proxied}).unverifiedReason(l, c.have); (reason == "") != c.proves {
			t.Errorf("%s: %q", name, reason)
		}
	}
}

func TestNewSourceRejectsHubCluster(t *testing.T) {
	if _, err := NewSource(&syncer.Env{ClusterUID: "a", HubUID: "a"}, nil, nil); !errors.Is(err, errIsHub) {
		t.Error(err)
	}
}

// When clusterctl move deletes a LoadBalancer from the old management cluster, its copy must stay
// in the hub.
func TestMoveIsNotDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		annotations map[string]string
		deleted     bool
	}{"deleted": {nil, true}, "moved": {map[string]string{clusterv1.MoveAnnotation: ""}, false}} {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "clusters", Name: name, Annotations: c.annotations}}
		if got := new(adapter).Observe(syncer.WatchEvent[*clusterv1.LoadBalancer]{Type: syncer.Deleted, Object: l}); got != c.deleted {
			t.Errorf("%s: got deleted = %v", name, got)
		}
	}
}
