package machines

import (
	"fmt"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
)

func lb() *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api"}, Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod"}}
}

// activeMachine returns an active Machine that has the deletion hook.
func activeMachine(name string, change ...func(*Machine)) Machine {
	m := Machine{
		Name: name, UID: "uid-" + name, Labels: map[string]string{targetstate.ClusterNameLabel: "prod"},
		Annotations: map[string]string{targetstate.HookKey(clusterv1.HookPreDrain, "api"): targetstate.HookValue, targetstate.NameAnnotation: "api", targetstate.StatusAnnotation: "active"},
		Addresses:   []targetstate.Address{{Type: "InternalIP", Value: "10.0.0." + name}},
	}
	for _, f := range change {
		f(&m)
	}
	return m
}

func deleting(m *Machine) { m.Deleting = true }

// recreated gives a Machine a new UID and clears its annotations.
func recreated(m *Machine) { m.UID, m.Annotations = "new-"+m.Name, nil }

// drained deletes the second of two Machines and marks its target as draining.
func drained(f *Input) {
	f.Machines, f.Groups[0].Object.Spec.Targets[1].State = f.Machines[:1], v1alpha1.TargetDraining
}

func reportSecondTarget(f *Input, state v1alpha1.ReportedState) {
	f.Groups[0].Proxies[0].Reports = map[string]*v1alpha1.ProxyReport{"ns": {Targets: []v1alpha1.ReportedTarget{{GroupUID: "g", TargetUID: "uid-2", Address: "10.0.0.2", State: state}}}}
}

func newInput(machines ...Machine) Input {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: GroupName("api", 0), UID: "g"}}
	for _, m := range machines {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: m.Name, UID: m.UID, Addresses: []string{m.Addresses[0].Value}, State: v1alpha1.TargetServing})
	}
	well := &proxystate.Proxy{Name: "edge", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Applied: proxystate.Vector{proxystate.TargetGroups: 9}}
	l := lb()
	return Input{
		LoadBalancer: l, Shared: HookPolicy(targetstate.Machines, l), Machines: machines, Waited: func(string) time.Duration { return 0 },
		Selects: func(m *Machine) bool { return m.Cluster() == "prod" },
		Groups:  []Group{{Object: g, Proxies: []*proxystate.Proxy{well}, Since: func(*v1alpha1.Target) proxystate.Version { return 9 }}},
	}
}

func placed(p Plan) []string {
	var out []string
	for i, g := range p.Groups {
		for _, t := range g {
			out = append(out, fmt.Sprintf("%d:%s=%s", i, t.Name, t.State))
		}
	}
	return out
}

