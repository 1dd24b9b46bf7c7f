//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	_ "embed"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/utils/ptr"
	kcpv1 "sigs.k8s.io/cluster-api/api/controlplane/kubeadm/v1beta2"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// clusterName is the name of the Cluster and its related objects in testdata/cluster.yaml.
	clusterName = "prod"
	// upgradeVersion is the target version of a rollout. No binaries of this version are run.
	upgradeVersion = "v1.34.1"
	// machineTimeout bounds operations on one or more Machines. Each Machine takes about 20 s on an
	// idle host.
	machineTimeout = 6 * time.Minute
)

//go:embed testdata/cluster.yaml
var clusterYAML []byte

// cluster is a Cluster API Cluster whose control plane is behind a Fairlead load balancer.
type cluster struct {
	t            testing.TB
	hub          *hub
	cloud        *fakeCloud
	namespace    string
	endpoint     netip.AddrPort
	loadBalancer *clusterv1.LoadBalancer
	targetMode
	// dial opens the connections of test clients. If it is nil, the kernel chooses their source.
	dial dialFunc
	// publishDelay is the time from the LoadBalancer being programmed to the Cluster having an
	// endpoint. It is zero with manualTargets.
	publishDelay time.Duration
}

// startCluster creates a Cluster with one control plane Machine behind l, and waits until the
// control plane is available.
func (h *hub) startCluster(machines netip.Prefix, l *clusterv1.LoadBalancer, m targetMode, observe func(context.Context, []capiv1.Machine) error) *cluster {
	h.t.Helper()
	start := time.Now()
	c := &cluster{t: h.t, hub: h, namespace: l.Namespace, loadBalancer: l, targetMode: m}
	c.cloud = h.startCloud(l.Namespace, machines, observe)
	seen := h.watch(l.Namespace)
	h.Ensure(h.t, l)
	c.endpoint = h.waitForProgrammed(l)
	objects, err := parse(clusterYAML)
	kubetest.Must(h.t, err)
	for _, o := range objects {
		u := &unstructured.Unstructured{Object: o}
		u.SetNamespace(c.namespace)
		h.Ensure(h.t, u)
	}
	c.publish()
	if m != manualTargets {
		poll.Eventually(h.t, waitTimeout, "the endpoint of "+l.Namespace+" to be published", func(context.Context) error { return seen.checkCount(1) })
		c.publishDelay = seen.delays()[0]
		h.t.Logf("%s: endpoint published %s after the LoadBalancer was programmed", c.namespace, c.publishDelay.Round(time.Millisecond))
		if *all && c.publishDelay > maxPublishDelay {
			h.t.Errorf("endpoint published too late: %s after the LoadBalancer was programmed", c.publishDelay)
		}
	}
	c.waitForReplicas(1)
	h.t.Logf("%s: first replica available after %s", c.namespace, time.Since(start).Round(time.Second))
	return c
}

// forTest returns a copy of c that reports failures to t.
func (c *cluster) forTest(t testing.TB) *cluster {
	same := *c
	same.t, same.hub = t, c.hub.forTest(t)
	return &same
}

// publish waits until the Cluster has the load balancer's endpoint. Only then does it unpause the
// DevCluster, which would otherwise supply its own endpoint.
func (c *cluster) publish() {
	c.t.Helper()
	if c.targetMode == manualTargets {
		c.hub.Ensure(c.hub.t, &clusterv1.ClusterEndpoint{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: clusterName}, Spec: clusterv1.ClusterEndpointSpec{
			Cluster: clusterName, Host: c.endpoint.Addr().String(), Port: int32(c.endpoint.Port()), Type: clusterv1.ClusterEndpointExternalControlPlane,
		}})
	}
	kubetest.WaitSlow(c.t, c.hub.API, c.object(), waitTimeout, "endpoint "+c.endpoint.String(), func(o *capiv1.Cluster) error {
		e := o.Spec.ControlPlaneEndpoint
		if got := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))); got != c.endpoint.String() {
			return fmt.Errorf("got endpoint %s", got)
		}
		return nil
	})
	patch := []byte(`{"metadata":{"annotations":{"` + capiv1.PausedAnnotation + `":null}}}`)
	kubetest.Must(c.t, c.hub.API.Patch(c.t.Context(), infraObject("DevCluster", c.namespace, clusterName), client.RawPatch(types.MergePatchType, patch)))
}

func (c *cluster) object() *capiv1.Cluster {
	return &capiv1.Cluster{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: clusterName}}
}

func (c *cluster) controlPlane() *kcpv1.KubeadmControlPlane {
	return &kcpv1.KubeadmControlPlane{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: clusterName}}
}

// waitForReplicas waits until the control plane has exactly the given number of replicas, all up to
// date and available.
func (c *cluster) waitForReplicas(replicas int32) {
	c.t.Helper()
	kubetest.WaitSlow(c.t, c.hub.API, c.controlPlane(), machineTimeout, fmt.Sprintf("%d replicas", replicas), func(p *kcpv1.KubeadmControlPlane) error {
		if p.Status.ObservedGeneration != p.Generation {
			return fmt.Errorf("observedGeneration = %d, want %d", p.Status.ObservedGeneration, p.Generation)
		}
		s := p.Status
		all, current, available := ptr.Deref(s.Replicas, 0), ptr.Deref(s.UpToDateReplicas, 0), ptr.Deref(s.AvailableReplicas, 0)
		if all != replicas || current != replicas || available != replicas {
			return fmt.Errorf("got %d replicas, %d up to date, %d available: %v", all, current, available, conditionMessages(s.Conditions))
		}
		if has := len(c.machines()); has != int(replicas) { // The replica count may omit a Machine that is being deleted.
			return fmt.Errorf("there are %d Machines", has)
		}
		return nil
	})
}

