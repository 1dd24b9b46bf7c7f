package proxy

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func port(n int32) clusterv1.Port { return clusterv1.Port{Port: n, Protocol: clusterv1.ProtocolTCP} }

func describe(f evaluation) clusterv1.LoadBalancerStatus {
	return backend.Describe(&f.Request, f.status())
}

// healthy returns the evaluation of a healthy LoadBalancer, with the given changes applied.
func healthy(change ...func(*evaluation)) evaluation {
	f := evaluation{
		Request: backend.Request{
			LoadBalancer: &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web", Generation: 3}, Spec: clusterv1.LoadBalancerSpec{ClassName: "edge", Ports: []clusterv1.Port{port(80), port(443)}}},
			Selection:    backend.Selection{Groups: make([]v1alpha1.TargetGroup, 1)},
		},
		allocation: allocator.Result{Entries: []ipam.Entry{{Name: "192.0.2.7", Address: netip.MustParseAddr("192.0.2.7"), Pool: "public"}}},
		pool:       "edge",
		programmed: proxystate.Programmed{Serving: []string{"edge-1"}},
	}
	for _, c := range change {
		c(&f)
	}
	return f
}

func withProxyProblems(p ...proxystate.Problem) func(*evaluation) {
	return func(f *evaluation) { f.programmed.Problems = p }
}

func problem(port uint16, effect lb.Effect, reason string) func(*evaluation) {
	return func(f *evaluation) {
		o := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "prod", Name: "web", Port: port}
		if port != 0 {
			o.Protocol = lb.TCP
		}
		f.Problems = append(f.Problems, lb.Problem{Object: o, Field: "spec.x", Reason: reason, Message: "cause: fix", Effect: effect})
	}
}

func poolExhausted(f *evaluation) {
	f.allocation = allocator.Result{Reason: clusterv1.ReasonPoolExhausted, Message: "The pool is empty: extend it."}
}

// withAllocatedPorts allocates only the given ports to the LoadBalancer, as if its other ports were
// taken by another LoadBalancer.
func withAllocatedPorts(ports ...int32) func(*evaluation) {
	return func(f *evaluation) {
		h := ipam.Holder{Ref: ipam.Ref{Namespace: "prod", Name: "web"}}
		for _, p := range ports {
			h.Ports = append(h.Ports, ipam.Port{Protocol: "TCP", Number: p})
		}
		f.allocation.Entries[0].Holders = []ipam.Holder{h}
		if len(ports) < len(f.LoadBalancer.Spec.Ports) {
			f.allocation.Reason, f.allocation.Message = clusterv1.ReasonPortInUse, "The port is in use."
		}
	}
}

func published(status metav1.ConditionStatus, reason string) func(*evaluation) {
	return func(f *evaluation) {
		f.LoadBalancer.Spec.Role = clusterv1.RoleControlPlane
		f.LoadBalancer.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionEndpointPublished, Status: status, Reason: reason, Message: "Fix the endpoint.", ObservedGeneration: 3}}
	}
}