func TestPlans(t *testing.T) {
	for name, c := range map[string]struct {
		machines []Machine
		change   func(*Input)
		want     []string
		changes  bool
	}{
		"steady state":       {machines: []Machine{activeMachine("1"), activeMachine("2")}, want: []string{"0:1=Serving", "0:2=Serving"}},
		"one is deleted":     {machines: []Machine{activeMachine("1", deleting), activeMachine("2")}, want: []string{"0:1=Draining", "0:2=Serving"}, changes: true},
		"one is gone":        {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { f.Machines = f.Machines[:1] }, want: []string{"0:1=Serving", "0:2=Draining"}, changes: true},
		"orphan is drained":  {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { drained(f); reportSecondTarget(f, v1alpha1.ReportedGone) }, want: []string{"0:1=Serving"}, changes: true},
		"orphan is draining": {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { drained(f); reportSecondTarget(f, v1alpha1.ReportedDraining) }, want: []string{"0:1=Serving", "0:2=Draining"}},
		"orphan drain times out": {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) {
			drained(f)
			f.Waited = func(string) time.Duration { return DefaultMaxWait }
		}, want: []string{"0:1=Serving"}, changes: true},
		"orphan is draining, Cluster is deleted": {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { drained(f); f.Shared.ClusterDeleting = true }, want: []string{"0:1=Serving"}, changes: true},
		"orphan without a healthy replacement":   {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { f.Machines, f.Groups[0].Proxies = f.Machines[:1], nil }, want: []string{"0:1=Serving", "0:2=Serving"}},
		"orphan, other Machine is being deleted": {machines: []Machine{activeMachine("1", deleting), activeMachine("2")}, change: func(f *Input) { f.Machines, f.Groups[0].Proxies = f.Machines[:1], nil }, want: []string{"0:1=Draining", "0:2=Draining"}, changes: true},
		"Machines restored with new UIDs": {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) {
			f.Machines = []Machine{activeMachine("1", recreated), activeMachine("2", recreated)}
		}, want: []string{"0:1=Serving", "0:2=Serving"}, changes: true},
		"restored Machine with a hook replaces its orphan": {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) {
			f.Machines = []Machine{activeMachine("1", func(m *Machine) { m.UID = "new" }), activeMachine("2", recreated)}
		}, want: []string{"0:1=Serving", "0:2=Serving"}, changes: true},
		"Cluster label is missing": {machines: []Machine{activeMachine("1")}, change: func(f *Input) { f.Cluster = "prod" }, want: []string{"0:1=Serving"}, changes: true},
		"orphan while paused":      {machines: []Machine{activeMachine("1"), activeMachine("2")}, change: func(f *Input) { f.Machines, f.Shared.FrozenReason = f.Machines[:1], "paused" }, want: []string{"0:1=Serving", "0:2=Serving"}},
		"deleted during a move": {machines: []Machine{activeMachine("1", deleting, func(m *Machine) { m.Annotations = map[string]string{clusterv1.MoveAnnotation: ""} }), activeMachine("2")},
			want: []string{"0:1=Serving", "0:2=Serving"}},
		"deleted while paused":       {machines: []Machine{activeMachine("1", deleting, func(m *Machine) { m.Annotations[clusterv1.PausedAnnotation] = "" }), activeMachine("2")}, want: []string{"0:1=Serving", "0:2=Serving"}},
		"hook is missing":            {machines: []Machine{activeMachine("1", func(m *Machine) { delete(m.Annotations, targetstate.HookKey(clusterv1.HookPreDrain, "api")) })}, want: []string{"0:1=Serving"}, changes: true},
		"Machine of another Cluster": {machines: []Machine{activeMachine("1", func(m *Machine) { m.Labels[targetstate.ClusterNameLabel] = "other" }), activeMachine("2")}, want: []string{"0:1=Draining", "0:2=Serving"}, changes: true},
		"new Machine gets the hook first": {machines: []Machine{activeMachine("1")}, change: func(f *Input) {
			f.Machines = append(f.Machines, activeMachine("2", func(m *Machine) { m.Annotations = nil }))
		}, want: []string{"0:1=Serving"}, changes: true},
		"no addresses for a moment": {machines: []Machine{activeMachine("1")}, change: func(f *Input) { f.Machines[0].Addresses = nil }, want: []string{"0:1=Serving"}},
		"no group yet":              {change: func(f *Input) { f.Groups = nil }, changes: true},
	} {
		f := newInput(c.machines...)
		if c.change != nil {
			c.change(&f)
		}
		p := NewPlan(f)
		if got := placed(p); !slices.Equal(got, c.want) || p.HasChanges(f) != c.changes {
			t.Errorf("%s: %v, changes %v: %+v", name, got, p.HasChanges(f), p.Targets)
		}
	}
}

// A draining target keeps its address when its Machine's address changes. The load balancer's own
// address is never used for a target.
func TestPlanAddresses(t *testing.T) {
	f := newInput(activeMachine("1"), activeMachine("2", deleting))
	f.Machines[0].Addresses = []targetstate.Address{{Type: "InternalIP", Value: "192.0.2.1"}, {Type: "InternalIP", Value: "10.0.1.1/24"}}
	f.Machines[1].Addresses = []targetstate.Address{{Type: "InternalIP", Value: "10.0.1.2"}}
	f.LoadBalancer.Status.Addresses = []clusterv1.LoadBalancerAddress{{Value: "192.0.2.1"}}
	g := NewPlan(f).Groups[0]
	if !slices.Equal(g[0].Addresses, []string{"10.0.1.1"}) || !slices.Equal(g[1].Addresses, []string{"10.0.0.2"}) {
		t.Errorf("%+v", g)
	}
}

