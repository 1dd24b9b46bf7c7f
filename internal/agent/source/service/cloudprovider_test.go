package service_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	cloud "k8s.io/cloud-provider/controllers/service"
	fakecloud "k8s.io/cloud-provider/fake"
	"k8s.io/component-base/featuregate"
	controllersmetrics "k8s.io/component-base/metrics/prometheus/controllers"
	"k8s.io/utils/ptr"
)

// controllerResult summarizes how a controller handled a Service.
type controllerResult struct {
	action serviceclaim.Action
	ports  string // served ports as protocol/port:nodePort
	ip     string // requested address
}

func claimedNodePort() *v1.Service {
	return web(exposed("true"), withOwnFinalizer, annotated(v1alpha1.AnnotationLoadBalancer, "web-x"))
}

// runCloudController runs the upstream service controller with a fake cloud. It returns the result
// per Service and the Nodes that get traffic.
func runCloudController(t *testing.T, services []*v1.Service, nodes []*v1.Node) (did map[string]controllerResult, hosts []string) {
	t.Helper()
	did = map[string]controllerResult{}
	synctest.Test(t, func(t *testing.T) {
		var objects []runtime.Object
		for _, n := range nodes {
			objects = append(objects, n.DeepCopy())
		}
		api := fake.NewClientset(objects...)
		factory := informers.NewSharedInformerFactory(api, 0)
		ctx, cancel := context.WithCancel(t.Context())
		provider := &fakecloud.Cloud{ExternalIP: net.ParseIP("192.0.2.1")}
		c, err := cloud.New(provider, api, factory.Core().V1().Services(), factory.Core().V1().Nodes(), "test", featuregate.NewFeatureGate())
		if err != nil {
			t.Fatal(err)
		}
		factory.Start(ctx.Done())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			c.Run(ctx, 1, controllersmetrics.NewControllerManagerMetrics("test"))
		}()
		time.Sleep(time.Second)
		synctest.Wait()

		// The controller's workers for Nodes and for Services have a data race if they run together.
		for _, s := range services {
			if err := api.Tracker().Add(s.DeepCopy()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}

		for _, s := range services {
			now, err := api.CoreV1().Services(s.Namespace).Get(ctx, s.Name, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer) && !slices.Contains(now.Finalizers, serviceclaim.OwnFinalizer) {
				t.Errorf("the cloud controller removed the agent's finalizer from %s", s.Name)
			}
			d := controllerResult{action: serviceclaim.Ignore}
			if serviceclaim.HasSharedFinalizer(s) && !serviceclaim.HasSharedFinalizer(now) {
				d.action = serviceclaim.Release
			}
			for _, call := range provider.EnsureCalls {
				if call.Service.Name != s.Name {
					continue
				}
				d.action, d.ip, d.ports, hosts = serviceclaim.Serve, call.Service.Spec.LoadBalancerIP, "", nil
				for _, p := range call.Service.Spec.Ports {
					d.ports += fmt.Sprintf("%s/%d:%d ", p.Protocol, p.Port, p.NodePort)
				}
				for _, h := range call.Hosts {
					hosts = append(hosts, h.Name)
				}
				if !serviceclaim.HasSharedFinalizer(now) {
					t.Errorf("the cloud controller serves %s without a finalizer", s.Name)
				}
			}
			did[s.Name] = d
		}
		cancel()
		<-stopped
		factory.Shutdown()
	})
	slices.Sort(hosts)
	return did, hosts
}

// agentResult returns how the agent handles s. If withCloud is true, it leaves Services without a
// class to the cloud controller.
func agentResult(s *v1.Service, withCloud bool) controllerResult {
	filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: !withCloud}
	d := controllerResult{action: serviceclaim.Decide(filter, s, nil)}
	if d.action != serviceclaim.Serve {
		return d
	}
	w := servicespec.Build("", s, "", nil)
	if chosen, _ := targettype.Of(s, "", nil); chosen == "Pod" {
		w = service.BuildForPods("", s, "", nil, nil).Request
	}
	if filter.Fronts(s) {
		w = servicespec.BuildFronting(s, "", nil)
	}
	for _, p := range w.Spec.Ports {
		d.ports += fmt.Sprintf("%s/%d:%d ", p.Protocol, p.Port, p.TargetPort)
	}
	d.ip = strings.Join(w.Spec.Addresses, ",")
	return d
}

