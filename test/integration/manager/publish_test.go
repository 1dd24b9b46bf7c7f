package manager_test

import (
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var externalEndpoint = map[string]any{"host": "test.example.com", "port": int64(443)}

// publishCase is a test case for setting a Cluster's control plane endpoint. id is the name of
// every object that the case creates.
type publishCase struct {
	name, id string
	// endpoint is the Cluster's initial endpoint, if any.
	endpoint map[string]any
	// referrer is the kind of the object whose annotation names the LoadBalancer, if any.
	referrer string
	// infra is the InfraCluster's initial endpoint. If it is nil, no InfraCluster is created.
	infra map[string]any
	// lbSpec is the LoadBalancer's spec without class, Cluster and ports. If it is nil, no
	// LoadBalancer is created.
	lbSpec *clusterv1.LoadBalancerSpec
	want   string
	// writes is the expected number of writes to the Cluster.
	writes int
}

func publishCases() []publishCase {
	none := map[string]any{}
	atGiven := &clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane, Endpoint: &clusterv1.Endpoint{Host: "test.example.com", Port: 443}}
	const (
		external  = "Cluster test.example.com:443, ClusterEndpoint test.example.com:443 from Cluster of Cluster"
		allocated = "Cluster allocated:6443, ClusterEndpoint allocated:6443 from LoadBalancer of LoadBalancer of Cluster"
	)
	return []publishCase{
		{"Cluster: externally managed endpoint and control plane", "external-plane", externalEndpoint, "", nil, nil, external, 0},
		{"Cluster: externally managed endpoint", "external", externalEndpoint, "Cluster", nil, &clusterv1.LoadBalancerSpec{}, external + ", ControlPlane test.example.com:443 Published", 0},
		{
			"Cluster: externally managed endpoint, which is not equal", "unequal", externalEndpoint, "Cluster", nil,
			&clusterv1.LoadBalancerSpec{Endpoint: &clusterv1.Endpoint{Host: "other.example.com", Port: 443}}, external + ", ControlPlane other.example.com:443 EndpointConflict", 0,
		},
		{"Cluster: Cluster API managed endpoint", "managed", nil, "Cluster", nil, &clusterv1.LoadBalancerSpec{}, allocated + ", ControlPlane allocated:6443 Published", 1},
		{
			"KubeadmControlPlane: Load Balancer specified, externally managed endpoint", "kcp-external", externalEndpoint, "KubeadmControlPlane", none,
			&clusterv1.LoadBalancerSpec{}, external + ", ControlPlane test.example.com:443 Published, Metal3Cluster test.example.com:443", 0,
		},
		{
			"KubeadmControlPlane: Load Balancer specified, provider managed endpoint", "kcp-provider", nil, "KubeadmControlPlane", none,
			&clusterv1.LoadBalancerSpec{}, allocated + ", ControlPlane allocated:6443 Published, Metal3Cluster allocated:6443", 1,
		},
		{
			"KubeadmControlPlane: Load Balancer not specified (fallback behavior)", "kcp-fallback", externalEndpoint, "", externalEndpoint,
			&clusterv1.LoadBalancerSpec{Role: clusterv1.RoleWorkload},
			"Cluster test.example.com:443, ClusterEndpoint test.example.com:443 from InfraCluster of Metal3Cluster, Workload :0, Metal3Cluster test.example.com:443", 0,
		},
		{
			"LoadBalancer: externally managed endpoint", "lb-external", nil, "", nil, atGiven,
			"Cluster test.example.com:443, ClusterEndpoint test.example.com:443 from LoadBalancer of LoadBalancer of Cluster, ControlPlane test.example.com:443 Published", 1,
		},
		{"LoadBalancer: provider managed endpoint", "lb-provider", nil, "", nil, &clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane}, allocated + ", ControlPlane allocated:6443 Published", 1},
	}
}

func (f *targetFixture) newClusterLoadBalancer(id, cluster string, spec clusterv1.LoadBalancerSpec) *clusterv1.LoadBalancer {
	spec.ClassName, spec.ClusterName, spec.Ports = f.name, cluster, []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}}
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: id}, Spec: spec}
}

