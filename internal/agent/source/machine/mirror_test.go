package machine

import (
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

func api() *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "clusters", Name: "api", UID: "l", Generation: 4}}
	l.Spec = clusterv1.LoadBalancerSpec{
		ClassName: "edge", ClusterName: "prod", Role: clusterv1.RoleControlPlane, AddressTypes: []string{"InternalIP"},
		MachineHooks: &clusterv1.MachineHooks{Type: clusterv1.HookPreDrain}, AddressPools: []string{"public"},
	}
	return l
}

func TestHubNames(t *testing.T) {
	key := types.NamespacedName{Namespace: "clusters", Name: "api"}
	lb := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Name: hubname.Mirror(key), Annotations: map[string]string{v1alpha1.AnnotationOrigin: hubname.MirrorOrigin(key)}}}
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Name: hubname.MirrorGroup(hubname.Mirror(key), 3), Annotations: lb.Annotations}}
	for _, o := range []metav1.Object{lb, g} {
		if got, ok := hubname.MirroredFrom(o); !ok || got != key {
			t.Errorf("Origin(%s) = %v, %v, want clusters/api, true", o.GetName(), got, ok)
		}
		if _, ok := hubname.ServiceOf(o); ok || o.GetName() == hubname.For(key) {
			t.Errorf("%s is mistaken for an object generated from a Service", o.GetName())
		}
		o.SetName(o.GetName() + "x")
		if _, ok := hubname.MirroredFrom(o); ok {
			t.Errorf("Origin(%s) succeeded although the name does not match the annotation", o.GetName())
		}
	}
	local := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "clusters", Name: "api-targets-2", Labels: map[string]string{v1alpha1.LabelLoadBalancerName: "api", v1alpha1.LabelGeneratedFrom: FromMachine}}}
	if got, n, ok := ParseLocalGroup(local); !ok || n != 2 || got != key {
		t.Errorf("%v, %d, %v", got, n, ok)
	}
	if _, _, ok := ParseLocalGroup(g); ok {
		t.Error("ParseLocalGroup accepted a hub TargetGroup")
	}
}

// The LoadBalancer that the agent creates in the hub must be valid in a Tenant namespace and select
// the agent's TargetGroups.
func TestDesiredLoadBalancerIsValidInHub(t *testing.T) {
	l := api()
	if !ShouldMirror(l) {
		t.Fatal("ShouldMirror() = false for Machine targets, want true")
	}
	w := NewDesired(l, nil)
	in := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "mgmt", Name: hubname.Mirror(Key(l)), Annotations: w.Annotations, Finalizers: []string{clusterv1.Finalizer}}, Spec: w.Spec}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "mgmt"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}}}
	if problems := translate.Validate(in, class, tenant); len(problems) > 0 {
		t.Errorf("%+v", problems)
	}
	if len(w.Spec.Ports) != 1 || w.Spec.Ports[0].TargetPort != 6443 || !slices.Equal(w.Spec.AddressPools, []string{"public"}) {
		t.Errorf("%+v", w.Spec)
	}
	if w.Spec.Role != clusterv1.RoleControlPlane {
		t.Errorf("the copy has the role %q, so the hub does not treat it as a control plane", w.Spec.Role)
	}
	s, err := translate.Selector(in)
	if err != nil || !s.Matches(labels.Set(Labels(in.Name))) {
		t.Errorf("selector %v does not match the TargetGroup labels (error: %v)", s, err)
	}
	if !w.Matches(in) || w.Matches(nil) {
		t.Error("want Matches() to be true for the desired object and false for nil")
	}
	in.Spec.FailOpen = new(bool)
	if w.Matches(in) {
		t.Error("Matches() = true after a spec change, want false")
	}
}

