//go:build long

package install_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	tenantName = "prod-eu"
	proxyName  = "edge-1"
)

// TestInstall installs a hub, a tenant cluster and a proxy from config/ and exposes a Service.
func TestInstall(t *testing.T) {
	t.Parallel() // TestCredentialRenewal mostly waits.
	hub, tenant := start(t, "hub"), start(t, "tenant")
	forHub, forTenant, forHosts := render(t, "default"), render(t, "agent"), render(t, "proxy-remote")
	hub.apply(t, forHub)
	hub.apply(t, forHosts)
	tenant.apply(t, forTenant)
	managerKey, managerPod := template(t, forHub, "Deployment")
	agentKey, agentPod := template(t, forTenant, "Deployment")
	hosts, proxyPod := template(t, forHosts, "DaemonSet")
	hub.checkPodAdmitted(t, managerKey.Namespace, managerPod)
	tenant.checkPodAdmitted(t, agentKey.Namespace, agentPod)
	hub.checkPodAdmitted(t, hosts.Namespace, proxyPod)
	hub.waitForPods(t, managerKey)
	tenant.waitForPods(t, agentKey)

	address := func(c *cluster, last byte) netip.Addr {
		a := c.Subnet().Addr().As4()
		a[3] = last
		return netip.AddrFrom4(a)
	}
	// pod returns an environment that authenticates as the Pod's ServiceAccount.
	pod := func(c *cluster, key types.NamespacedName, p corev1.PodTemplateSpec) []string {
		path, err := c.ServiceAccountKubeconfig(t.Context(), key.Namespace, p.Spec.ServiceAccountName)
		if err != nil {
			t.Fatal(err)
		}
		return []string{"KUBECONFIG=" + path}
	}
	managers := []*localContainer{
		runContainer(t, "manager-1", managerPod, address(hub, 201), pod(hub, managerKey, managerPod)),
		runContainer(t, "manager-2", managerPod, address(hub, 202), pod(hub, managerKey, managerPod)),
	}
	if _, err := tenant.StartNodes(t.Context(), []testkit.NodeSpec{{Name: "node-1"}}); err != nil {
		t.Fatal(err)
	}
	tenant.create(t, webDeployment)
	served := address(hub, 100)
	hub.create(t, `{apiVersion: fairlead.dev/v1alpha1, kind: AddressPool, metadata: {name: public}, spec: {ranges: [`+served.String()+`/32]}}`)
	hub.create(t, `{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: edge}, spec: {proxy: {pool: edge, announce: None}, addressPools: [public]}}`)
	hub.create(t, `{apiVersion: fairlead.dev/v1alpha1, kind: Tenant, metadata: {name: `+tenantName+`}, spec: {defaultClass: edge, targetCIDRs: ["`+tenant.Subnet().String()+`"]}}`)
	agentInHub := hub.KubeconfigFor(t, tenantName, "fairlead-agent")
	agents := []*localContainer{
		runContainer(t, "agent-1", agentPod, address(tenant, 201), pod(tenant, agentKey, agentPod), "/etc/fairlead/hub/kubeconfig", agentInHub),
		runContainer(t, "agent-2", agentPod, address(tenant, 202), pod(tenant, agentKey, agentPod), "/etc/fairlead/hub/kubeconfig", agentInHub),
	}
	// Use the builtin data plane on loopback, because nftables would need a network namespace.
	proxy := runContainer(t, proxyName, proxyPod, address(hub, 203), nil,
		"$(HOST_IPS)", address(hub, 203).String(),
		"$(NODE_NAME)", proxyName, "$(HOST_IP)", address(hub, 203).String(), "$(ZONE)", "", "--dataplane=nftables", "--dataplane=builtin",
		"/etc/fairlead/hub.kubeconfig", hub.account(t, "fairlead-proxies", proxyName), "/var/lib/fairlead", t.TempDir(), "=720h", "=0")
	all := append(append([]*localContainer{proxy}, managers...), agents...)
	for _, p := range all {
		p.probe(t)
	}

	// The agent's propagation latency metric ignores Services that existed before it started. Wait
	// until the agent has handled a throwaway Service, so that the next one is measured.
	tenant.create(t, `{apiVersion: v1, kind: Service, metadata: {name: first, namespace: default}, spec: {type: LoadBalancer, loadBalancerClass: fairlead.dev/nowhere, ports: [{port: 8080}]}}`)
	tenant.waitForService(t, "first", checkHasConditions)

	tenant.create(t, service("web"))
	web := tenant.waitForServicePort(t, "web", 8080)
	if web.Status.LoadBalancer.Ingress[0].IP != served.String() {
		t.Errorf("got ingress IP %s, want %s", web.Status.LoadBalancer.Ingress[0].IP, served)
	}
	patch := client.MergeFrom(web.DeepCopy())
	web.Spec.Ports = append(web.Spec.Ports, corev1.ServicePort{Name: "admin", Port: 9090})
	if err := tenant.API.Patch(t.Context(), web, patch); err != nil {
		t.Fatal(err)
	}
	tenant.waitForServicePort(t, "web", 9090)
	// The pool has only one address, so this Service stays pending.
	tenant.create(t, service("waits"))
	tenant.waitForService(t, "waits", checkHasConditions)

	exported, of := exposition{}, map[string]string{}
	for _, p := range all {
		at := hub
		if strings.HasPrefix(p.name, "agent") {
			at = tenant
		}
		for _, name := range exported.add(t, p.metrics(t, at.metricsReaderToken(t), token(t, at.account(t, "monitoring", "stranger")))) {
			of[name] = p.container.Name
		}
	}
	for _, event := range []string{"created", "changed"} {
		if n := exported.value("fairlead_agent_propagation_duration_seconds_count", map[string]string{"tenant": tenantName, "event": event}); n != 1 {
			t.Errorf("got %v propagation samples for event %s, want 1", n, event)
		}
	}
	t.Run("systemd unit", func(t *testing.T) { testUnit(t, hub) })
	for _, p := range all {
		p.checkNoRBACErrors(t)
	}
	t.Run("queries use exported metrics", func(t *testing.T) { testQueries(t, exported) })
	t.Run("metrics are documented", func(t *testing.T) { testDocumented(t, exported, of) })
}