func (f *targetFixture) createCase(p publishCase) {
	f.t.Helper()
	named := map[string]string{targetstate.NameAnnotation: p.id}
	c := f.newCluster(p.id, p.endpoint)
	spec := c.Object["spec"].(map[string]any)
	kcp := newUnstructured("controlplane.cluster.x-k8s.io/v1beta2", "KubeadmControlPlane", f.name, p.id, map[string]any{"spec": map[string]any{}})
	switch p.referrer {
	case "Cluster":
		c.SetAnnotations(named)
	case "KubeadmControlPlane":
		kcp.SetAnnotations(named)
	}
	f.Create(f.t, kcp)
	f.setControlPlaneRef(c, "KubeadmControlPlane")
	if p.infra != nil {
		spec["infrastructureRef"] = map[string]any{"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "Metal3Cluster", "name": p.id}
		infra := map[string]any{}
		if len(p.infra) > 0 {
			infra["controlPlaneEndpoint"] = p.infra
		}
		f.Create(f.t, newUnstructured("infrastructure.cluster.x-k8s.io/v1beta1", "Metal3Cluster", f.name, p.id, map[string]any{"spec": infra}))
	}
	if p.lbSpec != nil {
		f.Create(f.t, f.newClusterLoadBalancer(p.id, p.id, *p.lbSpec))
	}
	f.Create(f.t, c)
}

// describeEndpoints summarizes the endpoints of all objects named id. It replaces the
// LoadBalancer's address with "allocated".
func (f *targetFixture) describeEndpoints(ctx ctx, id string) (string, error) {
	c, e, l := f.newCluster(id, nil), f.newEndpoint(id, id, "", 0), f.newClusterLoadBalancer(id, id, clusterv1.LoadBalancerSpec{})
	infra := newUnstructured("infrastructure.cluster.x-k8s.io/v1beta1", "Metal3Cluster", f.name, id, nil)
	for _, o := range []client.Object{c, e, l, infra} {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil {
			return "", err
		}
	}
	of := func(o *unstructured.Unstructured) string {
		host, _, _ := unstructured.NestedString(o.Object, "spec", "controlPlaneEndpoint", "host")
		port, _, _ := unstructured.NestedInt64(o.Object, "spec", "controlPlaneEndpoint", "port")
		return fmt.Sprintf("%s:%d", host, port)
	}
	out := "Cluster " + of(c)
	if e.UID != "" {
		out += fmt.Sprintf(", ClusterEndpoint %s:%d from %s", e.Spec.Host, e.Spec.Port, e.Annotations[clusterv1.GeneratedFromAnnotation])
		for _, o := range e.OwnerReferences {
			out += " of " + o.Kind
		}
	}
	if l.UID != "" {
		var is clusterv1.Endpoint
		if l.Spec.Endpoint != nil {
			is = *l.Spec.Endpoint
		}
		out += fmt.Sprintf(", %s %s:%d", l.Spec.Role, is.Host, is.Port)
		if cond := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); cond != nil {
			out += " " + cond.Reason
		}
	}
	if infra.GetUID() != "" {
		out += ", Metal3Cluster " + of(infra)
	}
	if a := addressOf(l); a != "" {
		out = strings.ReplaceAll(out, a, "allocated")
	}
	return out, nil
}

func (f *targetFixture) waitForDescription(id, want string) {
	f.t.Helper()
	f.eventually(id+" to be "+want, func(ctx ctx) error {
		got, err := f.describeEndpoints(ctx, id)
		if err == nil && got != want {
			err = fmt.Errorf("got %s", got)
		}
		return err
	})
}