// conditionMessages formats the conditions that have a message.
func conditionMessages(conditions []metav1.Condition) (all []string) {
	for _, c := range conditions {
		if c.Message != "" {
			all = append(all, fmt.Sprintf("%s=%s %s", c.Type, c.Status, c.Message))
		}
	}
	return all
}

// scale sets the number of control plane replicas and waits until they are available.
func (c *cluster) scale(replicas int32) {
	c.t.Helper()
	c.change(fmt.Sprintf(`{"spec":{"replicas":%d}}`, replicas), replicas)
}

// rollOut upgrades the control plane to version and waits until all Machines are replaced.
func (c *cluster) rollOut(version string, replicas int32) {
	c.t.Helper()
	c.change(fmt.Sprintf(`{"spec":{"version":%q}}`, version), replicas)
}

func (c *cluster) change(patch string, replicas int32) {
	c.t.Helper()
	start := time.Now()
	kubetest.Must(c.t, c.hub.API.Patch(c.t.Context(), c.controlPlane(), client.RawPatch(types.MergePatchType, []byte(patch))))
	c.waitForReplicas(replicas)
	c.t.Logf("%s: %s after %s", c.namespace, patch, time.Since(start).Round(time.Second))
}

func (c *cluster) machines() []capiv1.Machine {
	c.t.Helper()
	list := &capiv1.MachineList{}
	poll.Eventually(c.t, waitTimeout, "the Machines of "+c.namespace, func(ctx context.Context) error {
		return c.hub.API.List(ctx, list, client.InNamespace(c.namespace))
	})
	return list.Items
}

func (c *cluster) machine(name string) *capiv1.Machine {
	c.t.Helper()
	m := &capiv1.Machine{}
	kubetest.Must(c.t, c.hub.API.Get(c.t.Context(), client.ObjectKey{Namespace: c.namespace, Name: name}, m))
	return m
}

func (c *cluster) apiServer(machine string) *fakeAPIServer {
	c.t.Helper()
	f, err := c.cloud.apiServer(machine)
	kubetest.Must(c.t, err)
	return f
}

// healthCheck returns a MachineHealthCheck that makes Cluster API replace control plane Machines
// annotated for remediation.
func (c *cluster) healthCheck() *capiv1.MachineHealthCheck {
	return &capiv1.MachineHealthCheck{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: clusterName},
		Spec: capiv1.MachineHealthCheckSpec{ClusterName: clusterName, Selector: metav1.LabelSelector{
			MatchLabels: map[string]string{capiv1.MachineControlPlaneLabel: ""},
		}},
	}
}

// waitForReplacement waits until m is deleted and the control plane is back at the given size.
func (c *cluster) waitForReplacement(m *capiv1.Machine, replicas int32) {
	c.t.Helper()
	c.waitForDeletion(m)
	c.waitForReplicas(replicas)
}

func (c *cluster) waitForDeletion(m *capiv1.Machine) {
	c.t.Helper()
	poll.Eventually(c.t, machineTimeout, kubetest.Describe(m)+" to be gone", func(ctx context.Context) error {
		has := &capiv1.Machine{}
		err := c.hub.API.Get(ctx, client.ObjectKeyFromObject(m), has)
		if err == nil && has.UID == m.UID {
			return fmt.Errorf("still exists: %v", conditionMessages(has.Status.Conditions))
		}
		return client.IgnoreNotFound(err)
	})
}

func (c *cluster) patch(m *capiv1.Machine, patch string) {
	c.t.Helper()
	kubetest.Must(c.t, c.hub.API.Patch(c.t.Context(), m, client.RawPatch(types.MergePatchType, []byte(patch))))
}

// startTraffic starts a client that uses the server and CA from the Cluster's kubeconfig.
func (c *cluster) startTraffic() *trafficClient {
	c.t.Helper()
	secret := &corev1.Secret{}
	kubetest.Must(c.t, c.hub.API.Get(c.t.Context(), client.ObjectKey{Namespace: c.namespace, Name: clusterName + "-kubeconfig"}, secret))
	config, err := clientcmd.RESTConfigFromKubeConfig(secret.Data["value"])
	kubetest.Must(c.t, err)
	if want := "https://" + c.endpoint.String(); config.Host != want {
		c.t.Fatalf("kubeconfig server = %s, want the load balancer at %s", config.Host, want)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(config.CAData) {
		c.t.Fatal("the kubeconfig has no certificate authority")
	}

	plan := defaultRequestPlan()
	plan.dial = c.dial
	return startTrafficClientWith(c.t, config.Host, &tls.Config{RootCAs: roots}, plan)
}

// delete deletes the Cluster and waits until it is gone.
func (c *cluster) delete() {
	c.t.Helper()
	start := time.Now()
	kubetest.Must(c.t, c.hub.API.Delete(c.t.Context(), c.object()))
	poll.Eventually(c.t, machineTimeout, "Cluster "+c.namespace+"/"+clusterName+" to be gone", func(ctx context.Context) error {
		err := c.hub.API.Get(ctx, client.ObjectKeyFromObject(c.object()), c.object())
		if err == nil {
			return fmt.Errorf("still exists with %d Machines", len(c.machines()))
		}
		return client.IgnoreNotFound(err)
	})
	c.t.Logf("%s: deleted after %s", c.namespace, time.Since(start).Round(time.Second))
}
