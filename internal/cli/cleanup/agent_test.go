package cleanup

import (
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The cleanup removes the LoadBalancers' finalizers only after it has removed the deletion hooks
// from all Machines.
func TestAgentCleanup(t *testing.T) {
	machine := clitest.ClusterAPIObject("Machine", "m1", withHook(nil))
	paused := clitest.ClusterAPIObject("Machine", "m2", withHook(map[string]string{clusterv1.PausedAnnotation: ""}))
	agent := leaderLease("a", time.Second)
	agent.Name = v1alpha1.AgentLease
	for name, c := range map[string]struct {
		objects  []client.Object
		options  Options
		state    State
		wantText string
		frees    bool
	}{
		"cleans up everything":     {[]client.Object{machine}, Options{}, Done, "cleaned up 1 Machine; removed finalizers from 1 LoadBalancer", true},
		"no Machines":              {nil, Options{}, Done, "1 LoadBalancer", true},
		"agent is running":         {[]client.Object{machine, agent}, Options{}, Rejected, "agent a is the leader", false},
		"manager is running":       {[]client.Object{machine, leaderLease("b", time.Second)}, Options{}, Rejected, "manager b is the leader", false},
		"force ignores the leader": {[]client.Object{machine, agent}, Options{Force: true}, Done, "1 Machine", true},
		"a Machine is paused":      {[]client.Object{machine, paused}, Options{}, Incomplete, "clusters/m2: the Machine is paused", false},
		"a dry run":                {[]client.Object{machine}, Options{DryRun: true}, Planned, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			other := clitest.MirroredLoadBalancer("nodes", func(l *clusterv1.LoadBalancer) {
				l.Spec.ClusterName, l.Spec.TargetKind = "", &clusterv1.KindReference{APIGroup: v1alpha1.GroupVersion.Group, Kind: "TargetGroup"}
			})
			h := clitest.FakeHub(t, clitest.ClusterAPIKinds(), append([]client.Object{clitest.MirroredLoadBalancer("api", nil), other}, c.objects...)...)
			c.options.Agent = true
			l, err := Run(t.Context(), h, c.options, func(Line) {})
			if err != nil || l.State != c.state || !strings.Contains(l.Message, c.wantText) {
				t.Errorf("got %s %q, error %v; want %s %q", l.State, l.Message, err, c.state, c.wantText)
			}
			for name, want := range map[string]bool{"api": c.frees, "nodes": false} {
				is := &clusterv1.LoadBalancer{}
				if err := h.Client.Get(t.Context(), client.ObjectKey{Namespace: "clusters", Name: name}, is); err != nil {
					t.Fatal(err)
				}
				if freed := slices.Equal(is.Finalizers, []string{"example.com/x"}); freed != want || hasAgentMetadata(is) == want {
					t.Errorf("%s: finalizers %v, annotations %v", name, is.Finalizers, is.Annotations)
				}
			}
		})
	}
}

func TestAgentCleanupRemovesFinalizersWithoutMachineCRD(t *testing.T) {
	l := clitest.MirroredLoadBalancer("api", nil)
	h := clitest.FakeHub(t, nil, l)
	if got, err := Run(t.Context(), h, Options{Agent: true}, func(Line) {}); err != nil || got.State != Done {
		t.Fatalf("got %+v, error %v", got, err)
	}
	after := &clusterv1.LoadBalancer{}
	if err := h.Client.Get(t.Context(), client.ObjectKeyFromObject(l), after); err != nil || hasAgentMetadata(after) {
		t.Errorf("finalizers %v, annotations %v, error %v", after.Finalizers, after.Annotations, err)
	}
}
