package agent_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestTargetsMoveToAliasesAndBack(t *testing.T) {
	const own, apiServer = "10.244.9.1", "10.96.0.1"
	w := newIngressEnv(t)
	w.must(rbac.InstallTunnel(t.Context(), w.tenant.RESTConfig()))
	w.stop()
	w.tunnel = true
	w.start()
	waitForPort := func(port int32) {
		t.Helper()
		w.waitForLoadBalancer("web", fmt.Sprint("targets port ", port), func(l *clusterv1.LoadBalancer) error {
			if len(l.Spec.Ports) != 1 || l.Spec.Ports[0].TargetPort != port {
				return fmt.Errorf("got %+v", l.Spec.Ports)
			}
			return nil
		})
	}
	waitForTable := func(want string) {
		t.Helper()
		w.eventually("the aliases "+want, func(ctx context.Context) error {
			list := &v1.ConfigMapList{}
			if err := w.tenant.api.List(ctx, list, client.HasLabels{aliastable.Label}); err != nil {
				return err
			}
			open := map[int]string{}
			for index, target := range aliastable.Decode(list.Items) {
				open[index] = fmt.Sprintf("{%s %v %v}", target.Address, target.TCP, target.UDP)
			}
			if got := fmt.Sprint(open); got != want {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}

	account := &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: "default"}}
	w.must(client.IgnoreAlreadyExists(w.tenant.api.Create(t.Context(), account)))
	pod := &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: "web"},
		Spec:       v1.PodSpec{Containers: []v1.Container{{Name: "web", Image: "web"}}},
	}
	w.must(w.tenant.api.Create(t.Context(), pod))
	pod.Status.PodIP = own
	pod.Status.PodIPs = []v1.PodIP{{IP: own}}
	w.must(w.tenant.api.Status().Update(t.Context(), pod))
	nodePort := w.create("web").Spec.Ports[0].NodePort
	w.must(w.tenant.api.Create(t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "web", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{own}}, {Addresses: []string{apiServer}}},
	}))
	waitForPort(nodePort)

	t.Log("Only the Pod gets an alias, although the Tenant allows external endpoints.")
	w.updateTenant(func(tenant *v1alpha1.Tenant) {
		tenant.Spec.Tunnel = true
		tenant.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: "240.1.0.0/16"}
		meta.SetStatusCondition(&tenant.Status.Conditions,
			metav1.Condition{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionTrue, Reason: "Connected"})
	})
	waitForTable("map[2:{10.244.9.1 [8080] []}]")
	w.eventually("a TargetGroup with the alias", func(ctx context.Context) error {
		list := &v1alpha1.TargetGroupList{}
		if err := w.hub.api.List(ctx, list, client.InNamespace(w.hubNamespace), client.HasLabels{v1alpha1.LabelPods}); err != nil {
			return err
		}
		for _, g := range list.Items {
			if targets := g.Spec.Targets; len(targets) == 1 && targets[0].Addresses[0] == "240.1.0.2" && targets[0].TunneledAddress == own {
				meta.SetStatusCondition(&g.Status.Conditions,
					metav1.Condition{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionTrue, Reason: "Accepted"})
				return w.hub.api.Status().Update(ctx, &g)
			}
		}
		return fmt.Errorf("got %+v", list.Items)
	})
	waitForPort(8080)
	w.waitForCondition("web", "EndpointNotAllowed")

	t.Log("An Ingress opens its backend's port on the same alias.")
	w.create("shop", func(s *v1.Service) {
		s.Spec.Type = v1.ServiceTypeClusterIP
		s.Spec.Ports[0].TargetPort.IntVal = 9090
		s.Annotations[v1alpha1.AnnotationTargetType] = string(v1alpha1.TargetTypeNodePort)
	})
	w.must(w.tenant.api.Create(t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "shop", Labels: map[string]string{discoveryv1.LabelServiceName: "shop"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](9090)}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{own}}},
	}))
	ingress, route := w.createIngress("shop", "shop")
	waitForTable("map[2:{10.244.9.1 [8080 9090] []}]")
	podSet := hubname.PodSetPrefix(w.clusterID, "shop")
	w.waitFor(w.hub, route, "a backend with Pods", func() bool {
		return len(route.Spec.Backends) == 1 && strings.HasPrefix(route.Spec.Backends[0].Selector[v1alpha1.LabelPods], podSet)
	})
	w.must(w.tenant.api.Delete(t.Context(), ingress))
	w.waitForGone(w.tenant, ingress)

	t.Log("An agent that starts without its hub closes the alias of a deleted Pod.")
	w.stop()
	hub := w.agentHub
	w.agentHub = rest.CopyConfig(hub)
	w.agentHub.Host = "https://127.0.0.1:1"
	w.start()
	w.must(w.tenant.api.Delete(t.Context(), pod, client.GracePeriodSeconds(0)))
	waitForTable("map[]")
	w.stop()
	w.agentHub = hub
	w.start()

	w.updateTenant(func(tenant *v1alpha1.Tenant) {
		tenant.Spec.Tunnel = false
		tenant.Status.Tunnel = nil
	})
	waitForPort(nodePort)
	w.waitForGone(w.tenant, &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: aliastable.ShardName(2)}})
}
