package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// mirroredLoadBalancer returns a LoadBalancer with the finalizers and annotation that an agent adds
// with --management.
func mirroredLoadBalancer(name string, change func(*clusterv1.LoadBalancer)) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "clusters", Name: name, Finalizers: []string{"example.com/x", clusterv1.MirrorFinalizer, clusterv1.TargetCleanupFinalizer}, Annotations: map[string]string{clusterv1.HubUIDAnnotation: "hub"},
		},
		Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod"},
	}
	if change != nil {
		change(l)
	}
	return l
}

// The cleanup removes the LoadBalancers' finalizers only after it has removed the deletion hooks
// from all Machines.
func TestAgentCleanup(t *testing.T) {
	machine := clusterAPIObject("Machine", "m1", withHook(nil))
	paused := clusterAPIObject("Machine", "m2", withHook(map[string]string{clusterv1.PausedAnnotation: ""}))
	agent := leaderLease("a", time.Second)
	agent.Name = v1alpha1.AgentLease
	for name, c := range map[string]struct {
		objects  []client.Object
		options  CleanupOptions
		state    CleanupState
		wantText string
		frees    bool
	}{
		"cleans up everything":     {[]client.Object{machine}, CleanupOptions{}, CleanupDone, "cleaned up 1 Machine; removed finalizers from 1 LoadBalancer", true},
		"no Machines":              {nil, CleanupOptions{}, CleanupDone, "1 LoadBalancer", true},
		"agent is running":         {[]client.Object{machine, agent}, CleanupOptions{}, CleanupRejected, "agent a is the leader", false},
		"manager is running":       {[]client.Object{machine, leaderLease("b", time.Second)}, CleanupOptions{}, CleanupRejected, "manager b is the leader", false},
		"force ignores the leader": {[]client.Object{machine, agent}, CleanupOptions{Force: true}, CleanupDone, "1 Machine", true},
		"a Machine is paused":      {[]client.Object{machine, paused}, CleanupOptions{}, CleanupIncomplete, "clusters/m2: the Machine is paused", false},
		"a dry run":                {[]client.Object{machine}, CleanupOptions{DryRun: true}, CleanupPlanned, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			other := mirroredLoadBalancer("nodes", func(l *clusterv1.LoadBalancer) {
				l.Spec.ClusterName, l.Spec.TargetKind = "", &clusterv1.KindReference{APIGroup: v1alpha1.GroupVersion.Group, Kind: "TargetGroup"}
			})
			h := cleanupHub(t, append([]client.Object{mirroredLoadBalancer("api", nil), other}, c.objects...)...)
			c.options.Agent = true
			l, err := h.Cleanup(t.Context(), c.options, func(CleanupLine) {})
			if err != nil || l.State != c.state || !strings.Contains(l.Message, c.wantText) {
				t.Errorf("got %s %q, error %v; want %s %q", l.State, l.Message, err, c.state, c.wantText)
			}
			for name, want := range map[string]bool{"api": c.frees, "nodes": false} {
				is := &clusterv1.LoadBalancer{}
				if err := h.client.Get(t.Context(), client.ObjectKey{Namespace: "clusters", Name: name}, is); err != nil {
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
	l := mirroredLoadBalancer("api", nil)
	h := drainHub(t, nil, l)
	if got, err := h.Cleanup(t.Context(), CleanupOptions{Agent: true}, func(CleanupLine) {}); err != nil || got.State != CleanupDone {
		t.Fatalf("got %+v, error %v", got, err)
	}
	after := &clusterv1.LoadBalancer{}
	if err := h.client.Get(t.Context(), client.ObjectKeyFromObject(l), after); err != nil || hasAgentMetadata(after) {
		t.Errorf("finalizers %v, annotations %v, error %v", after.Finalizers, after.Annotations, err)
	}
}

func TestCheckManagementCluster(t *testing.T) {
	for name, c := range map[string]struct {
		management ManagementFacts
		want       string
	}{
		"no problems":         {ManagementFacts{HubUID: "hub", Permissions: []Permissions{{Area: areaManagement, Identity: "x", Required: 3}}}, ""},
		"cluster is the hub":  {ManagementFacts{HubUID: "here"}, "broken cluster: this cluster is the hub"},
		"conflicting manager": {ManagementFacts{HubUID: "hub", Manager: "manager m is the leader"}, "broken manager: manager m is the leader"},
		"no Cluster API":      {ManagementFacts{HubUID: "hub", MissingKinds: []string{"Machine"}}, "warning Machine: "},
		"missing CRD":         {ManagementFacts{HubUID: "hub", Installed: []Installed{{Area: areaManagement, Kind: "CustomResourceDefinition", Name: "y", State: InstalledMissing}}}, "broken CustomResourceDefinition y: not found"},
		"missing permission":  {ManagementFacts{HubUID: "hub", Permissions: []Permissions{{Area: areaManagement, Identity: "x", Required: 3, Missing: []string{"patch machines"}, Fix: installCommand(areaManagement)}}}, "broken x: lacks permission to patch machines"},
	} {
		r := Report{}
		r.checkManagement(&ClusterFacts{UID: "here", Management: &c.management})
		var bad []string
		for _, x := range r.Checks {
			if x.Area != areaManagement {
				t.Errorf("%s: area %s", name, x.Area)
			}
			if x.State != OK {
				bad = append(bad, string(x.State)+" "+x.Object+": "+x.Message)
				if x.Fix == "" {
					t.Errorf("%s: %s has no suggested fix", name, x.Message)
				}
			}
		}
		if len(bad) > 1 || (len(bad) == 1) != (c.want != "") || c.want != "" && !strings.HasPrefix(bad[0], c.want) {
			t.Errorf("%s: %q, want %q", name, bad, c.want)
		}
	}
}