// testPublishing checks that a LoadBalancer's address becomes its Cluster's control plane endpoint.
// The test restarts the manager, and returns the expected number of patches to each Cluster.
func (h *hub) testPublishing(stop func()) map[string]int {
	h.t.Helper()
	of := &hub{Cluster: h.Cluster, t: h.t, name: "publishing"}
	pool := of.newPool("192.0.2.0/26")
	pool.Spec.AllowedConsumers = &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"kubernetes.io/metadata.name": of.name}}}
	of.Create(of.t, kubetest.Namespace(of.name), pool, of.newClass())
	of.Create(of.t, schemalessCRD("controlplane.cluster.x-k8s.io", "v1beta2", "KubeadmControlPlane"))
	f := &targetFixture{hub: of, proxy: of.startFakeProxy("edge")}
	f.proxy.renewOnRequest()
	poll.Eventually(f.t, waitTimeout, "the KubeadmControlPlane CRD to be established", func(ctx ctx) error {
		l := &unstructured.UnstructuredList{}
		l.SetAPIVersion("controlplane.cluster.x-k8s.io/v1beta2")
		l.SetKind("KubeadmControlPlaneList")
		return f.API.List(ctx, l)
	})
	writes := map[string]int{}
	for _, p := range publishCases() {
		f.createCase(p)
		writes[p.id] = p.writes
	}
	// The Cluster must not get an endpoint until the proxy serves the LoadBalancer.
	kubetest.Wait(of.t, of.API, f.newClusterLoadBalancer("managed", "managed", clusterv1.LoadBalancerSpec{}), "EndpointPublished to be Pending", func(l *clusterv1.LoadBalancer) error {
		c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
		if addressOf(l) == "" || c == nil || c.Reason != clusterv1.ReasonPending || !strings.Contains(c.Message, "not programmed yet") {
			return fmt.Errorf("got address %q and condition %+v", addressOf(l), c)
		}
		return nil
	})
	f.waitForEndpoint(f.newCluster("managed", nil), ":0")
	for _, p := range publishCases() {
		h.t.Run(p.name, func(t *testing.T) {
			in := &hub{Cluster: of.Cluster, t: t, name: of.name}
			(&targetFixture{hub: in, proxy: f.proxy}).waitForDescription(p.id, p.want)
		})
	}
	f.testClassAnnotation(writes)
	f.testClassOnControlPlane()
	f.testProviderEndpointWins()
	f.testEndpointConflicts()
	f.testMultipleLoadBalancers()
	f.testRestartAndDeletion(stop, writes)
	return writes
}

// testEndpointConflicts checks that when a LoadBalancer and its Cluster have different endpoints,
// neither is overwritten and the LoadBalancer reports the conflict.
func (f *targetFixture) testEndpointConflicts() {
	f.t.Helper()
	l := f.newClusterLoadBalancer("managed", "managed", clusterv1.LoadBalancerSpec{})
	setEndpoints := func(e *clusterv1.Endpoint, alternates ...clusterv1.Endpoint) {
		f.update(l, func(o client.Object) {
			spec := &o.(*clusterv1.LoadBalancer).Spec
			spec.Endpoint, spec.AlternateEndpoints = e, alternates
		})
	}
	const prefix = "Cluster allocated:6443, ClusterEndpoint allocated:6443 from LoadBalancer of LoadBalancer of Cluster, ControlPlane "
	other := &clusterv1.Endpoint{Host: "other.example.com", Port: 6443}
	setEndpoints(other)
	f.waitForDescription("managed", prefix+"other.example.com:6443 EndpointConflict")
	f.eventually("Ready to report EndpointConflict", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		return checkCondition(l.Status.Conditions, "Ready=False/"+clusterv1.ReasonEndpointConflict)
	})
	setEndpoints(other, clusterv1.Endpoint{Host: addressOf(l), Port: 6443})
	f.waitForDescription("managed", prefix+"other.example.com:6443 Published")
	setEndpoints(nil) // like applying a manifest with null fields
	f.waitForDescription("managed", prefix+"allocated:6443 Published")

	c := f.newCluster("external", nil)
	f.update(c, func(o client.Object) {
		if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, "moved.example.com", "spec", "controlPlaneEndpoint", "host"); err != nil {
			f.t.Error(err)
		}
	})
	f.waitForDescription("external", "Cluster moved.example.com:443, ClusterEndpoint moved.example.com:443 from Cluster of Cluster, ControlPlane test.example.com:443 EndpointConflict")
}

// testMultipleLoadBalancers checks that a Cluster with several LoadBalancers gets its endpoint from
// the explicitly selected one.
func (f *targetFixture) testMultipleLoadBalancers() {
	f.t.Helper()
	inside, workers := f.newClusterLoadBalancer("inside", "managed", clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane}), f.newClusterLoadBalancer("workers", "managed", clusterv1.LoadBalancerSpec{})
	workers.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "workers"}}
	f.Create(f.t, inside, workers)
	for _, l := range []*clusterv1.LoadBalancer{inside, workers} {
		f.eventually(l.Name+" to be served", func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
				return err
			}
			if l == inside {
				if err := checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"=False/"+clusterv1.ReasonNotPrimary); err != nil {
					return err
				}
			}
			return checkCondition(l.Status.Conditions, "Ready=True")
		})
	}
	if meta.FindStatusCondition(workers.Status.Conditions, clusterv1.ConditionEndpointPublished) != nil || workers.Spec.Role != "" {
		f.t.Errorf("worker LoadBalancer has role %q and conditions %+v, want no role and no EndpointPublished", workers.Spec.Role, workers.Status.Conditions)
	}
}

