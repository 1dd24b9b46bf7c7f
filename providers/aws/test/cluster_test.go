//go:build long

package test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/provider"
	"fairlead.dev/fairlead/provider/providertest"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

const systemNamespace = "fairlead-aws-system"

func TestAWSNetworkLoadBalancer(t *testing.T) { testConformance(t, networkKind) }

func TestAWSClassicLoadBalancer(t *testing.T) { testConformance(t, classicKind) }

type resolver struct{}

func (resolver) LookupHost(context.Context, string) ([]string, error) {
	return []string{"192.0.2.1"}, nil
}

func testConformance(t *testing.T, kind string) {
	t.Parallel()
	c := startCloud(t)
	hub := kubetest.StartCluster(t, testkit.Options{Name: "hub"})
	install(t, hub)
	newObject := func() provider.Object {
		o, _ := c.newObject(kind)
		return o.DeepCopyObject().(provider.Object)
	}
	o := c.newProvider().Options(newObject())
	// The suite resyncs every second, and leaves more load balancers than moto can serve at that rate.
	o.Resolver, o.ResyncPerObject, o.Timeout = resolver{}, 200*time.Millisecond, 10*time.Second
	var n atomic.Int32
	providertest.Suite{
		Config: hub.RESTConfig(), ControllerConfig: hub.ConfigFor(t, systemNamespace, "fairlead-aws"),
		Options: o, AddToScheme: api.AddToScheme, New: newObject, Targets: instanceAddresses, TargetPort: 6443, Timeout: kubetest.Timeout,
		Secret: map[string][]byte{"AccessKeyID": []byte("key"), "SecretAccessKey": []byte("secret")},
		Endpoint: func() clusterv1.Endpoint {
			return clusterv1.Endpoint{Host: fmt.Sprintf("api%d.example.com", n.Add(1)), Port: 443}
		},
	}.Run(t)
}

// install applies the resources of the provider's kustomization.
func install(t *testing.T, hub *kubetest.Cluster) {
	t.Helper()
	ctrl.SetLogger(logr.Discard())
	var kustomization struct{ Resources []string }
	kubetest.Must(t, yaml.Unmarshal([]byte(readFile(t, "../config/kustomization.yaml")), &kustomization))
	for _, name := range kustomization.Resources {
		apply(t, hub, readFile(t, "../config/"+name))
	}
	kubetest.Must(t, api.AddToScheme(hub.API.Scheme()))
}

func apply(t *testing.T, hub *kubetest.Cluster, manifest string) {
	t.Helper()
	kubetest.Must(t, testkit.Create(t.Context(), hub.RESTConfig(), fstest.MapFS{"manifest.yaml": {Data: []byte(manifest)}}))
}

// TestAWSExamples applies the examples to a hub that runs the manager and the provider's binary.
func TestAWSExamples(t *testing.T) {
	t.Parallel()
	const binary = "../../../bin/fairlead-aws"
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s", "-o", binary, "..").CombinedOutput(); err != nil {
		t.Fatalf("building the provider: %v\n%s", err, out)
	}
	c := startCloud(t)
	hub := kubetest.StartHub(t, testkit.Options{Name: "hub"}, rbac.InstallClusterAPI)
	hub.GrantKubeconfigAccess(t)
	hub.InstallClusterAPIKinds(t, "Cluster", "Machine")
	apply(t, hub, readFile(t, "testdata/crds.yaml"))
	install(t, hub)
	kubetest.StartProcess(t, testkit.Command{Name: "manager", Path: kubetest.Build(t, "cmd/fairlead"), Args: []string{
		"manager", "--kubeconfig", hub.KubeconfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager"), "--leader-elect=false",
	}})
	kubetest.StartProcess(t, testkit.Command{
		Path: binary, Env: []string{"AWS_ENDPOINT_URL=" + c.url, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"},
		Args: []string{"--kubeconfig", hub.KubeconfigFor(t, systemNamespace, "fairlead-aws"), "--leader-election-namespace", systemNamespace, "--settle=0s"},
	})
	onAWS := readFile(t, "../examples/aws-cluster.yaml")
	for _, e := range []example{
		{"network", "AWSCluster", onAWS, instanceAddresses[:2]},
		{"classic", "AWSCluster", strings.ReplaceAll(onAWS, networkKind, classicKind), instanceAddresses[:2]},
		{"vsphere", "VSphereCluster", readFile(t, "../examples/vsphere.yaml"), []string{"192.168.0.10", "192.168.0.11"}},
		{"class", "AWSCluster", readFile(t, "testdata/class.yaml"), instanceAddresses[:2]},
	} {
		t.Run(e.name, func(t *testing.T) { e.run(t, hub, c) })
	}
	for _, call := range c.sent("RegisterTargets") {
		id := call.Get("Targets.member.1.Id")
		if all := call.Get("Targets.member.1.AvailabilityZone") == "all"; all != strings.HasPrefix(id, "192.168.") {
			t.Errorf("got %v, want the zone all for exactly the targets outside the VPC", call)
		}
	}
	if got := c.sent("ConfigureHealthCheck")[0].Get("HealthCheck.Target") + " " + c.sent("ModifyTargetGroup")[0].Get("HealthCheckPath"); got != "HTTPS:6443/readyz /readyz" {
		t.Errorf("got health checks %s, want /readyz", got)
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
	fill := strings.NewReplacer("namespace: default", "namespace: "+e.name, "INFRA_KIND", e.infraKind,
		"subnet-aaaa", c.subnets[0], "subnet-bbbb", c.subnets[1], "sg-cccc", c.securityGroups[0]).Replace
	apply(t, hub, fill(readFile(t, "testdata/cluster.yaml")+"---\n"+e.manifest))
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
	if hub.Get(t, machine); !lifecycle.HasHook(machine.GetAnnotations(), l.Name) {
		t.Error("the Machine lost its hook while AWS was draining it")
	}
	c.set(func() { c.draining = nil })
	kubetest.Wait(t, hub.API, machine, "to lose its hook", func(m *unstructured.Unstructured) error {
		if lifecycle.HasHook(m.GetAnnotations(), l.Name) {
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