func TestDescribe(t *testing.T) {
	onWait := func(f *evaluation) {
		f.programmed = proxystate.Programmed{Waiting: []proxystate.Waiting{{Proxy: "edge-2", Reason: "has not applied the change yet"}}}
	}
	for name, c := range map[string]struct {
		evaluation evaluation
		want       string
	}{
		"healthy":                               {healthy(), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"waiting":                               {healthy(onWait), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/WaitingForProxies Ready=False/WaitingForProxies Degraded=False/AsExpected"},
		"starting":                              {healthy(func(f *evaluation) { f.programmed = proxystate.Programmed{Starting: []string{"edge-1"}} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/WaitingForProxies Ready=False/WaitingForProxies Degraded=False/AsExpected"},
		"all proxies unreachable":               {healthy(func(f *evaluation) { f.programmed = proxystate.Programmed{Unreachable: []string{"edge-1"}} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NoProxies Ready=False/NoProxies Degraded=False/AsExpected"},
		"no address":                            {healthy(poolExhausted), "Accepted=True/Accepted AddressAllocated=False/PoolExhausted Programmed=False/Pending Ready=False/PoolExhausted Degraded=False/AsExpected"},
		"LoadBalancer rejected":                 {healthy(poolExhausted, problem(0, lb.Rejected, clusterv1.ReasonClassNotFound)), "Accepted=False/ClassNotFound AddressAllocated=False/Pending Programmed=False/Pending Ready=False/ClassNotFound Degraded=False/AsExpected TCP/80=ClassNotFound TCP/443=ClassNotFound"},
		"every port rejected":                   {healthy(poolExhausted, problem(80, lb.Rejected, "NotSupported"), problem(443, lb.Rejected, "NotSupported")), "Accepted=False/NotSupported AddressAllocated=False/Pending Programmed=False/Pending Ready=False/NotSupported Degraded=False/AsExpected TCP/80=NotSupported TCP/443=NotSupported"},
		"one port rejected":                     {healthy(problem(80, lb.Rejected, "NotSupported")), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/80=NotSupported"},
		"one not bound":                         {healthy(withProxyProblems(proxystate.Problem{Protocol: "TCP", Port: 80, Reason: "PortNotPermitted"})), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/80=PortNotPermitted"},
		"none bound":                            {healthy(withProxyProblems(proxystate.Problem{Reason: "AddressNotLocal"})), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NotServed Ready=False/NotServed Degraded=False/AsExpected TCP/80=AddressNotLocal TCP/443=AddressNotLocal"},
		"all ports fail after being programmed": {healthy(withProxyProblems(proxystate.Problem{Reason: "PortInUse"}), func(f *evaluation) { f.alreadyProgrammed = true }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotServed TCP/80=PortInUse TCP/443=PortInUse"},
		"stays programmed without proxies":      {healthy(func(f *evaluation) { f.alreadyProgrammed, f.programmed = true, proxystate.Programmed{} }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"suspended keeps its address":           {healthy(problem(0, lb.Rejected, clusterv1.ReasonSuspended)), "Accepted=False/Suspended AddressAllocated=True/AddressAllocated Programmed=False/Pending Ready=False/Suspended Degraded=False/AsExpected TCP/80=Suspended TCP/443=Suspended"},
		"setting ignored by a proxy": {healthy(func(f *evaluation) {
			f.programmed.Degraded = []proxystate.Problem{{Field: "spec.proxy.sourceIP", Reason: "NotSupported", Message: "cannot preserve the source IP"}}
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotSupported"},
		"setting ignored by validation": {healthy(problem(0, lb.Degraded, "NotSupported")), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NotSupported"},
		"no targets":                    {healthy(func(f *evaluation) { f.Groups = nil }), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/NoTargets"},
		"all ports allocated":           {healthy(withAllocatedPorts(80, 443)), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected"},
		"one port in use":               {healthy(withAllocatedPorts(80)), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/PartiallyServed TCP/443=PortInUse"},
		"every port in use":             {healthy(withAllocatedPorts()), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NotServed Ready=False/NotServed Degraded=False/AsExpected TCP/80=PortInUse TCP/443=PortInUse"},
		"no target allowed": {healthy(func(f *evaluation) {
			f.Unusable = &diagnostic.Problem{Reason: clusterv1.ReasonTargetNotAllowed, Message: "no target is allowed"}
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/TargetNotAllowed"},
		"a required family is missing": {healthy(func(f *evaluation) {
			f.allocation.MissingFamily, f.allocation.Reason, f.allocation.Message = true, clusterv1.ReasonFamilyNotInPool, "The pool has none: extend it."
		}), "Accepted=True/Accepted AddressAllocated=False/FamilyNotInPool Programmed=True/Programmed Ready=False/FamilyNotInPool Degraded=True/FamilyNotInPool"},
		"endpoint not published": {
			healthy(published(metav1.ConditionFalse, clusterv1.ReasonEndpointConflict)),
			"EndpointPublished=False/EndpointConflict Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=False/EndpointConflict Degraded=False/AsExpected",
		},
		"not the primary endpoint": {
			healthy(published(metav1.ConditionFalse, clusterv1.ReasonNotPrimary)),
			"EndpointPublished=False/NotPrimary Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=False/AsExpected",
		},
		"the class was recreated with another proxy pool": {healthy(func(f *evaluation) {
			f.alreadyProgrammed = true
			f.allocation.Reason, f.allocation.Message = clusterv1.ReasonNotServed, "The proxy pool has changed."
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=False/NotServed Ready=False/NotServed Degraded=False/AsExpected"},
		"requested address in use": {healthy(func(f *evaluation) {
			f.allocation.Reason, f.allocation.Message = clusterv1.ReasonAddressInUse, "The address is in use."
		}), "Accepted=True/Accepted AddressAllocated=True/AddressAllocated Programmed=True/Programmed Ready=True/Ready Degraded=True/AddressInUse"},
	} {
		t.Run(name, func(t *testing.T) {
			s := describe(c.evaluation)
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
			again := c.evaluation
			again.LoadBalancer = again.LoadBalancer.DeepCopy()
			again.LoadBalancer.Status = s
			if twice := describe(again); len(twice.Conditions) != len(s.Conditions) || twice.Conditions[0] != s.Conditions[0] {
				t.Error("Describe is not idempotent")
			}
		})
	}
}

func TestWaitingMessageIsRateLimited(t *testing.T) {
	waiting := func(names ...string) evaluation {
		return healthy(func(f *evaluation) {
			f.programmed = proxystate.Programmed{}
			for _, n := range names {
				f.programmed.Waiting = append(f.programmed.Waiting, proxystate.Waiting{Proxy: n, Reason: "has not applied the change yet"})
			}
		})
	}
	f := waiting("edge-1", "edge-2")
	if message := currentWaitingMessage(f.LoadBalancer); message != "" {
		t.Errorf("new LoadBalancer: got message %q, want none", message)
	}
	f.LoadBalancer.Status = describe(f)
	next := waiting("edge-2")
	next.LoadBalancer = f.LoadBalancer
	next.waitingMessage = currentWaitingMessage(f.LoadBalancer)
	if s := describe(next); !equality.Semantic.DeepEqual(s, f.LoadBalancer.Status) {
		t.Errorf("status changed while rate-limited: %+v", s.Conditions)
	}
	next.waitingMessage = ""
	if s := describe(next); equality.Semantic.DeepEqual(s, f.LoadBalancer.Status) {
		t.Error("status did not change after the rate limit ended")
	}
	next.waitingMessage, next.programmed = currentWaitingMessage(f.LoadBalancer), proxystate.Programmed{Serving: []string{"edge-1", "edge-2"}}
	next.LoadBalancer.Status = describe(next)
	if !meta.IsStatusConditionTrue(next.LoadBalancer.Status.Conditions, clusterv1.ConditionProgrammed) {
		t.Errorf("got conditions %+v, want Programmed", next.LoadBalancer.Status.Conditions)
	}
	next.LoadBalancer.Generation++
	if message := currentWaitingMessage(next.LoadBalancer); message != "" {
		t.Errorf("new generation: got message %q, want none", message)
	}
}

func TestPendingStatusDelay(t *testing.T) {
	p, r, start := newPending(), ipam.Ref{Namespace: "prod", Name: "web"}, time.Now()
	p.expect(r, expectation{uid: "u", pool: "edge", since: start})
	if delay, reported := p.statusDelay(r, start); delay != waitingStatusDelay || reported {
		t.Errorf("unexpected delay %s (reported: %v)", delay, reported)
	}
	p.markReported(r, start.Add(waitingStatusDelay))
	if delay, reported := p.statusDelay(r, start.Add(2*waitingStatusDelay)); delay != waitingStatusInterval-waitingStatusDelay || !reported {
		t.Errorf("unexpected delay %s (reported: %v)", delay, reported)
	}
	p.expect(r, expectation{uid: "u", generation: 2, pool: "edge", since: start.Add(waitingStatusInterval)})
	if delay, reported := p.statusDelay(r, start.Add(waitingStatusInterval)); delay != waitingStatusDelay || reported {
		t.Errorf("new generation: got delay %s (reported: %v), want the initial delay", delay, reported)
	}
}

func TestPendingKeepsVersionsAndDetectsChanges(t *testing.T) {
	p, r := newPending(), ipam.Ref{Namespace: "prod", Name: "web"}
	q := expectation{uid: "u", generation: 1, addresses: "192.0.2.7", pool: "edge", need: proxystate.Vector{proxystate.TargetGroups: 5}}
	p.expect(r, q)
	later := q
	later.need = proxystate.Vector{proxystate.TargetGroups: 9}
	if got := p.expect(r, later); got.need[proxystate.TargetGroups] != 5 {
		t.Errorf("got TargetGroup version %d, want the original 5", got.need[proxystate.TargetGroups])
	}
	later.need[proxystate.Addresses] = 7
	if got := p.expect(r, later); got.need[proxystate.Addresses] != 7 {
		t.Errorf("got Address version %d, want 7", got.need[proxystate.Addresses])
	}
	later.need[proxystate.Addresses], q = 0, expectation{uid: "u2", generation: 1, addresses: "192.0.2.7", pool: "edge", need: q.need}
	p.expect(r, q)
	later.uid = "u2"
	proxy := &proxystate.Proxy{Name: "edge-1", Pool: "edge", Live: true, Renewed: true, Reported: true, ReportsCurrent: true}
	proxies := []*proxystate.Proxy{proxy}
	p.setResult(r, proxystate.EvaluateProgrammed(r.Namespace, r.Name, q.need, proxies))
	if got := p.changed("edge", proxies); len(got) != 0 {
		t.Errorf("got changed LoadBalancers %v, want none", got)
	}
	applied := *proxy
	applied.Applied = proxystate.Vector{proxystate.TargetGroups: 5}
	if got := p.changed("edge", []*proxystate.Proxy{&applied}); len(got) != 1 {
		t.Errorf("got changed LoadBalancers %v, want one", got)
	}
	later.generation = 2
	if got := p.expect(r, later); got.need[proxystate.TargetGroups] != 9 {
		t.Errorf("new generation: got TargetGroup version %d, want 9", got.need[proxystate.TargetGroups])
	}
	p.forget(r)
	if len(p.pools) != 0 {
		t.Error("LoadBalancer is still tracked after forget")
	}
}

func TestTrafficFailureIsDescribedInTheTenantsTerms(t *testing.T) {
	empty := func(f *evaluation) { f.Empty = true }
	reported := func(reason string) func(*evaluation) {
		return func(f *evaluation) {
			f.programmed.Degraded = []proxystate.Problem{{Reason: clusterv1.ReasonNotSupported}, {Reason: reason, Message: "proxy edge-1 fails"}}
		}
	}
	for _, c := range []struct {
		targets        string
		change         func(*evaluation)
		reason, advice string
	}{
		{"nodes", empty, "NoTargets", "node.kubernetes.io/exclude-from-external-load-balancers"},
		{healthy().LoadBalancer.Name, empty, "NoTargets", "no ready Pod"},
		{"nodes", func(f *evaluation) { f.Unusable = &diagnostic.Problem{Reason: clusterv1.ReasonTargetNotAllowed} }, "NoTargets", "targetCIDRs"},
		{"nodes", reported("NoHealthyTargets"), "NoHealthyTargets", "kube-proxy"},
		{"nodes", reported("TargetsUnreachable"), "TargetsUnreachable", "targetPort"},
		{"web", reported("BackendFailing"), "BackendFailing", "NetworkPolicy"},
		{"web", reported("ConnectionsBlocked"), "ConnectionsBlocked", "NetworkPolicies"},
		{"nodes", reported("ForwardingBlocked"), "ForwardingBlocked", "NetworkPolicies"},
	} {
		f := healthy(c.change)
		f.LoadBalancer.Annotations = map[string]string{"fairlead.dev/origin": "Service/default/web"}
		f.LoadBalancer.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"fairlead.dev/targets": c.targets}}
		got := meta.FindStatusCondition(describe(f).Conditions, clusterv1.ConditionDegraded)
		if got.Reason != c.reason || !strings.Contains(got.Message, c.advice) || strings.Contains(got.Message, "TargetGroup") {
			t.Errorf("got %s: %s, want %s with %q", got.Reason, got.Message, c.reason, c.advice)
		}
	}
}
