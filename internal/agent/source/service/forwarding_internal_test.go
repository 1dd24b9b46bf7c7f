package service

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func TestChooseForwarding(t *testing.T) {
	const request = "current"
	var (
		probing  = forwarding{state: stateProbing, request: request}
		direct   = forwarding{state: stateDirect, request: request}
		fellBack = forwarding{state: stateNAT, request: request, fallback: "off-link"}

		passed      = metav1.Condition{Status: metav1.ConditionTrue}
		failed      = metav1.Condition{Status: metav1.ConditionFalse, Reason: clusterv1.ReasonDirectForwardingUnavailable, Message: "off-link."}
		blocked     = metav1.Condition{Status: metav1.ConditionFalse, Reason: clusterv1.ReasonDirectForwardingBlocked, Message: "eBPF"}
		unsupported = metav1.Condition{Status: metav1.ConditionFalse, Reason: clusterv1.ReasonNotSupported, Message: "host address"}
	)
	earlier := func(f forwarding) forwarding {
		f.request = "earlier"
		return f
	}
	type input = forwardingInput

	for name, c := range map[string]struct {
		in       input
		want     forwardingState
		fallback string
	}{
		"new Service":                  {in: input{}, want: stateProbing},
		"undecided":                    {in: input{recorded: probing}, want: stateProbing},
		"passed":                       {in: input{recorded: probing, probeResult: passed}, want: stateDirect},
		"failed":                       {in: input{recorded: probing, probeResult: failed}, want: stateNAT, fallback: "off-link"},
		"result for another request":   {in: input{recorded: earlier(probing), probeResult: passed}, want: stateProbing},
		"passed with clients":          {in: input{recorded: probing, probeResult: passed, published: publishedForNAT}, want: stateSwitching},
		"kube-proxy is learning":       {in: input{recorded: probing, probeResult: passed, published: publishedForDirect}, want: stateSwitching},
		"kube-proxy has learned":       {in: input{recorded: probing, probeResult: passed, published: publishedForDirect, publishedFor: switchDelay}, want: stateDirect},
		"taken over and passed":        {in: input{recorded: probing, probeResult: passed, published: publishedForNAT, takenOver: true}, want: stateDirect},
		"taken over and not marked":    {in: input{recorded: direct, published: publishedForNAT, takenOver: true}, want: stateDirect},
		"later failure":                {in: input{recorded: direct, probeResult: failed, published: publishedForDirect}, want: stateDirect},
		"blocked later":                {in: input{recorded: direct, probeResult: blocked}, want: stateNAT, fallback: "eBPF"},
		"moved to a host address":      {in: input{recorded: direct, probeResult: unsupported, published: publishedForDirect}, want: stateNAT, fallback: "host address"},
		"direct with another class":    {in: input{recorded: earlier(direct), published: publishedForDirect}, want: stateProbing},
		"direct and then forced":       {in: input{recorded: earlier(direct), published: publishedForDirect, forced: true}, want: stateDirect},
		"restart after a fallback":     {in: input{recorded: fellBack, published: publishedForNAT}, want: stateNAT, fallback: "off-link"},
		"fallback not yet published":   {in: input{recorded: fellBack, published: publishedForDirect}, want: stateNAT, fallback: "off-link"},
		"retry":                        {in: input{recorded: earlier(fellBack), published: publishedForNAT}, want: stateProbing},
		"upgrade":                      {in: input{published: publishedForNAT}, want: stateNAT, fallback: causeAlreadyServed},
		"edited to Local":              {in: input{published: publishedForNAT, edited: true}, want: stateProbing},
		"forced with clients":          {in: input{published: publishedForNAT, forced: true}, want: stateProbing},
		"lost LoadBalancer":            {in: input{published: publishedForDirect}, want: stateDirect},
		"restored direct LoadBalancer": {in: input{recorded: direct, published: publishedForNAT}, want: stateNAT, fallback: causeAlreadyServed},
	} {
		c.in.request = request
		got := chooseForwarding(c.in)
		if got.state != c.want || got.request != request || !strings.Contains(got.fallback, c.fallback) || (got.fallback == "") != (c.fallback == "") {
			t.Errorf("%s: got %+v, want %s with fallback %q", name, got, c.want, c.fallback)
		}

		for _, other := range []string{"", requestImpossible} {
			c.in.request = other
			if got := chooseForwarding(c.in); got != (forwarding{state: stateNAT, request: other}) {
				t.Errorf("%s: got %+v for the request %q, want NAT", name, got, other)
			}
		}
	}
}

