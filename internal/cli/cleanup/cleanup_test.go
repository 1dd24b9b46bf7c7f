package cleanup

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/targetstate"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withHook adds the deletion hook and state annotations for the LoadBalancer "api".
func withHook(annotations map[string]string) map[string]string {
	return targetstate.Annotate(annotations, "api", targetstate.Decision{State: targetstate.Active, Hook: true}, "", false)
}

func leaderLease(holder string, ago time.Duration) *coordinationv1.Lease {
	at := metav1.NewMicroTime(time.Now().Add(-ago))
	return &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ManagerLease},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &at},
	}
}

func TestManagerCleanup(t *testing.T) {
	theirs := map[string]string{"example.com/x": "y"}
	prod := clitest.ClusterAPIObject("Cluster", "prod", nil)
	paused := clitest.ClusterAPIObject("Cluster", "prod", map[string]string{clusterv1.PausedAnnotation: ""})
	m1, clean := clitest.ClusterAPIObject("Machine", "m1", withHook(theirs)), clitest.ClusterAPIObject("Machine", "clean", theirs)
	m2 := clitest.ClusterAPIObject("Machine", "m2", withHook(map[string]string{clusterv1.PausedAnnotation: ""}))
	for name, c := range map[string]struct {
		objects  []client.Object
		options  Options
		state    State
		want     string
		wantText string
	}{
		"no objects":                       {nil, Options{}, Done, "", "0 Machines"},
		"already clean":                    {[]client.Object{prod, clean}, Options{}, Done, "", "0 Machines"},
		"cleans up everything":             {[]client.Object{prod, clean, m1}, Options{}, Done, "m1=Done", "1 Machine"},
		"Cluster not found":                {[]client.Object{m1}, Options{}, Done, "m1=Done", "1 Machine"},
		"a dry run":                        {[]client.Object{prod, m1, m2}, Options{DryRun: true}, Planned, "m1=Planned m2=Incomplete", ""},
		"a Machine is paused":              {[]client.Object{prod, m1, m2}, Options{}, Incomplete, "m1=Done m2=Incomplete", "clusters/m2: the Machine is paused"},
		"Cluster paused":                   {[]client.Object{paused, m1}, Options{}, Incomplete, "m1=Incomplete", "the Machine's Cluster is paused"},
		"include paused":                   {[]client.Object{paused, m1, m2}, Options{IncludePaused: true}, Done, "m1=Done m2=Done", "2 Machines"},
		"manager is running":               {[]client.Object{prod, m1, leaderLease("a", time.Second)}, Options{}, Rejected, "", "manager a is the leader"},
		"dry run while manager is running": {[]client.Object{prod, m1, leaderLease("a", time.Second)}, Options{DryRun: true}, Rejected, "m1=Planned", "manager a is the leader"},
		"force ignores the leader":         {[]client.Object{prod, m1, leaderLease("a", time.Second)}, Options{Force: true}, Done, "m1=Done", "1 Machine"},
		"Lease released":                   {[]client.Object{prod, m1, leaderLease("", time.Second)}, Options{}, Done, "m1=Done", "1 Machine"},
		"Lease expired":                    {[]client.Object{prod, m1, leaderLease("a", time.Hour)}, Options{}, Done, "m1=Done", "1 Machine"},
	} {
		t.Run(name, func(t *testing.T) {
			var objects []client.Object
			for _, o := range c.objects {
				objects = append(objects, o.DeepCopyObject().(client.Object))
			}
			h := clitest.FakeHub(t, clitest.ClusterAPIKinds(), objects...)
			progressCalls := 0
			l, err := Run(t.Context(), h, c.options, func(Line) { progressCalls++ })
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, m := range l.Machines {
				got = append(got, m.Name+"="+string(m.State))
				have := clitest.ClusterAPIObject("Machine", m.Name, nil)
				if err := h.Client.Get(t.Context(), client.ObjectKeyFromObject(have), have); err != nil {
					t.Fatal(err)
				}
				if carries := len(managedKeys(targetstate.Machines, have)) > 0; carries == (m.State == Done) {
					t.Errorf("state of %s is %s, but its annotations are %v", m.Name, m.State, have.GetAnnotations())
				}
				if m.Name == "m1" && have.GetAnnotations()["example.com/x"] != "y" {
					t.Errorf("%s lost an unrelated annotation: %v", m.Name, have.GetAnnotations())
				}
			}
			if l.State != c.state || strings.Join(got, " ") != c.want || !strings.Contains(l.Message, c.wantText) || progressCalls != len(got) {
				t.Errorf("got %s %v %q with %d progress calls, want %s [%s] %q", l.State, got, l.Message, progressCalls, c.state, c.want, c.wantText)
			}
			if (l.State == Rejected || l.State == Incomplete) != (l.Fix != "") {
				t.Errorf("Fix = %q, want it set only for a failed cleanup", l.Fix)
			}
			var text strings.Builder
			if err := l.WriteText(&text); err != nil || !strings.Contains(text.String(), l.Message) {
				t.Errorf("%v\n%s", err, text.String())
			}
		})
	}
}

func TestManagedKeysRespectsLabelOwnership(t *testing.T) {
	for name, c := range map[string]struct {
		by    []string
		label bool
		want  bool
	}{
		"set by the manager": {[]string{kube.FieldManager}, true, true}, "set by a user": {[]string{"kubectl"}, true, false},
		"both": {[]string{"capi-kubeadmcontrolplane", kube.FieldManager}, true, false}, "no field manager": {nil, true, false}, "none": {nil, false, false},
	} {
		m := clitest.ClusterAPIObject("Machine", "m", nil)
		if c.label {
			m.SetLabels(map[string]string{targetstate.NameLabel: "api"})
		}
		fields := []metav1.ManagedFieldsEntry{{Manager: "other", FieldsV1: metav1.NewFieldsV1(`{"f:spec":{}}`)}, {Manager: "empty"}}
		for _, who := range c.by {
			fields = append(fields, metav1.ManagedFieldsEntry{Manager: who, FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:labels":{"f:` + targetstate.NameLabel + `":{}}}}`)})
		}
		m.SetManagedFields(fields)
		if got := managedKeys(targetstate.Machines, m); (len(got) == 1 && got[0] == labelKeyPrefix+targetstate.NameLabel) != c.want || !c.want && len(got) > 0 {
			t.Errorf("%s: %v", name, got)
		}
	}
	m := clitest.ClusterAPIObject("Machine", "m", withHook(nil))
	if got, want := managedKeys(targetstate.Machines, m), slices.Sorted(maps.Keys(withHook(nil))); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
