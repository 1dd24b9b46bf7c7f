package proxy

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func port(n int32) clusterv1.Port { return clusterv1.Port{Port: n, Protocol: clusterv1.ProtocolTCP} }

func describe(f facts) clusterv1.LoadBalancerStatus { return backend.Describe(&f.Request, f.status()) }

// healthy returns the evaluation of a healthy LoadBalancer, with the given changes applied.
func plain(change ...func(*facts)) facts {
	f := facts{
		Request: backend.Request{
			LoadBalancer: &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web", Generation: 3}, Spec: clusterv1.LoadBalancerSpec{ClassName: "edge", Ports: []clusterv1.Port{port(80), port(443)}}},
			Selection:    backend.Selection{Groups: make([]v1alpha1.TargetGroup, 1)},
		},
		grant:      allocator.Grant{Held: []ipam.Entry{{Name: "192.0.2.7", Address: netip.MustParseAddr("192.0.2.7"), Pool: "public"}}},
		pool:       "edge",
		programmed: ack.Programmed{Serving: []string{"edge-1"}},
	}
	for _, c := range change {
		c(&f)
	}
	return f
}

func refusedBy(p ...ack.Problem) func(*facts) {
	return func(f *facts) { f.programmed.Problems = p }
}

func problem(port uint16, effect lb.Effect, reason string) func(*facts) {
	return func(f *facts) {
		o := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "prod", Name: "web", Port: port}
		if port != 0 {
			o.Protocol = lb.TCP
		}
		f.Problems = append(f.Problems, lb.Problem{Object: o, Field: "spec.x", Reason: reason, Message: "cause: fix", Effect: effect})
	}
}

func noGrant(f *facts) {
	f.grant = allocator.Grant{Reason: clusterv1.ReasonPoolExhausted, Message: "The pool is empty: extend it."}
}

// withAllocatedPorts allocates the given ports and marks the others as in use.
func granted(ports ...int32) func(*facts) {
	return func(f *facts) {
		h := ipam.Holder{Ref: ipam.Ref{Namespace: "prod", Name: "web"}}
		for _, p := range ports {
			h.Ports = append(h.Ports, ipam.Port{Protocol: "TCP", Number: p})
		}
		f.grant.Held[0].Holders = []ipam.Holder{h}
		if len(ports) < len(f.LoadBalancer.Spec.Ports) {
			f.grant.Reason, f.grant.Message = clusterv1.ReasonPortInUse, "The port is in use."
		}
	}
}

// published sets the EndpointPublished condition.
func published(status metav1.ConditionStatus, reason string) func(*facts) {
	return func(f *facts) {
		f.LoadBalancer.Spec.Role = clusterv1.RoleControlPlane
		f.LoadBalancer.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionEndpointPublished, Status: status, Reason: reason, Message: "Fix the endpoint.", ObservedGeneration: 3}}
	}
}

