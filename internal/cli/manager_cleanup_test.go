package cli

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/lifecycle"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

var clusterAPI = schema.GroupVersion{Group: "cluster.x-k8s.io", Version: "v1beta2"}

func clusterAPIObject(kind, name string, annotations map[string]string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	u.SetGroupVersionKind(clusterAPI.WithKind(kind))
	u.SetNamespace("clusters")
	u.SetName(name)
	u.SetAnnotations(annotations)
	u.SetLabels(map[string]string{lifecycle.ClusterNameLabel: "prod"})
	return u
}

// withHook adds the deletion hook and state annotations for the LoadBalancer "api".
func withHook(annotations map[string]string) map[string]string {
	return lifecycle.Annotate(annotations, "api", lifecycle.Decision{State: lifecycle.Active, Hook: true}, "", false)
}

func cleanupHub(t *testing.T, objects ...client.Object) *Hub {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{coordinationv1.AddToScheme, clusterv1.AddToScheme, corev1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	mapper := meta.NewDefaultRESTMapper(nil)
	for _, kind := range []string{"Machine", "Cluster"} {
		mapper.Add(clusterAPI.WithKind(kind), meta.RESTScopeNamespace)
		scheme.AddKnownTypeWithName(clusterAPI.WithKind(kind), &unstructured.Unstructured{})
		scheme.AddKnownTypeWithName(clusterAPI.WithKind(kind+"List"), &unstructured.UnstructuredList{})
	}
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(clusterv1.GroupVersion.WithKind("LoadBalancer"), meta.RESTScopeNamespace)
	mapper.Add(coordinationv1.SchemeGroupVersion.WithKind("Lease"), meta.RESTScopeNamespace)
	return &Hub{client: fake.NewClientBuilder().WithScheme(scheme).WithRESTMapper(mapper).WithObjects(objects...).Build(), clock: &clock{}}
}

func leaderLease(holder string, ago time.Duration) *coordinationv1.Lease {
	at := metav1.NewMicroTime(time.Now().Add(-ago))
	return &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: managerLease},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &at},
	}
}

func TestManagerCleanup(t *testing.T) {
	theirs := map[string]string{"example.com/x": "y"}
	prod := clusterAPIObject("Cluster", "prod", nil)
	paused := clusterAPIObject("Cluster", "prod", map[string]string{clusterv1.PausedAnnotation: ""})
	m1, clean := clusterAPIObject("Machine", "m1", withHook(theirs)), clusterAPIObject("Machine", "clean", theirs)
	m2 := clusterAPIObject("Machine", "m2", withHook(map[string]string{clusterv1.PausedAnnotation: ""}))
	for name, c := range map[string]struct {
		objects  []client.Object
		options  CleanupOptions
		state    CleanupState
		want     string
		wantText string
	}{
		"no objects":                       {nil, CleanupOptions{}, CleanupDone, "", "0 Machines"},
		"already clean":                    {[]client.Object{prod, clean}, CleanupOptions{}, CleanupDone, "", "0 Machines"},
		"cleans up everything":             {[]client.Object{prod, clean, m1}, CleanupOptions{}, CleanupDone, "m1=Done", "1 Machine"},
		"Cluster not found":                {[]client.Object{m1}, CleanupOptions{}, CleanupDone, "m1=Done", "1 Machine"},
		"a dry run":                        {[]client.Object{prod, m1, m2}, CleanupOptions{DryRun: true}, CleanupPlanned, "m1=Planned m2=Incomplete", ""},
		"a Machine is paused":              {[]client.Object{prod, m1, m2}, CleanupOptions{}, CleanupIncomplete, "m1=Done m2=Incomplete", "clusters/m2: the Machine is paused"},
		"Cluster paused":                   {[]client.Object{paused, m1}, CleanupOptions{}, CleanupIncomplete, "m1=Incomplete", "the Machine's Cluster is paused"},
		"include paused":                   {[]client.Object{paused, m1, m2}, CleanupOptions{IncludePaused: true}, CleanupDone, "m1=Done m2=Done", "2 Machines"},
		"manager is running":               {[]client.Object{prod, m1, leaderLease("a", time.Second)}, CleanupOptions{}, CleanupRejected, "", "manager a is the leader"},
		"dry run while manager is running": {[]client.Object{prod, m1, leaderLease("a", time.Second)}, CleanupOptions{DryRun: true}, CleanupRejected, "m1=Planned", "manager a is the leader"},
		"force ignores the leader":         {[]client.Object{prod, m1, leaderLease("a", time.Second)}, CleanupOptions{Force: true}, CleanupDone, "m1=Done", "1 Machine"},
		"Lease released":                   {[]client.Object{prod, m1, leaderLease("", time.Second)}, CleanupOptions{}, CleanupDone, "m1=Done", "1 Machine"},
		"Lease expired":                    {[]client.Object{prod, m1, leaderLease("a", time.Hour)}, CleanupOptions{}, CleanupDone, "m1=Done", "1 Machine"},
	} {
		t.Run(name, func(t *testing.T) {
			var objects []client.Object
			for _, o := range c.objects {
				objects = append(objects, o.DeepCopyObject().(client.Object))
			}
			h := cleanupHub(t, objects...)
			progressCalls := 0
			l, err := h.Cleanup(t.Context(), c.options, func(CleanupLine) { progressCalls++ })
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, m := range l.Machines {
				got = append(got, m.Name+"="+string(m.State))
				have := clusterAPIObject("Machine", m.Name, nil)
				if err := h.client.Get(t.Context(), client.ObjectKeyFromObject(have), have); err != nil {
					t.Fatal(err)
				}
				if carries := len(managedKeys(lifecycle.Machines, have)) > 0; carries == (m.State == CleanupDone) {
					t.Errorf("state of %s is %s, but its annotations are %v", m.Name, m.State, have.GetAnnotations())
				}
				if m.Name == "m1" && have.GetAnnotations()["example.com/x"] != "y" {
					t.Errorf("%s lost an unrelated annotation: %v", m.Name, have.GetAnnotations())
				}
			}
			if l.State != c.state || strings.Join(got, " ") != c.want || !strings.Contains(l.Message, c.wantText) || progressCalls != len(got) {
				t.Errorf("got %s %v %q with %d progress calls, want %s [%s] %q", l.State, got, l.Message, progressCalls, c.state, c.want, c.wantText)
			}
			if (l.State == CleanupRejected || l.State == CleanupIncomplete) != (l.Fix != "") {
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
		m := clusterAPIObject("Machine", "m", nil)
		if c.label {
			m.SetLabels(map[string]string{lifecycle.NameLabel: "api"})
		}
		fields := []metav1.ManagedFieldsEntry{{Manager: "other", FieldsV1: metav1.NewFieldsV1(`{"f:spec":{}}`)}, {Manager: "empty"}}
		for _, who := range c.by {
			fields = append(fields, metav1.ManagedFieldsEntry{Manager: who, FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:labels":{"f:` + lifecycle.NameLabel + `":{}}}}`)})
		}
		m.SetManagedFields(fields)
		if got := managedKeys(lifecycle.Machines, m); (len(got) == 1 && got[0] == labelKeyPrefix+lifecycle.NameLabel) != c.want || !c.want && len(got) > 0 {
			t.Errorf("%s: %v", name, got)
		}
	}
	m := clusterAPIObject("Machine", "m", withHook(nil))
	if got, want := managedKeys(lifecycle.Machines, m), slices.Sorted(maps.Keys(withHook(nil))); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