func nodeOf(name string, change ...func(*v1.Node)) *v1.Node {
	n := &v1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Labels: map[string]string{}, Annotations: map[string]string{}},
		Status: v1.NodeStatus{
			Addresses:  []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "10.0.0.1"}},
			Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}},
		},
	}
	for _, c := range change {
		c(n)
	}
	return n
}

// The agent must treat Services like the k8s.io/cloud-provider controller does, unless a case gives
// a reason to differ.
func TestServicesMatchCloudProvider(t *testing.T) {
	mark := annotated(v1alpha1.AnnotationLoadBalancer, "web-x")
	gone := func(s *v1.Service) {
		s.DeletionTimestamp = ptr.To(metav1.NewTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
	}
	type row struct {
		name    string
		s       *v1.Service
		differs string
	}
	cases := []row{
		{"plain", web(), ""},
		{"cluster ip", web(clusterIP), ""},
		{"node port", web(func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeNodePort }), ""},
		{"node port, exposed", web(exposed("true")), "the annotation is specific to Fairlead"},
		{"node port, exposed and held", claimedNodePort(), "the annotation is specific to Fairlead"},
		{"node port, exposed and held by the shared finalizer", web(exposed("true"), withSharedFinalizer), "the cloud controller removes the shared finalizer from NodePort Services"},
		{"external name", web(func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeExternalName }), ""},
		{"another class", web(classed("example.com/lb")), ""},
		{"our class", web(classed("fairlead.dev/edge")), "the class selects Fairlead"},
		{"our prefix alone", web(classed("fairlead.dev/")), ""},
		{"deleting, served", web(withSharedFinalizer, mark, gone), ""},
		{"type changed", web(withSharedFinalizer, mark, clusterIP), ""},
		{"type changed, another's", web(withSharedFinalizer, clusterIP), "without the owner annotation, the finalizer may belong to another controller"},
		{"changed to a foreign class", web(withSharedFinalizer, mark, classed("example.com/lb")), "the agent releases Services that have its owner annotation"},
		{"two ports", web(func(s *v1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "https", Protocol: v1.ProtocolTCP, Port: 443, NodePort: 31443})
		}), ""},
		{"mixed protocols", web(func(s *v1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "quic", Protocol: v1.ProtocolUDP, Port: 80, NodePort: 31081})
		}), ""},
		{"sctp", web(func(s *v1.Service) { s.Spec.Ports[0].Protocol = v1.ProtocolSCTP }), ""},
		{"no node ports", web(func(s *v1.Service) {
			s.Spec.AllocateLoadBalancerNodePorts, s.Spec.Ports[0].NodePort = ptr.To(false), 0
		}), ""},
		{"node ports by hand", web(func(s *v1.Service) { s.Spec.AllocateLoadBalancerNodePorts = ptr.To(false) }), ""},
		{"an address", web(func(s *v1.Service) { s.Spec.LoadBalancerIP = "192.0.2.9" }), ""},
		{"invalid address", web(func(s *v1.Service) { s.Spec.LoadBalancerIP = "mine" }), "the agent ignores the address and reports Invalid"},
		{"local", web(func(s *v1.Service) {
			s.Spec.ExternalTrafficPolicy, s.Spec.HealthCheckNodePort = v1.ServiceExternalTrafficPolicyLocal, 32000
		}), ""},
		{"source ranges", web(func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"10.0.0.0/8"} }), ""},
		{"source ranges that don't parse", web(func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"10"} }), "the agent blocks all clients, whereas upstream leaves validation to the cloud"},
		{"external ips", web(func(s *v1.Service) { s.Spec.ExternalIPs = []string{"192.0.2.77"} }), ""},
	}
	alone := len(cases)
	// In the remaining cases, the agent runs alongside the cloud controller.
	cases = append(cases,
		row{"cloud", web(), "the Service has no expose annotation"},
		row{"cloud, deleting", web(fronted("false"), withSharedFinalizer, gone), "the finalizer belongs to the cloud controller"},
		row{"cloud, exposed", web(withOwnFinalizer, fronted("true")), "Fairlead forwards to the cloud's address on the Service port"},
		row{"cloud, exposed, held by both and deleting", web(fronted("true"), mark, gone, withBothFinalizers), ""},
		row{"cloud, exposed, held by them alone and deleting", web(fronted("true"), withSharedFinalizer, gone), "the agent has already removed its finalizer"},
	)
	var all []*v1.Service
	for i, c := range cases {
		c.s.Name, c.s.UID = fmt.Sprintf("s%02d", i), types.UID(c.name)
		all = append(all, c.s)
	}
	did, _ := runCloudController(t, all, []*v1.Node{nodeOf("n")})
	for i, c := range cases {
		switch got, want := agentResult(c.s, i >= alone), did[c.s.Name]; {
		case got != want && c.differs == "":
			t.Errorf("%s: agent result %+v, cloud controller result %+v", c.name, got, want)
		case got == want && c.differs != "":
			t.Errorf("%s: both results are %+v, want a difference because %s", c.name, got, c.differs)
		}
	}
}