func TestControlPlaneDefaultsToReadyzCheck(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*clusterv1.LoadBalancerSpec)
		want   clusterv1.HealthCheckType
	}{
		"a control plane": {func(*clusterv1.LoadBalancerSpec) {}, clusterv1.HealthCheckHTTPS},
		"custom port":     {func(s *clusterv1.LoadBalancerSpec) { s.Ports = []clusterv1.Port{{Port: 443, TargetPort: 6443}} }, clusterv1.HealthCheckHTTPS},
		"additional port": {func(s *clusterv1.LoadBalancerSpec) { s.Ports = []clusterv1.Port{{Port: 6443}, {Port: 9345}} }, clusterv1.HealthCheckHTTPS},
		"UDP port": {func(s *clusterv1.LoadBalancerSpec) {
			s.Ports = []clusterv1.Port{{Port: 53, Protocol: clusterv1.ProtocolUDP}}
		}, ""},
		"explicit health check": {func(s *clusterv1.LoadBalancerSpec) {
			s.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
		}, clusterv1.HealthCheckTCP},
		"a workload": {func(s *clusterv1.LoadBalancerSpec) {
			s.Role, s.Ports = clusterv1.RoleWorkload, []clusterv1.Port{{Port: 443}}
		}, ""},
	} {
		l := api()
		c.change(&l.Spec)
		got := clusterv1.HealthCheckType("")
		if h := NewDesired(l, nil).Spec.HealthCheck; h != nil {
			got = h.Type
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// If the hub loses a LoadBalancer, the agent recreates it with a request for the previous
// addresses.
func TestRequestedAddresses(t *testing.T) {
	l := api()
	l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.7"}, {Type: clusterv1.AddressTypeHostname, Value: "x.example"}}
	hubCopy := &clusterv1.LoadBalancer{}
	requested := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Addresses: []string{"192.0.2.7"}}}
	rejected := requested.DeepCopy()
	rejected.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionAddressAllocated, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonAddressInUse}}
	named := api()
	named.Spec.Addresses = []string{"192.0.2.9"}
	for name, c := range map[string]struct {
		l, have *clusterv1.LoadBalancer
		want    []string
	}{
		"new": {api(), nil, nil}, "lost": {l, nil, []string{"192.0.2.7"}}, "there": {l, hubCopy, nil}, "requested": {l, requested, []string{"192.0.2.7"}},
		"rejected": {l, rejected, nil}, "named": {named, rejected, []string{"192.0.2.9"}},
	} {
		if got := NewDesired(c.l, c.have).Spec.Addresses; !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A condition copied from the hub must not get the current observedGeneration if it describes an
// older spec.
func TestStatusObservedGeneration(t *testing.T) {
	l := api()
	l.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionTargetsSynced, Status: metav1.ConditionTrue, Reason: "AsExpected", ObservedGeneration: 4}}
	l.Status.TargetSummary = "1/1"
	hubCopy := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Generation: 9}}
	hubCopy.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.7"}}
	hubCopy.Status.Conditions = []metav1.Condition{
		{Type: clusterv1.ConditionProgrammed, Status: metav1.ConditionTrue, Reason: "Programmed", ObservedGeneration: 9},
		{Type: clusterv1.ConditionReady, Status: metav1.ConditionTrue, Reason: "Ready", ObservedGeneration: 8},
	}
	generation := func(s clusterv1.LoadBalancerStatus, kind string) int64 {
		c := meta.FindStatusCondition(s.Conditions, kind)
		if c == nil {
			return -1
		}
		return c.ObservedGeneration
	}
	s := Status(l, hubCopy, true, "LoadBalancer x of the hub", nil)
	if generation(s, "Programmed") != 4 || generation(s, "Ready") != 0 || generation(s, "Mirrored") != 4 || generation(s, "TargetsSynced") != 4 {
		t.Errorf("%+v", s.Conditions)
	}
	if len(s.Addresses) != 1 || s.TargetSummary != "1/1" || s.TargetKind != "Machine.cluster.x-k8s.io" || s.TargetSelector == "" || !IsProgrammed(hubCopy) {
		t.Errorf("%+v", s)
	}
	l.Status, l.Generation = s, 5
	s = Status(l, hubCopy, false, "", &diagnostic.Problem{Reason: "HubUnreachable", Message: "the hub is unreachable"})
	if c := meta.FindStatusCondition(s.Conditions, "Mirrored"); generation(s, "Programmed") != 4 || c.Status != metav1.ConditionFalse || c.Message != "The hub is unreachable." || len(s.Addresses) != 1 {
		t.Errorf("%+v", s)
	}
	s = Status(l, nil, false, "", &diagnostic.Problem{Reason: "HubUnreachable", Message: "the hub is unreachable"})
	if len(s.Addresses) != 1 {
		t.Errorf("got status %+v, want the address kept while the hub is unreachable", s)
	}
}