// testRestartAndDeletion checks that the manager handles changes made while it was down, that a
// Cluster keeps its endpoint after its LoadBalancer is deleted, and that a LoadBalancer reports a
// deleted Cluster.
func (f *targetFixture) testRestartAndDeletion(stop func(), writes map[string]int) {
	f.t.Helper()
	c := f.newCluster("late", nil)
	c.SetAnnotations(map[string]string{"cluster.x-k8s.io/paused": ""})
	l := f.newClusterLoadBalancer("late", "late", clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane})
	f.Create(f.t, c, l)
	f.waitForDescription("late", "Cluster :0, ControlPlane :0 Pending")
	stop()
	f.update(c, func(o client.Object) { o.SetAnnotations(nil) })
	managed := f.newClusterLoadBalancer("managed", "managed", clusterv1.LoadBalancerSpec{})
	f.Delete(f.t, managed)
	f.startManager(app.LeaderElection{})
	f.waitForDescription("late", "Cluster allocated:6443, ClusterEndpoint allocated:6443 from LoadBalancer of LoadBalancer of Cluster, ControlPlane allocated:6443 Published")
	writes["late"] = 1

	host := ""
	f.eventually("the LoadBalancer to be deleted and the Cluster to own the ClusterEndpoint", func(ctx ctx) error {
		e := f.newEndpoint("managed", "managed", "", 0)
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(e), e); err != nil {
			return err
		}
		host = e.Spec.Host
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(managed), managed); client.IgnoreNotFound(err) != nil || err == nil || e.OwnerReferences[0].Kind != "Cluster" {
			return fmt.Errorf("the LoadBalancer still exists, or the ClusterEndpoint has the wrong owners %+v: %w", e.OwnerReferences, err)
		}
		return nil
	})
	f.waitForEndpoint(f.newCluster("managed", nil), host+":6443")
	f.Delete(f.t, c)
	f.eventually("LoadBalancer late to report ClusterNotFound", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		return checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"=False/"+clusterv1.ReasonClusterNotFound)
	})
}

// testClassAnnotation checks that a Cluster annotated with a LoadBalancerClass gets a LoadBalancer
// and an endpoint, even without Machines. If the LoadBalancer is deleted, the manager must recreate
// it with the same address.
func (f *targetFixture) testClassAnnotation(writes map[string]int) {
	f.t.Helper()
	c := f.newCluster("opted-in", nil)
	c.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: f.name})
	f.Create(f.t, c)
	writes["opted-in"] = 1
	l, e := f.newClusterLoadBalancer("opted-in-api", "opted-in", clusterv1.LoadBalancerSpec{}), f.newEndpoint("opted-in", "opted-in", "", 0)
	// published waits until a LoadBalancer provides the Cluster's endpoint, and returns the address.
	// It ignores the LoadBalancer with the given UID.
	published := func(not types.UID) string {
		f.t.Helper()
		f.eventually("the endpoint to be published", func(ctx ctx) error {
			for _, o := range []client.Object{l, e} {
				if err := f.API.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
					return err
				}
			}
			if l.UID == not || l.Spec.Endpoint == nil || addressOf(l) == "" || e.OwnerReferences[0].UID != l.UID {
				return fmt.Errorf("%s: endpoint %+v, addresses %+v; the ClusterEndpoint is %+v", l.UID, l.Spec.Endpoint, l.Status.Addresses, e.OwnerReferences)
			}
			return checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"=True/"+clusterv1.ReasonPublished)
		})
		return addressOf(l)
	}
	host := published("")
	f.waitForEndpoint(c, host+":6443")
	if e.Spec.Host != host || len(l.OwnerReferences) != 1 || l.OwnerReferences[0].UID != c.GetUID() {
		f.t.Errorf("unexpected ClusterEndpoint %+v for LoadBalancer %+v", e, l)
	}
	if len(e.OwnerReferences) != 2 || e.OwnerReferences[1].UID != c.GetUID() {
		f.t.Errorf("the Cluster is not among the owners %+v, so the ClusterEndpoint can be deleted with its LoadBalancer", e.OwnerReferences)
	}
	f.Delete(f.t, l)
	if again := published(l.UID); again != host {
		f.t.Errorf("recreated LoadBalancer has address %s, want %s", again, host)
	}
}
