package fleet

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
)

func TestPodTrackerAllow(t *testing.T) {
	t.Parallel()
	now := time.Now()
	allow := (&PodTracker{cluster: "prod-eu", pods: map[string]trackedPod{
		"default/web-1":  {labels: map[string]string{"app": "web"}},
		"default/web-2":  {labels: map[string]string{"app": "web"}, deletedAt: now.Add(-time.Minute)},
		"default/web-3":  {labels: map[string]string{"app": "web"}, deletedAt: now.Add(-time.Second)},
		"default/shop-1": {labels: map[string]string{"app": "shop"}},
	}}).Allow("web")
	for _, c := range []struct{ cluster, pod, want string }{
		{"prod-eu", "web-1", ""},
		{"prod-eu", "web-2", "after it began terminating"},
		{"prod-eu", "web-3", ""},
		{"prod-eu", "web-4", "which does not exist in prod-eu"},
		{"prod-eu", "shop-1", "lacks the label app=web"},
		{"prod-us", "web-1", "of tenant prod-us"},
	} {
		got := allow(traffic.Identity{Cluster: c.cluster, Namespace: "default", Pod: c.pod}, now)
		if got == "" && c.want != "" || c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("Pod %s in %s: got %q, want %q", c.pod, c.cluster, got, c.want)
		}
	}
}

func TestPodTrackerAllowTerminating(t *testing.T) {
	t.Parallel()
	now := time.Now()
	allow := (&PodTracker{cluster: "prod-eu", pods: map[string]trackedPod{
		"default/local-1": {labels: map[string]string{"app": "local"}, deletedAt: now.Add(-5 * time.Second)},
		"default/local-2": {labels: map[string]string{"app": "local"}, deletedAt: now.Add(-7 * time.Second)},
	}}).AllowTerminating("local", 6*time.Second)
	if problem := allow(traffic.Identity{Cluster: "prod-eu", Namespace: "default", Pod: "local-1"}, now); problem != "" {
		t.Error(problem)
	}
	if problem := allow(traffic.Identity{Cluster: "prod-eu", Namespace: "default", Pod: "local-2"}, now); !strings.Contains(problem, "7s after it began terminating") {
		t.Errorf("got %q, want a rejection because the grace period has expired", problem)
	}
}