// A TargetGroup holds at most 100 targets. A target stays in its TargetGroup even if space becomes
// available in another.
func TestManyMachines(t *testing.T) {
	f := newInput()
	for i := range 101 {
		f.Machines = append(f.Machines, activeMachine(fmt.Sprint(100+i), func(m *Machine) { m.Addresses[0].Value = fmt.Sprintf("10.0.1.%d", i) }))
	}
	p := NewPlan(f)
	if len(p.Groups) != 2 || len(p.Groups[0]) != 100 || len(p.Groups[1]) != 1 || p.Groups[1][0].Name != "200" {
		t.Fatalf("%v", placed(p))
	}
	second := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Name: GroupName("api", 1), UID: "h"}, Spec: v1alpha1.TargetGroupSpec{Targets: p.Groups[1]}}
	f.Groups[0].Object.Spec.Targets = p.Groups[0]
	f.Groups = append(f.Groups, Group{Object: second, Since: func(*v1alpha1.Target) proxystate.Version { return 9 }})
	f.Machines = f.Machines[50:]
	for i := range 50 {
		f.Groups[0].Object.Spec.Targets[i].State = v1alpha1.TargetDraining
	}
	f.Waited = func(string) time.Duration { return DefaultMaxWait }
	p = NewPlan(f)
	if len(p.Groups) != 2 || len(p.Groups[0]) != 50 || len(p.Groups[1]) != 1 {
		t.Errorf("%v", placed(p))
	}
}

// Once a Machine that no longer matches the selector has left the load balancer, the plan clears
// its annotations and then ignores it.
func TestRemovedMachineIsDetached(t *testing.T) {
	f := newInput(activeMachine("1"))
	f.Selects = func(*Machine) bool { return false }
	f.Machines[0].Annotations = targetstate.Annotate(f.Machines[0].Annotations, "api", targetstate.Decision{State: targetstate.Removed}, clusterv1.HookPreDrain, false)
	f.Groups[0].Object.Spec.Targets = nil
	p := NewPlan(f)
	if m := p.Targets[0]; !m.Detached || len(m.Annotations(f.LoadBalancer)) != 0 || !p.HasChanges(f) {
		t.Errorf("%+v", m)
	}
	f.Machines[0].Annotations = nil
	p = NewPlan(f)
	if len(p.Targets) != 0 || p.HasChanges(f) {
		t.Errorf("%+v", p)
	}
}

func TestGroupNames(t *testing.T) {
	for name, want := range map[string]string{
		"api-targets-0": "api 0", "a-targets-1-targets-12": "a-targets-1 12", "api-targets-01": "", "api-targets--1": "", "-targets-0": "", "nodes-0": "", "api-targets-x": "",
	} {
		got := ""
		if lb, number, ok := ParseGroupName(name); ok {
			got = fmt.Sprint(lb, " ", number)
		}
		if got != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestResolveCluster(t *testing.T) {
	in := func(name, cluster string) Machine {
		return Machine{Name: name, Labels: map[string]string{targetstate.ClusterNameLabel: cluster}}
	}
	none := func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "" }
	noted := func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName, l.Name = "", "noted" }
	for name, c := range map[string]struct {
		change  func(*clusterv1.LoadBalancer)
		all     []Machine
		cluster string
		foreign []string
		problem bool
	}{
		"named":                  {func(*clusterv1.LoadBalancer) {}, []Machine{in("a", "prod")}, "prod", nil, false},
		"named, foreign Machine": {func(*clusterv1.LoadBalancer) {}, []Machine{in("b", "test"), in("a", "prod")}, "prod", []string{"b"}, false},
		"inferred from Machines": {none, []Machine{in("a", "test")}, "test", nil, false},
		"ambiguous":              {none, []Machine{in("a", "test"), in("b", "prod")}, "", nil, true},
		"no Machines":            {none, nil, "", nil, false},
		"recorded":               {noted, []Machine{in("a", "test"), in("b", "prod")}, "prod", []string{"a"}, false},
		"recorded, no Machines":  {noted, nil, "prod", nil, false},
	} {
		l := lb()
		c.change(l)
		was := ""
		if l.Name == "noted" {
			was = "prod"
		}
		cluster, foreign, problem := ResolveCluster(l, labels.Everything(), c.all, was)
		if cluster != c.cluster || !slices.Equal(foreign, c.foreign) || (problem != "") != c.problem {
			t.Errorf("%s: %q, %v, %q", name, cluster, foreign, problem)
		}
	}
}