func TestSettingsThatRuleOutDirectForwarding(t *testing.T) {
	annotate := func(key, value string) func(*v1.Service) {
		return func(s *v1.Service) { s.Annotations = map[string]string{key: value} }
	}
	for name, c := range map[string]struct {
		sourceIP v1alpha1.SourceIPMode
		change   func(*v1.Service)
		obstacle string
	}{
		"automatic":         {},
		"forced":            {sourceIP: v1alpha1.SourceIPDirect},
		"node port targets": {change: annotate(v1alpha1.AnnotationTargetType, "NodePort")},
		"forbidden":         {sourceIP: v1alpha1.SourceIPMasquerade, obstacle: "class"},
		"preserved":         {sourceIP: v1alpha1.SourceIPPreserve, obstacle: "class"},
		"Pod targets":       {change: annotate(v1alpha1.AnnotationTargetType, "Pod"), obstacle: v1alpha1.AnnotationTargetType},
		"PROXY protocol":    {change: annotate(v1alpha1.AnnotationProxyProtocolPorts, "80"), obstacle: "PROXY"},
		"NodePort Service":  {change: func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeNodePort }, obstacle: "spec.type"},
		"SCTP":              {change: func(s *v1.Service) { s.Spec.Ports[0].Protocol = v1.ProtocolSCTP }, obstacle: "SCTP"},
		"no node ports": {obstacle: "node ports", change: func(s *v1.Service) {
			s.Spec.AllocateLoadBalancerNodePorts, s.Spec.Ports[0].NodePort = ptr.To(false), 0
		}},
	} {
		s := annotatedService(nil)
		s.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal
		if c.change != nil {
			c.change(s)
		}
		class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{SourceIP: c.sourceIP}}}

		request, obstacle := directRequest(serviceclaim.Filter{Unclassed: true}, s, class, true)
		if request == "" || (request == requestImpossible) != (c.obstacle != "") || !strings.Contains(obstacle, c.obstacle) {
			t.Errorf("%s: got request %q and obstacle %q, want an obstacle with %q", name, request, obstacle, c.obstacle)
		}
	}
}

func TestDirectAddressIsNotForeign(t *testing.T) {
	s := annotatedService(map[string]string{v1alpha1.AnnotationDirectAddresses: "192.0.2.1"})
	s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1", IPMode: ptr.To(v1.LoadBalancerIPModeVIP)}}
	s.Status.Conditions = []metav1.Condition{{Type: feedback.ConditionProgrammed, Status: metav1.ConditionFalse}}
	if len(serviceclaim.ForeignIngress(s)) > 0 || serviceclaim.IsUnserved(s) {
		t.Errorf("got foreign addresses %v and unserved %t, want the agent to own the address", serviceclaim.ForeignIngress(s), serviceclaim.IsUnserved(s))
	}
}

func TestOnlyHubForwardsDirectlyWithoutNodePorts(t *testing.T) {
	hub := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{AllowHubNodes: true}}
	for name, c := range map[string]struct {
		tenant      *v1alpha1.Tenant
		annotations map[string]string
		in          forwardingInput
		want        bool
	}{
		"new Service":    {tenant: hub},
		"already direct": {tenant: hub, in: forwardingInput{recorded: forwarding{state: stateDirect}, forced: true}},
		"other cluster":  {tenant: &v1alpha1.Tenant{}, want: true},
		"has clients":    {tenant: hub, in: forwardingInput{published: publishedForNAT}, want: true},
		"not probed":     {tenant: hub, in: forwardingInput{forced: true}, want: true},
		"member":         {tenant: hub, annotations: map[string]string{v1alpha1.AnnotationMultiCluster: "shop"}, want: true},
	} {
		if got := needsNodePorts(annotatedService(c.annotations), c.tenant, c.in); got != c.want {
			t.Errorf("%s: got needsNodePorts = %t", name, got)
		}
	}
}

func TestEBPFCauseOutlastsNeedForNodePorts(t *testing.T) {
	const ebpf = "a proxy runs on " + translate.EBPFNode
	for _, c := range []struct{ fallback, obstacle, want string }{
		{ebpf, obstacleNoNodePorts, ebpf},
		{ebpf, "another setting", "another setting"},
		{"no answer", obstacleNoNodePorts, obstacleNoNodePorts},
	} {
		recorded := forwarding{state: stateNAT, fallback: c.fallback}
		for pass := range 2 {
			w := Desired{forwarding: keepEBPFCause(forwarding{state: stateNAT, request: requestImpossible}, recorded, c.obstacle)}
			if got := w.hiddenClientsSummary(c.obstacle); !strings.HasSuffix(got, c.want) {
				t.Errorf("pass %d after %q: got %q, want %q", pass, c.fallback, got, c.want)
			}
			recorded = w.forwarding
		}
	}
}
