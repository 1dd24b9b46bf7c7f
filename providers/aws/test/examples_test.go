//go:build long

package test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const vSphereCluster = `---
{apiVersion: infrastructure.cluster.x-k8s.io/v1beta2, kind: VSphereCluster, metadata: {name: my-cluster, namespace: default}}`

// TestAWSExamples applies the examples to a hub that runs the manager and the provider's binary.
func TestAWSExamples(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	hub := c.startClusterAPIHub(t)
	onAWS := readFile(t, "../examples/aws-cluster.yaml")
	for _, e := range []example{
		{"network", "AWSCluster", onAWS, instanceAddresses[:2]},
		{"classic", "AWSCluster", strings.ReplaceAll(onAWS, networkKind, classicKind), instanceAddresses[:2]},
		{"vsphere", "VSphereCluster", readFile(t, "../examples/vsphere.yaml") + vSphereCluster, []string{"192.168.0.10", "192.168.0.11"}},
		{"class", "AWSCluster", readFile(t, "testdata/class.yaml"), instanceAddresses[:2]},
		{"classic-class", "AWSCluster", strings.NewReplacer(networkKind, classicKind, "nlb", "elb", "targetType: instance", "scheme: internal").Replace(readFile(t, "testdata/class.yaml")), instanceAddresses[:2]},
	} {
		t.Run(e.name, func(t *testing.T) { e.run(t, hub, c) })
	}
	for _, call := range c.sent("RegisterTargets") {
		id := call.Get("Targets.member.1.Id")
		if all := call.Get("Targets.member.1.AvailabilityZone") == "all"; all != strings.HasPrefix(id, "192.168.") {
			t.Errorf("got %v, want the zone all for exactly the targets outside the VPC", call)
		}
	}
	if got := c.sent("ConfigureHealthCheck")[0].Get("HealthCheck.Target") + " " + c.sent("ModifyTargetGroup")[0].Get("HealthCheckPath"); got != "TCP:6443 /readyz" {
		t.Errorf("got health checks %s, want TCP for Classic and /readyz for NLBs", got)
	}
}

type example struct {
	name, infraKind, manifest string
	machines                  []string
}

// run checks that a Cluster gets its endpoint, that a Machine keeps its hook while AWS drains it,
// and that deletion leaves nothing in AWS.
func (e example) run(t *testing.T, hub *kubetest.Cluster, c *cloud) {
	hub.Create(t, kubetest.Namespace(e.name))
	fill := strings.NewReplacer("namespace: default", "namespace: "+e.name, "INFRA_KIND", e.infraKind).Replace
	apply(t, hub, fill(c.fill(readFile(t, "testdata/cluster.yaml")+"---\n"+e.manifest)))
	object := func(kind, name, rest string) *unstructured.Unstructured {
		return kubetest.Parse(t, fmt.Sprintf("apiVersion: cluster.x-k8s.io/v1beta2\nkind: %s\nmetadata:\n  namespace: %s\n  name: %s\n%s", kind, e.name, name, rest))
	}
	kubetest.Wait(t, hub.API, object("Cluster", "my-cluster", ""), "to have the load balancer's name", func(u *unstructured.Unstructured) error {
		if host, _, _ := unstructured.NestedString(u.Object, "spec", "controlPlaneEndpoint", "host"); !strings.HasSuffix(host, ".elb.amazonaws.com") {
			return fmt.Errorf("got host %q", host)
		}
		return nil
	})
	var machine *unstructured.Unstructured
	for i, address := range e.machines {
		machine = object("Machine", fmt.Sprint("m", i), `  labels: {cluster.x-k8s.io/cluster-name: my-cluster, cluster.x-k8s.io/control-plane: ""}
  finalizers: [machine.cluster.x-k8s.io]
spec: {clusterName: my-cluster, bootstrap: {dataSecretName: none}, infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: DevMachine, name: m}}`)
		hub.Create(t, machine)
		patch := fmt.Appendf(nil, `{"status": {"addresses": [{"type": "InternalIP", "address": %q}]}}`, address)
		kubetest.Must(t, hub.API.Status().Patch(t.Context(), machine, client.RawPatch(types.MergePatchType, patch)))
	}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: e.name, Name: "my-cluster-api"}}
	kubetest.Wait(t, hub.API, l, "to have two active Machines", func(l *clusterv1.LoadBalancer) error {
		if !slices.Equal(l.Status.ActiveTargets, []string{"m0", "m1"}) {
			return fmt.Errorf("got status %+v", l.Status)
		}
		return kubetest.CheckCondition(l.Status.Conditions, "LBMatchesConfig", metav1.ConditionTrue, "AsExpected")
	})

	c.set(func() { c.draining = map[string]string{} })
	hub.Delete(t, machine)
	poll.True(t, kubetest.Timeout, "the deregistration", func() (done bool) {
		c.set(func() { done = len(c.draining) > 0 })
		return done
	})
	reads := func() int { return len(c.sent("DescribeTargetHealth")) + len(c.sent("DescribeInstanceHealth")) }
	before := reads()
	poll.True(t, kubetest.Timeout, "the provider to observe the drain", func() bool { return reads() >= before+2 })
	if hub.Get(t, machine); !targetstate.HasHook(machine.GetAnnotations(), l.Name) {
		t.Error("the Machine lost its hook while AWS was draining it")
	}
	c.set(func() { c.draining = nil })
	kubetest.Wait(t, hub.API, machine, "to lose its hook", func(m *unstructured.Unstructured) error {
		if targetstate.HasHook(m.GetAnnotations(), l.Name) {
			return errors.New("it still has the hook")
		}
		return nil
	})

	hub.Delete(t, l)
	hub.WaitDeleted(t, l)
	if left := c.resources(); len(left) > 0 {
		t.Errorf("got resources %v after deletion, want none", left)
	}
}
