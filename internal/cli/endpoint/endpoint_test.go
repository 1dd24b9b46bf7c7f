package endpoint

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// newHub returns a hub whose default class, edge, has the pool public. No class lists the pool spare.
func newHub() *inspect.Objects {
	pool := func(name, addresses string) *v1alpha1.AddressPool {
		return &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{addresses}}}
	}
	return &inspect.Objects{
		Classes: []*v1alpha1.LoadBalancerClass{{
			ObjectMeta: metav1.ObjectMeta{Name: "edge", Annotations: map[string]string{"fairlead.dev/is-default-class": "true"}},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}},
		}},
		Pools: []*v1alpha1.AddressPool{pool("public", "192.0.2.0/25"), pool("spare", "192.0.2.200-192.0.2.210")},
	}
}

func newRequest(changes ...func(*Request)) Request {
	r := Request{Name: "prod-us", Servers: addresses("10.20.3.11", "10.20.3.12", "10.20.3.13"), Port: 6443, ServerPort: 6443}
	for _, change := range changes {
		change(&r)
	}
	return r
}

func addresses(list ...string) (parsed []netip.Addr) {
	for _, text := range list {
		parsed = append(parsed, netip.MustParseAddr(text))
	}
	return parsed
}

func withAddress(text string) func(*Request) {
	return func(r *Request) { r.Address = netip.MustParseAddr(text) }
}

func mustPlan(t *testing.T, hub *inspect.Objects, r Request) Objects {
	t.Helper()
	objects, err := Plan(hub, r)
	if err != nil {
		t.Fatal(err)
	}
	return objects
}

func TestPlanMatchesExample(t *testing.T) {
	text, err := examples.Manifests.ReadFile("control-plane-endpoint.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want := Objects{Pool: &v1alpha1.AddressPool{}, Servers: &v1alpha1.TargetGroup{}, LoadBalancer: &clusterv1.LoadBalancer{}}
	for i, document := range strings.Split(string(text), "\n---\n") {
		if err := yaml.UnmarshalStrict([]byte(document), want.all()[i]); err != nil {
			t.Fatal(err)
		}
	}

	got := mustPlan(t, newHub(), newRequest(withAddress("198.51.100.10")))
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the plan differs from the example (-example +plan):\n%s", diff)
	}
}

func TestPlanAddsPoolOnlyForAddressOutsideAllPools(t *testing.T) {
	for address, want := range map[string]struct {
		pools   []string
		ownPool bool
	}{
		"192.0.2.7":     {},
		"192.0.2.205":   {pools: []string{"spare"}},
		"198.51.100.10": {pools: []string{"endpoint-prod-us"}, ownPool: true},
	} {
		hub := newHub()
		for _, attempt := range []string{"first", "repeated"} {
			got := mustPlan(t, hub, newRequest(withAddress(address)))
			if !slices.Equal(got.LoadBalancer.Spec.AddressPools, want.pools) || (got.Pool != nil) != want.ownPool {
				t.Errorf("%s, %s attempt: got the pools %v and the new pool %v, want %+v", address, attempt, got.LoadBalancer.Spec.AddressPools, got.Pool, want)
			}
			if got.Pool != nil {
				hub.Pools = append(hub.Pools, got.Pool)
			}
		}
	}
}

