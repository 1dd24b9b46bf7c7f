package service

import (
	"cmp"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestRewordHidesHubObjects(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := clusterv1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	other := syncer.Key{Namespace: "shop", Name: "api"}
	holder := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{
		Namespace: "t", Name: Name(other), Annotations: map[string]string{v1alpha1.AnnotationOrigin: OriginOf(other)},
	}}
	r := &adapter{Env: &syncer.Env{Namespace: "t", Hub: fake.NewClientBuilder().WithScheme(scheme).WithObjects(holder).Build()}}
	s := &v1.Service{}
	nodes := &clusterv1.LoadBalancer{Spec: Build(s, "", nil).Spec}
	pods := &clusterv1.LoadBalancer{Spec: BuildForPods(s, "", nil, nil).Spec}
	for _, c := range []struct {
		name, reason string
		l            *clusterv1.LoadBalancer
		in           string
		want         string // empty if unchanged
	}{
		{name: "port held by a Service", in: "Port TCP/80 of 192.0.2.7 is held by LoadBalancer " + holder.Name + ". Use another port.",
			want: "Port TCP/80 of 192.0.2.7 is held by Service shop/api. Use another port."},
		{name: "holder is gone", in: "It is still being released by LoadBalancer old-abc.",
			want: "It is still being released by another of your load balancers."},
		{name: "rejected Nodes", l: nodes,
			in:   `All targets were rejected: TargetGroup nodes-0: spec.targets[0]: target "a" is ignored; raise the quota; spec.targets[1]: target "b" is ignored; raise the quota.`,
			want: `All targets were rejected: Node "a" is ignored; raise the quota (further errors omitted)`},
		{name: "rejected Pod", l: pods, in: `TargetGroup web-pods-abc-0: address 10.0.0.1 of target "web-1" is ignored`,
			want: `address 10.0.0.1 of Pod "web-1" is ignored`},
		{name: "DNS name", in: `spec.selector: lb.example (target "lb.example" in TargetGroup web-abc) resolves to 40 addresses`,
			want: "lb.example resolves to 40 addresses"},
		{name: "port path", in: "Port 80/SCTP: spec.ports[1].protocol: unsupported", want: "Port 80/SCTP: unsupported"},
		{name: "annotation", in: "spec.proxyProtocol: unsupported", want: "annotation fairlead.dev/proxy-protocol: unsupported"},
		{name: "port option", in: "Port 53/UDP: no PROXY protocol over UDP; disable it, or move this port to another load balancer",
			want: "Port 53/UDP: no PROXY protocol over UDP; remove the annotation fairlead.dev/proxy-protocol, or move this port to another Service"},
		{name: "schema errors", in: "invalid: spec.addresses: Too many; spec.sourceRanges[2]: Too long; spec.ports: Too many",
			want: "invalid: spec.loadBalancerIP: Too many; spec.loadBalancerSourceRanges: Too long; spec.ports: Too many"},
		{name: "Service fields", in: "spec.loadBalancerIP: invalid; metadata.annotations[fairlead.dev/addresses]: invalid"},
		{name: "failed write", reason: syncer.ReasonRejectedByHub, in: "contact the hub administrator (applying TargetGroup web-abc: forbidden)"},
	} {
		if got, want := r.reword(t.Context(), s, c.l, Outcome{Reason: c.reason, Message: c.in}), cmp.Or(c.want, c.in); got != want {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}
