package targetstate

import (
	"maps"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// Strip removes the annotations that Fairlead set on a Machine for any LoadBalancer, and keeps all
// other annotations.
func TestStrip(t *testing.T) {
	ours := func(before map[string]string, names ...string) map[string]string {
		for _, n := range names {
			before = Annotate(before, n, Decision{State: Active, Hook: true}, clusterv1.HookPreDrain, false)
		}
		return before
	}
	theirs := map[string]string{
		"pre-drain.delete.hook.machine.cluster.x-k8s.io/theirs":            "them",
		"pre-drain.delete.hook.machine.cluster.x-k8s.io/lb-theirs":         "them",
		"pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup":   "",
		clusterv1.DisabledAnnotation:                                       "",
		"example.com/x":                                                    "y",
		"pre-drain.delete.hook.machine.cluster.x-k8s.io/fairlead.dev.them": HookValue,
	}
	named := map[string]string{NameAnnotation: "api"}
	for name, c := range map[string]struct{ have, want map[string]string }{
		"nothing":                     {nil, nil},
		"one LoadBalancer":            {ours(nil, "api"), nil},
		"two LoadBalancers":           {ours(nil, "api", "internal"), nil},
		"unrelated annotations":       {ours(theirs, "api"), theirs},
		"name from the control plane": {ours(map[string]string{NameAnnotation: "theirs"}, "api"), map[string]string{NameAnnotation: "theirs"}},
		"a hook whose state is lost":  {map[string]string{HookKey(clusterv1.HookPreTerminate, "api"): HookValue}, nil},
		"a name alone":                {named, named},
		"malformed state":             {map[string]string{NameAnnotation: "a,b", StatusAnnotation: "active"}, map[string]string{NameAnnotation: "a,b"}},
	} {
		before := maps.Clone(c.have)
		if got := Strip(c.have); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v", name, got)
		}
		if !maps.Equal(before, c.have) {
			t.Errorf("%s: Strip modified its input: %v", name, c.have)
		}
	}
}