// The agent must send traffic to the same Nodes as the k8s.io/cloud-provider controller, unless a
// case gives a reason to differ.
func TestNodesMatchCloudProvider(t *testing.T) {
	excluded := func(value string) func(*v1.Node) {
		return func(n *v1.Node) { n.Labels[v1.LabelNodeExcludeBalancers] = value }
	}
	tainted := func(key string, effect v1.TaintEffect) func(*v1.Node) {
		return func(n *v1.Node) { n.Spec.Taints = []v1.Taint{{Key: key, Effect: effect}} }
	}
	cases := []struct {
		name    string
		n       *v1.Node
		state   v1alpha1.TargetState // empty if the Node is not a target
		differs string
	}{
		{"plain", nodeOf(""), v1alpha1.TargetServing, ""},
		{"not ready", nodeOf("", func(n *v1.Node) { n.Status.Conditions[0].Status = v1.ConditionFalse }), v1alpha1.TargetServing, ""},
		{"unknown", nodeOf("", func(n *v1.Node) { n.Status.Conditions = nil }), v1alpha1.TargetServing, ""},
		{"cordoned", nodeOf("", func(n *v1.Node) { n.Spec.Unschedulable = true }, tainted(v1.TaintNodeUnschedulable, v1.TaintEffectNoSchedule)), v1alpha1.TargetServing, ""},
		{"unrelated taint", nodeOf("", tainted("dedicated", v1.TaintEffectNoExecute)), v1alpha1.TargetServing, ""},
		{"a control plane", nodeOf("", func(n *v1.Node) { n.Labels["node-role.kubernetes.io/control-plane"] = "" }), v1alpha1.TargetServing, ""},
		{"excluded", nodeOf("", excluded("")), "", ""},
		{"excluded, true", nodeOf("", excluded("true")), "", ""},
		{"excluded, no bool", nodeOf("", excluded("yes")), "", ""},
		{"not excluded", nodeOf("", excluded("false")), v1alpha1.TargetServing, ""},
		{"being scaled down", nodeOf("", tainted("ToBeDeletedByClusterAutoscaler", v1.TaintEffectNoSchedule)), v1alpha1.TargetDraining, ""},
		{"scale-down candidate", nodeOf("", tainted("DeletionCandidateOfClusterAutoscaler", v1.TaintEffectPreferNoSchedule)), v1alpha1.TargetServing, ""},
		{"deleting", nodeOf("", func(n *v1.Node) {
			n.Finalizers, n.DeletionTimestamp = []string{"x.example.com/y"}, ptr.To(metav1.NewTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		}), "", ""},
		{"disabled", nodeOf("", func(n *v1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" }), v1alpha1.TargetDraining, "the annotation is specific to Fairlead"},
		{"no address", nodeOf("", func(n *v1.Node) { n.Status.Addresses = nil }), "", "upstream leaves the address lookup to the cloud"},
	}
	var all []*v1.Node
	for i, c := range cases {
		c.n.Name, c.n.UID = fmt.Sprintf("n%02d", i), types.UID(c.name)
		all = append(all, c.n)
	}
	_, hosts := runCloudController(t, []*v1.Service{web()}, all)
	for _, c := range cases {
		target, why := nodetargets.Target(c.n)
		if target.State != c.state {
			t.Errorf("%s: %q (%s), want %q", c.name, target.State, why, c.state)
		}
		there, here := slices.Contains(hosts, c.n.Name), target.State == v1alpha1.TargetServing
		if (there != here) != (c.differs != "") {
			t.Errorf("%s: gets traffic from the cloud: %t, from Fairlead: %t (%s)", c.name, there, here, c.differs)
		}
	}
}