func TestHookPolicy(t *testing.T) {
	l := lb()
	if got, want := HookPolicy(targetstate.Machines, l), (targetstate.LoadBalancer{HooksEnabled: true, MaxWait: DefaultMaxWait, ReleaseOnMaxWait: true}); got != want {
		t.Errorf("%+v", got)
	}
	if got, want := HookPolicy(targetstate.Nodes, l), (targetstate.LoadBalancer{MaxWait: DefaultMaxWait, ReleaseOnMaxWait: true}); got != want {
		t.Errorf("%+v", got)
	}
	l.Spec.MachineHooks = &clusterv1.MachineHooks{Type: clusterv1.HookNone, MaxWait: &metav1.Duration{Duration: time.Minute}, OnMaxWait: clusterv1.OnMaxWaitBlock}
	if got, want := HookPolicy(targetstate.Machines, l), (targetstate.LoadBalancer{MaxWait: time.Minute}); got != want {
		t.Errorf("%+v", got)
	}
}

func TestRead(t *testing.T) {
	m := Read(&unstructured.Unstructured{Object: map[string]any{
		"kind": "Machine", "metadata": map[string]any{"name": "a", "uid": "u"}, "spec": map[string]any{"failureDomain": "eu-1a"},
		"status": map[string]any{
			"addresses":  []any{map[string]any{"type": "InternalIP", "address": "10.0.0.1"}, "odd"},
			"conditions": []any{map[string]any{"type": "Updating", "status": "True"}},
			"v1beta2": map[string]any{"conditions": []any{
				map[string]any{"type": "HealthCheckSucceeded", "status": "False"}, map[string]any{"type": "APIServerPodHealthy", "status": "False"}, map[string]any{"type": "NodeReady", "status": "True"},
			}},
		},
	}})
	if m.Name != "a" || m.Ready != "False" || m.UID != "u" || m.Zone != "eu-1a" || len(m.Addresses) != 1 || m.Cause != targetstate.InPlaceUpdate || !m.Unhealthy || m.Deleting || m.Disabled() || m.PauseReason() != "" {
		t.Errorf("%+v", m)
	}
}

// The Machine annotations in which an external load balancer confirms a drain must stay until the
// target has left the TargetGroup.
func TestDesiredStateIsKeptWhileTargetIsListed(t *testing.T) {
	f := newInput(activeMachine("1"))
	f.ExternallyManaged, f.Selects = true, func(*Machine) bool { return false }
	f.Groups[0].Observer = func(int) targetstate.TargetObservation {
		return targetstate.TargetObservation{Observer: "x", Drained: true}
	}
	m, target := &f.Machines[0], &f.Groups[0].Object.Spec.Targets[0]
	target.State = v1alpha1.TargetDraining
	m.Annotations = targetstate.Annotate(nil, "api", targetstate.Decision{State: targetstate.Removed, DesiredExternalState: v1alpha1.TargetDraining}, clusterv1.HookPreDrain, false)
	m.Annotations[targetstate.ObservedStatePrefix+"api"] = string(targetstate.ObservedGone)
	p := NewPlan(f)
	if got := p.Targets[0].Annotations(f.LoadBalancer); len(placed(p)) != 0 || targetstate.DesiredStateIn(got, "api") != v1alpha1.TargetDraining || got[targetstate.ObservedStatePrefix+"api"] == "" {
		t.Errorf("%v, %v", placed(p), got)
	}
	f.Groups[0].Object.Spec.Targets = nil
	if got := NewPlan(f).Targets[0].Annotations(f.LoadBalancer); len(got) != 0 {
		t.Errorf("got annotations %v, want none", got)
	}
}

func TestMachineClaimsVirtualIPUntilItsDeletionBegins(t *testing.T) {
	holding := func(m *Machine) { m.Annotations[clusterv1.VirtualIPAnnotation] = "192.0.2.10, 2001:db8::10" }
	input := newInput(activeMachine("1", holding), activeMachine("2", holding, deleting), activeMachine("3"))

	var got [][]string
	for _, target := range NewPlan(input).Groups[0] {
		got = append(got, target.VirtualIPs)
	}
	want := [][]string{{"192.0.2.10", "2001:db8::10"}, nil, nil}
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got the virtual IPs %q, want %q", got, want)
	}
}