func TestPlanRejectsInvalidRequest(t *testing.T) {
	for want, change := range map[string]func(*Request){
		`the name "Prod_US" is invalid`:       func(r *Request) { r.Name = "Prod_US" },
		"must be from 1 to 65535":             func(r *Request) { r.Port = 0 },
		"must not include 6443":               func(r *Request) { r.AdditionalPorts = []int32{9345, 6443} },
		"at least one API server":             func(r *Request) { r.Servers = nil },
		"fd00::1 differ in their IP family":   func(r *Request) { r.Servers = addresses("10.20.3.11", "fd00::1") },
		"fd00::2 and 10.20.3.11 differ":       withAddress("fd00::2"),
		"is the endpoint's own address":       withAddress("10.20.3.12"),
		`no LoadBalancerClass "missing"`:      func(r *Request) { r.Class = "missing" },
		`--source-ranges: "office" is not a`:  func(r *Request) { r.SourceRanges = []string{"office"} },
		"would lock out the node 10.20.3.12;": func(r *Request) { r.SourceRanges = []string{"10.20.3.11"} },
	} {
		if _, err := Plan(newHub(), newRequest(change)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
}

func TestParseServersAcceptsOnlyHostAddresses(t *testing.T) {
	got, err := ParseServers([]string{"10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"})
	if want := addresses("10.0.0.1", "10.0.0.2"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
	for _, text := range []string{"", "10.0.0.1:6443", "10.0.0.1/32", "cp1.example.com", "0.0.0.0", "224.0.0.1", "fe80::1%eth0"} {
		if _, err := ParseServers([]string{text}); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestRepeatedCreateReportsOtherSettings(t *testing.T) {
	existing := mustPlan(t, newHub(), newRequest(withAddress("192.0.2.7")))
	for name, test := range map[string]struct {
		change func(*Request)
		want   string
	}{
		"no address":    {func(*Request) {}, ""},
		"same address":  {withAddress("192.0.2.7"), ""},
		"another order": {func(r *Request) { slices.Reverse(r.Servers) }, ""},
		"fewer servers": {func(r *Request) { r.Servers = r.Servers[:1] }, "add-server and remove-server"},
		"port":          {func(r *Request) { r.Port = 443 }, "other ports"},
		"source ranges": {func(r *Request) { r.SourceRanges = []string{"10.0.0.0/8"} }, "source ranges"},
	} {
		again := mustPlan(t, newHub(), newRequest(test.change))
		got := describeDifference(existing.Servers, again.Servers) + describeDifference(existing.LoadBalancer, again.LoadBalancer)
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestEndpointIsReadyOnlyWhenProxiesServeIt(t *testing.T) {
	condition := func(conditionType string, status metav1.ConditionStatus, reason string) metav1.Condition {
		return metav1.Condition{Type: conditionType, Status: status, Reason: reason}
	}
	notReady := func(reason string) []metav1.Condition {
		return []metav1.Condition{condition(clusterv1.ConditionReady, metav1.ConditionFalse, reason)}
	}
	degraded := func(reason string) []metav1.Condition {
		return []metav1.Condition{
			condition(clusterv1.ConditionReady, metav1.ConditionTrue, "Ready"),
			condition(clusterv1.ConditionDegraded, metav1.ConditionTrue, reason),
		}
	}

	for name, test := range map[string]struct {
		conditions []metav1.Condition
		want       State
	}{
		"no status":                        {want: Pending},
		"the proxies have not answered":    {conditions: notReady(clusterv1.ReasonWaitingForProxies), want: Pending},
		"no API server runs yet":           {conditions: degraded(clusterv1.ReasonNoHealthyTargets), want: Ready},
		"the old holder has returned":      {conditions: degraded(clusterv1.ReasonDuplicateAddress), want: Failed},
		"no proxy announces the address":   {conditions: degraded(clusterv1.ReasonNotAnnounced), want: Failed},
		"the pool is exhausted":            {conditions: notReady(clusterv1.ReasonPoolExhausted), want: Failed},
		"a host has the requested address": {conditions: notReady(clusterv1.ReasonDuplicateAddress), want: AwaitingTakeover},
	} {
		l := mustPlan(t, newHub(), newRequest()).LoadBalancer
		l.Status.Conditions = test.conditions
		if got := describe(l); got.State != test.want {
			t.Errorf("%s: got %+v, want %s", name, got, test.want)
		}
	}
}

func TestNoteAsksForSeparatePoolOnlyIfProxiesRunInHub(t *testing.T) {
	hub := newHub()
	l := mustPlan(t, hub, newRequest()).LoadBalancer
	proxy := &v1alpha1.Proxy{Spec: v1alpha1.ProxySpec{Pool: "edge"}}
	hub.Proxies = []*v1alpha1.Proxy{proxy}
	if notes := notesFor(hub, l); len(notes) != 0 {
		t.Errorf("got %q for a proxy on its own host", notes)
	}

	proxy.Annotations = map[string]string{v1alpha1.AnnotationNode: "hub-1"}
	if notes := notesFor(hub, l); len(notes) != 1 {
		t.Errorf("got %q for a proxy in the hub, want one note", notes)
	}
}

func TestPlanProtectsExistingAddresses(t *testing.T) {
	hub := newHub()
	existing := mustPlan(t, hub, newRequest(withAddress("198.51.100.10")))
	hub.LoadBalancers = []*clusterv1.LoadBalancer{existing.LoadBalancer}
	hub.Pools = append(hub.Pools, existing.Pool)
	proxy := &v1alpha1.Proxy{}
	proxy.Status.Announcement = &v1alpha1.ProxyAnnouncement{Links: []v1alpha1.HostLink{{Address: "198.51.100.5/24"}}}
	hub.Proxies = []*v1alpha1.Proxy{proxy}
	otherName := func(r *Request) { r.Name = "other" }

	for want, request := range map[string]Request{
		"another address than 198.51.100.11":   newRequest(withAddress("198.51.100.11")),
		"with --virtual-ip 198.51.100.10":      newRequest(func(r *Request) { r.Class = "control-planes" }),
		"the address of the endpoint prod-us":  newRequest(otherName, withAddress("198.51.100.10")),
		"broadcast address of 198.51.100.0/24": newRequest(otherName, withAddress("198.51.100.255")),
	} {
		if _, err := Plan(hub, request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
	mustPlan(t, hub, newRequest(withAddress("198.51.100.10")))
}

func TestEndpointIsInUseOnlyAsSoleWayToHealthyServer(t *testing.T) {
	for name, test := range map[string]struct {
		unhealthy int
		reason    string
		want      bool
	}{
		"running cluster":           {unhealthy: 2, want: true},
		"deleted cluster":           {unhealthy: 3},
		"the old holder has it too": {reason: clusterv1.ReasonDuplicateAddress},
	} {
		hub := newHub()
		objects := mustPlan(t, hub, newRequest())
		for _, target := range objects.Servers.Spec.Targets[:test.unhealthy] {
			status := v1alpha1.TargetStatus{Name: target.Name, UID: target.UID, State: inspect.TargetUnhealthy}
			objects.Servers.Status.Targets = append(objects.Servers.Status.Targets, status)
		}
		objects.LoadBalancer.Status.Addresses = []clusterv1.LoadBalancerAddress{{Value: "192.0.2.7"}}
		objects.LoadBalancer.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionDegraded, Reason: test.reason}}
		hub.LoadBalancers = []*clusterv1.LoadBalancer{objects.LoadBalancer}
		hub.TargetGroups = []*v1alpha1.TargetGroup{objects.Servers}

		if got := isInUse(hub, "prod-us"); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