func TestDescribe(t *testing.T) {
	onWait := func(f *facts) {
		f.programmed = ack.Programmed{Waiting: []ack.Waiting{{Proxy: "edge-2", Why: "has not applied it yet"}}}
	}
	for name, c := range map[string]struct {
		facts facts
		want  string
	}{
		"healthy":                               {plain(), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"waiting":                               {plain(onWait), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/WaitingForProxies Ready=False/WaitingForProxies Degraded=False/AsExpected"},
		"starting":                              {plain(func(f *facts) { f.programmed = ack.Programmed{Starting: []string{"edge-1"}} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/WaitingForProxies Ready=False/WaitingForProxies Degraded=False/AsExpected"},
		"all proxies unreachable":               {plain(func(f *facts) { f.programmed = ack.Programmed{Silent: []string{"edge-1"}} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NoProxies Ready=False/NoProxies Degraded=False/AsExpected"},
		"no address":                            {plain(noGrant), "Accepted=True/Accepted AddressAllocated=False/PoolExhausted Programmed=False/Pending Ready=False/PoolExhausted Degraded=False/AsExpected"},
		"LoadBalancer rejected":                 {plain(noGrant, problem(0, lb.Refused, clusterv1.ReasonClassNotFound)), "Accepted=False/ClassNotFound AddressAllocated=False/Pending Programmed=False/Pending Ready=False/ClassNotFound Degraded=False/AsExpected TCP/80=ClassNotFound TCP/443=ClassNotFound"},
		"every port rejected":                   {plain(noGrant, problem(80, lb.Refused, "NotSupported"), problem(443, lb.Refused, "NotSupported")), "Accepted=False/NotSupported AddressAllocated=False/Pending Programmed=False/Pending Ready=False/NotSupported Degraded=False/AsExpected TCP/80=NotSupported TCP/443=NotSupported"},
		"one port rejected":                     {plain(problem(80, lb.Refused, "NotSupported")), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/80=NotSupported"},
		"one not bound":                         {plain(refusedBy(ack.Problem{Protocol: "TCP", Port: 80, Reason: "PortNotPermitted"})), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/80=PortNotPermitted"},
		"none bound":                            {plain(refusedBy(ack.Problem{Reason: "AddressNotLocal"})), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NotServed Ready=False/NotServed Degraded=False/AsExpected TCP/80=AddressNotLocal TCP/443=AddressNotLocal"},
		"all ports fail after being programmed": {plain(refusedBy(ack.Problem{Reason: "PortInUse"}), func(f *facts) { f.kept = true }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotServed TCP/80=PortInUse TCP/443=PortInUse"},
		"stays programmed without proxies":      {plain(func(f *facts) { f.kept, f.programmed = true, ack.Programmed{} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"suspended keeps its address":           {plain(problem(0, lb.Refused, clusterv1.ReasonSuspended)), "Accepted=False/Suspended AddressAllocated=True/AddressAllocated Programmed=False/Pending Ready=False/Suspended Degraded=False/AsExpected TCP/80=Suspended TCP/443=Suspended"},
		"setting ignored by a proxy": {plain(func(f *facts) {
			f.programmed.Without = []ack.Problem{{Field: "spec.proxy.sourceIP", Reason: "NotSupported", Message: "cannot preserve the source IP"}}
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotSupported"},
		"setting ignored by validation": {plain(problem(0, lb.ServedWithout, "NotSupported")), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotSupported"},
		"no targets":                    {plain(func(f *facts) { f.Groups = nil }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NoTargets"},
		"all ports allocated":           {plain(granted(80, 443)), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"one port in use":               {plain(granted(80)), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/443=PortInUse"},
		"every port in use":             {plain(granted()), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NotServed Ready=False/NotServed Degraded=False/AsExpected TCP/80=PortInUse TCP/443=PortInUse"},
		"no target allowed": {plain(func(f *facts) {
			f.Unusable = &diag.Problem{Reason: clusterv1.ReasonTargetNotAllowed, Message: "no target is allowed"}
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/TargetNotAllowed"},
		"a required family is missing": {plain(func(f *facts) {
			f.grant.Short, f.grant.Reason, f.grant.Message = true, clusterv1.ReasonFamilyNotInPool, "The pool has none: extend it."
		}), "Accepted=True/Accepted AddressAllocated=False/FamilyNotInPool Programmed=True/Programmed Ready=False/FamilyNotInPool Degraded=True/FamilyNotInPool"},
		"endpoint not published": {
			plain(published(metav1.ConditionFalse, clusterv1.ReasonEndpointConflict)),
			"EndpointPublished=False/EndpointConflict Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=False/EndpointConflict Degraded=False/AsExpected",
		},
		"not the primary endpoint": {
			plain(published(metav1.ConditionFalse, clusterv1.ReasonNotPrimary)),
			"EndpointPublished=False/NotPrimary Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected",
		},
		"requested address in use": {plain(func(f *facts) {
			f.grant.Reason, f.grant.Message = clusterv1.ReasonAddressInUse, "The address is in use."
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/AddressInUse"},
	} {
		t.Run(name, func(t *testing.T) {
			s := describe(c.facts)
			var got []string
			for _, x := range s.Conditions {
				got = append(got, x.Type+"="+string(x.Status)+"/"+x.Reason)
				if x.ObservedGeneration != 3 {
					t.Errorf("%s has observedGeneration %d, want 3", x.Type, x.ObservedGeneration)
				}
				if x.Status == metav1.ConditionFalse && x.Reason != clusterv1.ReasonAsExpected && !strings.HasSuffix(x.Message, ".") {
					t.Errorf("%s has message %q, want a full sentence", x.Type, x.Message)
				}
			}
			for _, p := range s.Ports {
				if p.Error != "" {
					got = append(got, ipam.Port{Protocol: string(p.Protocol), Number: p.Port}.String()+"="+p.Error)
				}
			}
			if text := strings.Join(got, " "); text != c.want {
				t.Errorf("got  %s\nwant %s", text, c.want)
			}
			again := c.facts
			again.LoadBalancer = again.LoadBalancer.DeepCopy()
			again.LoadBalancer.Status = s
			if twice := describe(again); len(twice.Conditions) != len(s.Conditions) || twice.Conditions[0] != s.Conditions[0] {
				t.Error("Describe is not idempotent")
			}
		})
	}
}

func TestWhoIsWaitedForIsLeftAsItWasSaid(t *testing.T) {
	waiting := func(names ...string) facts {
		return plain(func(f *facts) {
			f.programmed = ack.Programmed{}
			for _, n := range names {
				f.programmed.Waiting = append(f.programmed.Waiting, ack.Waiting{Proxy: n, Why: "has not applied it yet"})
			}
		})
	}
	f := waiting("edge-1", "edge-2")
	if said := saidWaiting(f.LoadBalancer); said != "" {
		t.Errorf("new LoadBalancer: got message %q, want none", said)
	}
	f.LoadBalancer.Status = describe(f)
	next := waiting("edge-2")
	next.LoadBalancer = f.LoadBalancer
	next.said = saidWaiting(f.LoadBalancer)
	if s := describe(next); !equality.Semantic.DeepEqual(s, f.LoadBalancer.Status) {
		t.Errorf("status changed while rate-limited: %+v", s.Conditions)
	}
	next.said = ""
	if s := describe(next); equality.Semantic.DeepEqual(s, f.LoadBalancer.Status) {
		t.Error("status did not change after the rate limit ended")
	}
	next.said, next.programmed = saidWaiting(f.LoadBalancer), ack.Programmed{Serving: []string{"edge-1", "edge-2"}}
	next.LoadBalancer.Status = describe(next)
	if !meta.IsStatusConditionTrue(next.LoadBalancer.Status.Conditions, clusterv1.ConditionProgrammed) {
		t.Errorf("got conditions %+v, want Programmed", next.LoadBalancer.Status.Conditions)
	}
	next.LoadBalancer.Generation++
	if said := saidWaiting(next.LoadBalancer); said != "" {
		t.Errorf("new generation: got message %q, want none", said)
	}
}

func TestPendingRests(t *testing.T) {
	p, r, began := newPending(), ipam.Ref{Namespace: "prod", Name: "web"}, time.Now()
	p.ask(r, question{uid: "u", pool: "edge", since: began})
	if rest, told := p.rest(r, began); rest != moment || told {
		t.Errorf("unexpected delay %s (reported: %v)", rest, told)
	}
	p.told(r, began.Add(moment))
	if rest, told := p.rest(r, began.Add(2*moment)); rest != anew-moment || !told {
		t.Errorf("unexpected delay %s (reported: %v)", rest, told)
	}
	p.ask(r, question{uid: "u", generation: 2, pool: "edge", since: began.Add(anew)})
	if rest, told := p.rest(r, began.Add(anew)); rest != moment || told {
		t.Errorf("new generation: got delay %s (reported: %v), want the initial delay", rest, told)
	}
}

func TestPendingAsksTheFirstNeedAndWakesOnAnotherAnswer(t *testing.T) {
	p, r := newPending(), ipam.Ref{Namespace: "prod", Name: "web"}
	q := question{uid: "u", generation: 1, addresses: "192.0.2.7", pool: "edge", need: ack.Vector{ack.TargetGroups: 5}}
	p.ask(r, q)
	later := q
	later.need[ack.TargetGroups] = 9
	if got := p.ask(r, later); got.need[ack.TargetGroups] != 5 {
		t.Errorf("got TargetGroup version %d, want the original 5", got.need[ack.TargetGroups])
	}
	later.need[ack.Addresses] = 7
	if got := p.ask(r, later); got.need[ack.Addresses] != 7 {
		t.Errorf("got Address version %d, want 7", got.need[ack.Addresses])
	}
	later.need[ack.Addresses], q = 0, question{uid: "u2", generation: 1, addresses: "192.0.2.7", pool: "edge", need: q.need}
	p.ask(r, q)
	later.uid = "u2"
	proxy := &ack.Proxy{Name: "edge-1", Pool: "edge", Live: true, Renewed: true, Reported: true, Settled: true}
	proxies := []*ack.Proxy{proxy}
	p.answered(r, ack.JudgeProgrammed(r.Namespace, r.Name, q.need, proxies))
	if got := p.differing("edge", proxies); len(got) != 0 {
		t.Errorf("got changed LoadBalancers %v, want none", got)
	}
	through := *proxy
	through.Through = ack.Vector{ack.TargetGroups: 5}
	if got := p.differing("edge", []*ack.Proxy{&through}); len(got) != 1 {
		t.Errorf("got changed LoadBalancers %v, want one", got)
	}
	later.generation = 2
	if got := p.ask(r, later); got.need[ack.TargetGroups] != 9 {
		t.Errorf("new generation: got TargetGroup version %d, want 9", got.need[ack.TargetGroups])
	}
	p.forget(r)
	if p.count() != 0 {
		t.Error("LoadBalancer is still tracked after forget")
	}
}

func TestTrafficFailureIsDescribedInTheTenantsTerms(t *testing.T) {
	empty := func(f *facts) { f.Empty = true }
	reported := func(reason string) func(*facts) {
		return func(f *facts) {
			f.programmed.Without = []ack.Problem{{Reason: clusterv1.ReasonNotSupported}, {Reason: reason, Message: "proxy edge-1 fails"}}
		}
	}
	for _, c := range []struct {
		targets        string
		change         func(*facts)
		reason, advice string
	}{
		{"nodes", empty, "NoTargets", "node.kubernetes.io/exclude-from-external-load-balancers"},
		{plain().LoadBalancer.Name, empty, "NoTargets", "no ready Pod"},
		{"nodes", func(f *facts) { f.Unusable = &diag.Problem{Reason: clusterv1.ReasonTargetNotAllowed} }, "NoTargets", "targetCIDRs"},
		{"nodes", reported("NoHealthyTargets"), "NoHealthyTargets", "kube-proxy"},
		{"nodes", reported("TargetsUnreachable"), "TargetsUnreachable", "targetPort"},
		{"nodes", reported("ForwardingBlocked"), "ForwardingBlocked", "iptables -I FORWARD"},
	} {
		f := plain(c.change)
		f.LoadBalancer.Annotations = map[string]string{"fairlead.dev/origin": "Service/default/web"}
		f.LoadBalancer.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"fairlead.dev/targets": c.targets}}
		got := meta.FindStatusCondition(describe(f).Conditions, clusterv1.ConditionDegraded)
		if got.Reason != c.reason || !strings.Contains(got.Message, c.advice) || strings.Contains(got.Message, "TargetGroup") {
			t.Errorf("got %s: %s, want %s with %q", got.Reason, got.Message, c.reason, c.advice)
		}
	}
}
