package service

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// newDesired returns the inputs for a LoadBalancer with two ports that selects groups.
func newDesired(groups ...v1alpha1.TargetGroup) Desired {
	w := Desired{
		LoadBalancer: &clusterv1.LoadBalancer{
			ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web", UID: "lb-1"},
			Spec: clusterv1.LoadBalancerSpec{ClassName: "cloud", Ports: []clusterv1.Port{
				{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, TargetPort: 30080}, {Name: "Not A Label", Protocol: clusterv1.ProtocolUDP, Port: 53},
			}},
		},
		Class: &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.LoadBalancerClassSpec{Service: &v1alpha1.ClassService{
			Type: "LoadBalancer", LoadBalancerClass: "example.com/lb", Annotations: map[string]string{"a": "1", "b": "2"}, Labels: map[string]string{"l": "1", v1alpha1.LabelLoadBalancerName: "forged"},
		}}},
		Groups: groups,
	}
	w.Problems = translate.Validate(w.LoadBalancer, w.Class, nil)
	return w
}

func group(name string, targets ...v1alpha1.Target) v1alpha1.TargetGroup {
	return v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: name, UID: "g-1"}, Spec: v1alpha1.TargetGroupSpec{Targets: targets}}
}

func target(address string, change ...func(*v1alpha1.Target)) v1alpha1.Target {
	t := v1alpha1.Target{Name: "t" + address, UID: "u" + address, Addresses: []string{address}}
	for _, c := range change {
		c(&t)
	}
	return t
}

func unready(t *v1alpha1.Target)  { no := false; t.Ready = &no }
func draining(t *v1alpha1.Target) { t.State = v1alpha1.TargetDraining }
func weightless(t *v1alpha1.Target) {
	none := int32(0)
	t.Weight = &none
}
func zone(z string) func(*v1alpha1.Target) { return func(t *v1alpha1.Target) { t.Zone = z } }

func TestDesiredService(t *testing.T) {
	w := newDesired()
	s := w.applyTo(&corev1.Service{})
	if s.Spec.Selector != nil || s.Spec.Type != "LoadBalancer" || *s.Spec.LoadBalancerClass != "example.com/lb" || s.Labels[v1alpha1.LabelLoadBalancerName] != "web" || s.Annotations["b"] != "2" {
		t.Errorf("%+v", s)
	}
	if p := s.Spec.Ports; p[0].Name != "http" || p[0].TargetPort.IntValue() != 30080 || p[1].Name != "port-udp-53" || p[1].TargetPort.IntValue() != 53 {
		t.Errorf("unexpected ports %+v", p)
	}
	if o := metav1.GetControllerOf(s); o == nil || o.UID != "lb-1" || o.BlockOwnerDeletion != nil {
		t.Errorf("unexpected owner %+v", o)
	}
	if again := w.applyTo(s); !equality.Semantic.DeepEqual(again, s) {
		t.Errorf("applyTo is not idempotent: first %+v, then %+v", s, again)
	}

	// Updating the Service preserves other controllers' fields, removes labels and annotations that
	// the class no longer sets, and restores Fairlead's label.
	s.Spec.Ports[0].NodePort, s.Spec.ClusterIP, s.Finalizers = 31000, "10.96.0.7", []string{"theirs"}
	s.Annotations["theirs"], s.Spec.Selector = "x", map[string]string{"app": "theirs"}
	delete(s.Labels, v1alpha1.LabelLoadBalancerName)
	w.Class.Spec.Service.Annotations = map[string]string{"b": "3"}
	w.Class.Spec.Service.Labels = nil
	w.LoadBalancer.Spec.Ports = append(w.LoadBalancer.Spec.Ports[1:], w.LoadBalancer.Spec.Ports[0])
	n := w.applyTo(s)
	if n.Spec.Ports[1].NodePort != 31000 || n.Spec.ClusterIP != "10.96.0.7" || len(n.Finalizers) != 1 || n.Spec.Selector != nil ||
		fmt.Sprint(n.Labels) != "map[fairlead.dev/loadbalancer-name:web]" || fmt.Sprint(slices.Sorted(maps.Keys(n.Annotations))) != "[b fairlead.dev/class-keys theirs]" || n.Annotations["b"] != "3" {
		t.Errorf("%+v %+v", n.ObjectMeta, n.Spec)
	}
}