func checkHasConditions(s *corev1.Service) error {
	if len(s.Status.Conditions) == 0 {
		return errors.New("the Service has no conditions")
	}
	return nil
}

// webDeployment provides the ready Pod without which a Service is not programmed.
const webDeployment = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default},
  spec: {selector: {matchLabels: {app: web}},
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: any}]}}}}`

func service(name string) string {
	return `{apiVersion: v1, kind: Service, metadata: {name: ` + name + `, namespace: default}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{name: http, port: 8080}]}}`
}

// waitForPods waits until a Deployment's Pods are created. They do not need to run.
func (c *cluster) waitForPods(t *testing.T, key types.NamespacedName) {
	t.Helper()
	poll.Eventually(t, waitTimeout, key.String()+" to have its Pods", func(ctx context.Context) error {
		d := &appsv1.Deployment{}
		if err := c.API.Get(ctx, key, d); err != nil {
			return err
		}
		if d.Status.Replicas != 2 {
			return fmt.Errorf("got %d replicas, want 2: %+v", d.Status.Replicas, d.Status.Conditions)
		}
		return nil
	})
}

// waitForServicePort waits until a Service's status reports the port without an error.
func (c *cluster) waitForServicePort(t *testing.T, name string, port int32) *corev1.Service {
	t.Helper()
	return c.waitForService(t, name, func(s *corev1.Service) error {
		for _, i := range s.Status.LoadBalancer.Ingress {
			for _, p := range i.Ports {
				if p.Port == port && p.Error == nil && len(s.Status.Conditions) > 0 && s.Status.Conditions[0].Status == metav1.ConditionTrue {
					return nil
				}
			}
		}
		return fmt.Errorf("unexpected status %+v", s.Status)
	})
}

func (c *cluster) waitForService(t *testing.T, name string, check func(*corev1.Service) error) *corev1.Service {
	t.Helper()
	s := &corev1.Service{}
	poll.Eventually(t, waitTimeout, "Service "+name, func(ctx context.Context) error {
		if err := c.API.Get(ctx, types.NamespacedName{Namespace: "default", Name: name}, s); err != nil {
			return err
		}
		return check(s)
	})
	return s
}

// metricsReaderToken returns a token that is bound to the fairlead-metrics-reader ClusterRole.
func (c *cluster) metricsReaderToken(t *testing.T) string {
	t.Helper()
	kubeconfig := c.account(t, "monitoring", "prometheus")
	if err := c.API.Create(t.Context(), &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "prometheus-fairlead"},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "fairlead-metrics-reader"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: "monitoring", Name: "prometheus"}},
	}); client.IgnoreAlreadyExists(err) != nil {
		t.Fatal(err)
	}
	return token(t, kubeconfig)
}
