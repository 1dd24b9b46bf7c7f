//go:build long

package test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testTenantService applies the example to a hub that is also its own tenant cluster.
func testTenantService(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	hub := kubetest.StartHub(t, testkit.Options{Name: "hub"}, rbac.InstallTenant)
	kubetest.StartNodes(t, hub.ControlPlane, "node-1")
	c.startProvider(t, hub, "--settle-period=0s", "--resync-period=2s")
	hub.StartManager(t, "--leader-elect=false")
	apply(t, hub, strings.NewReplacer("10.0.0.0/24", hub.Subnet().String(), "loadBalancers: 5", "loadBalancers: 1").Replace(c.fill(readFile(t, "../examples/tenant-class.yaml"))))
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "prod-eu"}}
	kubetest.StartProcess(t, testkit.Command{Name: "agent", Path: kubetest.Build(t, "cmd/fairlead"), Args: []string{
		"agent", "--kubeconfig=" + hub.KubeconfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount),
		"--hub-kubeconfig=" + hub.KubeconfigFor(t, tenant.Name, v1alpha1.AgentServiceAccount), "--hub-namespace=" + tenant.Name,
	}})
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeLoadBalancer, LoadBalancerClass: new("fairlead.dev/nlb"), Ports: []corev1.ServicePort{{Port: 80}},
	}}
	waitForMessage := func(text string) {
		t.Helper()
		kubetest.Wait(t, hub.API, s, "to report "+text, func(s *corev1.Service) error {
			if got := fmt.Sprint(s.Status.Conditions); !strings.Contains(got, text) || strings.Contains(got, networkKind) {
				return fmt.Errorf("got conditions %s", got)
			}
			return nil
		})
	}

	c.set(func() { c.reject = map[string]string{"CreateLoadBalancer": "TooManyLoadBalancers"} })
	hub.Create(t, s)
	waitForMessage("cannot be provisioned; ask the hub administrator")
	c.set(func() { c.reject = nil })
	kubetest.Wait(t, hub.API, s, "to have the load balancer's name", func(s *corev1.Service) error {
		if in := s.Status.LoadBalancer.Ingress; len(in) != 1 || !strings.HasSuffix(in[0].Hostname, ".elb.amazonaws.com") {
			return fmt.Errorf("got status %+v", s.Status)
		}
		return nil
	})
	id := values(c.admin(elbV2, "DescribeLoadBalancers", ""), "LoadBalancerArn")[0]
	waitForAWS := func(port string, targets ...string) {
		t.Helper()
		poll.Eventually(t, kubetest.Timeout, fmt.Sprintf("port %s to forward to %v", port, targets), func(context.Context) error {
			listeners := c.admin(elbV2, "DescribeListeners", "LoadBalancerArn=%s", id)
			if got := values(listeners, "Port"); !slices.Equal(got, []string{port}) {
				return fmt.Errorf("got ports %v", got)
			}
			var got []string
			c.set(func() { // The provider may have deleted the target group.
				_, health := c.query(elbV2, "DescribeTargetHealth", "TargetGroupArn="+values(listeners, "TargetGroupArn")[0])
				got = values(health, "Id")
			})
			if !slices.Equal(got, targets) {
				return fmt.Errorf("got targets %v", got)
			}
			return nil
		})
	}
	node := hub.Nodes()[0].Address.String()
	waitForAWS("80", node)
	if got, want := c.sent("CreateTargetGroup")[0].Get("Port"), fmt.Sprint(s.Spec.Ports[0].NodePort); got != want {
		t.Errorf("got target port %s, want the node port %s", got, want)
	}

	kubetest.Update(t, hub.API, s, func(s *corev1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"192.0.2.0/24"} })
	waitForAWS("80")
	waitForMessage("spec.loadBalancerSourceRanges: the provider does not support source ranges")
	kubetest.Update(t, hub.API, s, func(s *corev1.Service) { s.Spec.LoadBalancerSourceRanges, s.Spec.Ports[0].Port = nil, 8080 })
	waitForAWS("8080", node)
	kubetest.Update(t, hub.API, tenant, func(o *v1alpha1.Tenant) { o.Spec.TargetCIDRs = []string{"10.0.0.0/24"} })
	waitForAWS("8080")

	// A tenant can also write LoadBalancers directly.
	forged := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: tenant.Name, Name: "forged"}, Spec: clusterv1.LoadBalancerSpec{
		ClassName: "nlb", ClusterName: "other", Endpoint: &clusterv1.Endpoint{Host: "10.0.0.5", Port: 80}, Ports: []clusterv1.Port{{Port: 80}},
	}}
	hub.Create(t, forged)
	kubetest.Wait(t, hub.API, forged, "to exceed the quota", func(l *clusterv1.LoadBalancer) error {
		return kubetest.CheckCondition(l.Status.Conditions, clusterv1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonQuotaExceeded)
	})
	kubetest.Update(t, hub.API, tenant, func(o *v1alpha1.Tenant) { o.Spec.Quota = nil })
	nlb := &api.AWSNetworkLoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: forged.Namespace, Name: forged.Name}}
	kubetest.Wait(t, hub.API, nlb, "to ignore the tenant's endpoint and Cluster", func(o *api.AWSNetworkLoadBalancer) error {
		if e := o.Spec.Endpoint; e == nil || !strings.HasSuffix(e.Host, ".elb.amazonaws.com") || o.Labels[clusterv1.ClusterNameLabel] != "" {
			return fmt.Errorf("got endpoint %v and labels %v", e, o.Labels)
		}
		return nil
	})

	for _, o := range []client.Object{s, forged} {
		hub.Delete(t, o)
	}
	poll.True(t, kubetest.Timeout, "AWS to have no resources", func() bool { return len(c.resources()) == 0 })
}