func TestSpecFieldsAreCopiedToService(t *testing.T) {
	minute := metav1.Duration{Duration: time.Minute}
	for name, c := range map[string]struct {
		change func(*clusterv1.LoadBalancerSpec, *v1alpha1.ClassService)
		want   string
	}{
		"plain":    {nil, "None 0 [] SingleStack []"},
		"affinity": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) { s.SessionAffinity = "ClientIP" }, "ClientIP 10800 [] SingleStack []"},
		"affinity timeout": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) {
			s.SessionAffinity, s.SessionAffinityTimeout = "ClientIP", &minute
		}, "ClientIP 60 [] SingleStack []"},
		"sources": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) { s.SourceRanges = []string{"10.0.0.0/8"} }, "None 0 [10.0.0.0/8] SingleStack []"},
		"both": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) {
			s.IPFamilies = []clusterv1.IPFamily{"IPv6", "IPv4"}
		}, "None 0 [] RequireDualStack [IPv6 IPv4]"},
		"prefers": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) {
			s.IPFamilies, s.IPFamilyPolicy = []clusterv1.IPFamily{"IPv6"}, "PreferDualStack"
		}, "None 0 [] PreferDualStack [IPv6]"},
		"SingleStack with two families": {func(s *clusterv1.LoadBalancerSpec, _ *v1alpha1.ClassService) {
			s.IPFamilies, s.IPFamilyPolicy = []clusterv1.IPFamily{"IPv6", "IPv4"}, "SingleStack"
		}, "None 0 [] SingleStack [IPv6]"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDesired()
			if c.change != nil {
				c.change(&w.LoadBalancer.Spec, w.Class.Spec.Service)
			}
			s, seconds := w.applyTo(&corev1.Service{}), int32(0)
			if f := s.Spec.SessionAffinityConfig; f != nil {
				seconds = *f.ClientIP.TimeoutSeconds
			}
			if got := fmt.Sprintf("%s %d %v %s %v", s.Spec.SessionAffinity, seconds, s.Spec.LoadBalancerSourceRanges, *s.Spec.IPFamilyPolicy, s.Spec.IPFamilies); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// endpointsOf formats the EndpointSlices of a dual-stack Service. Each address is followed by three
// digits for its ready, serving and terminating conditions.
func endpointsOf(w Desired) (string, *diagnostic.Problem) {
	s := w.applyTo(&corev1.Service{})
	s.UID, s.Spec.IPFamilies = "s-1", []corev1.IPFamily{"IPv4", "IPv6"}
	built, problem := w.slices(s)
	var out []string
	for _, x := range built {
		var es []string
		for _, e := range x.Endpoints {
			c := e.Conditions
			zones := ""
			if e.Hints != nil {
				zones = "@" + e.Hints.ForZones[0].Name
			}
			es = append(es, fmt.Sprintf("%s%s/%d%d%d", e.Addresses[0], zones, bit(c.Ready), bit(c.Serving), bit(c.Terminating)))
		}
		out = append(out, string(x.AddressType)+" "+strings.Join(es, " "))
	}
	slices.Sort(out)
	return strings.Join(out, "; "), problem
}

func bit(b *bool) int {
	if *b {
		return 1
	}
	return 0
}

func TestEndpoints(t *testing.T) {
	six := func(t *v1alpha1.Target) { t.Addresses = append(t.Addresses, "fd00::1") }
	closed := func(w *Desired) { no := false; w.LoadBalancer.Spec.FailOpen = &no }
	near := func(w *Desired) { w.LoadBalancer.Spec.TrafficDistribution = clusterv1.PreferSameZone }
	for name, c := range map[string]struct {
		groups  []v1alpha1.TargetGroup
		change  func(*Desired)
		want    string
		problem string
	}{
		"none":                   {want: "", problem: clusterv1.ReasonNoActiveTargets},
		"plain":                  {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.2", six), target("10.0.0.1"))}, want: "IPv4 10.0.0.1/110 10.0.0.2/110; IPv6 fd00::1/110"},
		"unready":                {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", unready, six), target("10.0.0.2"), target("fd00::2"))}, want: "IPv4 10.0.0.1/000 10.0.0.2/110; IPv6 fd00::1/000 fd00::2/110"},
		"draining":               {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", draining), target("10.0.0.2", six), target("10.0.0.3", draining, unready))}, want: "IPv4 10.0.0.1/011 10.0.0.2/110 10.0.0.3/001; IPv6 fd00::1/110"},
		"weight 0":               {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", weightless), target("10.0.0.2", six))}, want: "IPv4 10.0.0.1/010 10.0.0.2/110; IPv6 fd00::1/110"},
		"all unready":            {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", unready, six)), group("b", target("10.0.0.2", unready, draining))}, want: "IPv4 10.0.0.1/110; IPv4 10.0.0.2/001; IPv6 fd00::1/110"},
		"closed":                 {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", unready, six))}, change: closed, want: "IPv4 10.0.0.1/000; IPv6 fd00::1/000", problem: clusterv1.ReasonNoActiveTargets},
		"all draining":           {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", draining, six))}, want: "IPv4 10.0.0.1/011; IPv6 fd00::1/011", problem: clusterv1.ReasonNoActiveTargets},
		"in two groups":          {groups: []v1alpha1.TargetGroup{group("b", target("10.0.0.1", six)), group("a", target("10.0.0.1", draining))}, want: "IPv4 10.0.0.1/110; IPv6 fd00::1/110"},
		"zones":                  {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", six, zone("eu-1a")), target("10.0.0.2", zone("not a label")))}, change: near, want: "IPv4 10.0.0.1@eu-1a/110 10.0.0.2/110; IPv6 fd00::1@eu-1a/110"},
		"host name and loopback": {groups: []v1alpha1.TargetGroup{group("a", target("10.0.0.1", six), target("lb.example.com"), target("127.0.0.1"))}, want: "IPv4 10.0.0.1/110; IPv6 fd00::1/110", problem: clusterv1.ReasonNotSupported},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDesired(c.groups...)
			if c.change != nil {
				c.change(&w)
			}
			got, problem := endpointsOf(w)
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if problem == nil && c.problem != "" || problem != nil && problem.Reason != c.problem {
				t.Errorf("got problem %+v, want reason %q", problem, c.problem)
			}
		})
	}
}

func TestNoActiveTargetsIncludesCause(t *testing.T) {
	_, problem := endpointsOf(newDesired(group("nodes-0", target("127.0.0.1"))))
	if problem == nil || problem.Reason != clusterv1.ReasonNoActiveTargets || !strings.Contains(problem.Message, "TargetGroup nodes-0: address 127.0.0.1 of target") {
		t.Errorf("got problem %+v, want NoActiveTargets with the rejected address", problem)
	}
}

func TestRemovingTargetChangesOneSlice(t *testing.T) {
	var groups []v1alpha1.TargetGroup
	for g := range 2 {
		x := group(fmt.Sprintf("nodes-%d", g))
		for i := range 100 {
			x.Spec.Targets = append(x.Spec.Targets, target(fmt.Sprintf("10.0.%d.%d", g, i+1)))
		}
		groups = append(groups, x)
	}
	slicesOf := func() map[string]*discoveryv1.EndpointSlice {
		w := newDesired(groups...)
		s := w.applyTo(&corev1.Service{})
		s.Spec.IPFamilies = []corev1.IPFamily{"IPv4"}
		out := map[string]*discoveryv1.EndpointSlice{}
		built, _ := w.slices(s)
		for _, x := range built {
			out[x.Name] = x
			if len(validation.IsDNS1123Subdomain(x.Name)) > 0 || len(x.Endpoints) > 100 || *x.Ports[0].Name != "http" || *x.Ports[0].Port != 30080 || *x.Ports[1].Port != 53 {
				t.Errorf("%s %+v, %d endpoints", x.Name, x.Ports, len(x.Endpoints))
			}
		}
		return out
	}
	before := slicesOf()
	groups[1].Spec.Targets = groups[1].Spec.Targets[1:]
	after := slicesOf()
	changed := 0
	for name, x := range after {
		if !equality.Semantic.DeepEqual(x, before[name]) {
			changed++
		}
	}
	if len(before) != 2 || len(after) != 2 || changed != 1 {
		t.Errorf("got %d slices before, %d after and %d changed, want 2, 2 and 1", len(before), len(after), changed)
	}
}

func TestNames(t *testing.T) {
	for in, same := range map[string]bool{"web": true, "9web": false, "a.b": false, strings.Repeat("x", 63): true} {
		got := NameOf(in)
		if (got == in) != same || len(validation.IsDNS1035Label(got)) > 0 {
			t.Errorf("NameOf(%s) returned unexpected name %s", in, got)
		}
	}
}

func TestStateOfService(t *testing.T) {
	no, portError := "", "PortInUse"
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web"}, Spec: corev1.ServiceSpec{Type: "LoadBalancer", ClusterIPs: []string{"10.96.0.1"}}}
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{
		{IP: "203.0.113.7", Hostname: "both.example.com", Ports: []corev1.PortStatus{{Port: 80, Protocol: "TCP", Error: &no}, {Port: 53, Protocol: "UDP", Error: &portError}}},
		{Hostname: "lb.example.com"}, {IP: "fd00::7"}, {IP: "junk"}, {},
	}
	out := stateOf(s)
	if got := fmt.Sprint(out.Addresses); got != "[{IP 203.0.113.7 IPv4 } {Hostname lb.example.com  } {IP fd00::7 IPv6 }]" {
		t.Error(got)
	}
	if p, ok := out.Port(53, "UDP"); !ok || p.Error != portError || len(out.Ports) != 1 {
		t.Errorf("%+v", out.Ports)
	}
	for range 20 {
		s.Status.LoadBalancer.Ingress = append(s.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{IP: "203.0.113.9"})
	}
	if n := len(stateOf(s).Addresses); n != maxAddresses {
		t.Errorf("got %d addresses, want %d", n, maxAddresses)
	}
	s.Spec.Type = "ClusterIP"
	if got := fmt.Sprint(stateOf(s).Addresses); got != "[{IP 10.96.0.1 IPv4 }]" {
		t.Error(got)
	}
}

// Cloud controllers act on Service labels and annotations, so tenants must not be able to set them.
func TestMetadataIsNotCopiedToService(t *testing.T) {
	w := newDesired()
	plain := w.applyTo(&corev1.Service{})
	w.LoadBalancer.Labels = map[string]string{"l": "theirs", "team": "theirs"}
	w.LoadBalancer.Annotations = map[string]string{"a": "theirs", "service.beta.kubernetes.io/aws-load-balancer-scheme": "internet-facing"}
	if s := w.applyTo(&corev1.Service{}); !equality.Semantic.DeepEqual(s, plain) {
		t.Errorf("LoadBalancer metadata reached the Service: labels %v, annotations %v", s.Labels, s.Annotations)
	}
}
