package manager_test

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newServiceClass returns a class that uses Services of the given type as its backend.
func (h *hub) newServiceClass(kind string) *v1alpha1.LoadBalancerClass {
	s := &v1alpha1.ClassService{Type: kind, Annotations: map[string]string{"example.com/scheme": "internal"}, Labels: map[string]string{"tier": "gold"}}
	if kind == "LoadBalancer" {
		s.LoadBalancerClass = "example.com/theirs"
	}
	return &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.LoadBalancerClassSpec{Service: s}}
}

func (h *hub) service(name string) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: name}}
}

// setIngress sets the Service's load balancer status, as a cloud controller would.
func (h *hub) setIngress(s *corev1.Service, ingress ...corev1.LoadBalancerIngress) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, s, "to exist", func(s *corev1.Service) error {
		s.Status.LoadBalancer.Ingress = ingress
		return h.API.Status().Update(h.t.Context(), s)
	})
}

// waitForEndpointSlices waits until the Service has exactly the given sorted endpoints, such as
// "10.0.0.1 ready serving".
func (h *hub) waitForEndpointSlices(service string, want ...string) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, "endpoints of "+service, func(ctx context.Context) error {
		list := &discoveryv1.EndpointSliceList{}
		if err := h.API.List(ctx, list, client.InNamespace(h.name), client.MatchingLabels{discoveryv1.LabelServiceName: service}); err != nil {
			return err
		}
		var got []string
		for _, s := range list.Items {
			if s.Labels[discoveryv1.LabelManagedBy] != "fairlead" {
				return fmt.Errorf("managed by %q", s.Labels[discoveryv1.LabelManagedBy])
			}
			for _, e := range s.Endpoints {
				got = append(got, e.Addresses[0]+formatEndpointConditions(e.Conditions))
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("%q", got)
		}
		return nil
	})
}

func formatEndpointConditions(c discoveryv1.EndpointConditions) string {
	out := ""
	for _, x := range []struct {
		is   *bool
		name string
	}{{c.Ready, " ready"}, {c.Serving, " serving"}, {c.Terminating, " terminating"}} {
		if *x.is {
			out += x.name
		}
	}
	return out
}

// testServiceBackend checks that a class with spec.service creates a selectorless Service and
// EndpointSlices in the hub, and that the LoadBalancer reports the Service's address.
func testServiceBackend(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newServiceClass("LoadBalancer"))
	h.createTenant()
	group := h.newTargetGroup("10.0.0.1", "10.0.0.2", "127.0.0.1", "192.0.2.1")
	h.Create(h.t, group)
	kubetest.Wait(h.t, h.API, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, "Accepted", func(c *v1alpha1.LoadBalancerClass) error {
		return checkCondition(c.Status.Conditions, "Accepted=True")
	})
	l := h.newLoadBalancer("web", 80)
	l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Name: "dns", Port: 53, Protocol: clusterv1.ProtocolUDP, TargetPort: 30053})
	l.Spec.SourceRanges = []string{"198.51.100.0/24"}
	l.Labels = map[string]string{"tier": "mine", "team": "mine"}
	l.Annotations["example.com/scheme"], l.Annotations["example.com/bandwidth"] = "internet-facing", "all"
	h.Create(h.t, l)
	h.waitFor(l, "Accepted=True", "AddressAllocated=False/WaitingForService", "Programmed=False/Pending", "Ready=False/WaitingForService")
	s := h.service("web")
	kubetest.Wait(h.t, h.API, s, "to match the class", func(s *corev1.Service) error {
		if s.Spec.Selector != nil || *s.Spec.LoadBalancerClass != "example.com/theirs" || s.Annotations["example.com/scheme"] != "internal" || s.Labels["tier"] != "gold" ||
			fmt.Sprint(s.Spec.LoadBalancerSourceRanges) != "[198.51.100.0/24]" || len(s.Spec.Ports) != 2 || s.Spec.Ports[1].Name != "dns" {
			return fmt.Errorf("%+v %+v", s.ObjectMeta, s.Spec)
		}
		return nil
	})
	if s.Annotations["example.com/bandwidth"] != "" || s.Labels["team"] != "" {
		h.t.Errorf("the tenant's labels or annotations were copied to the Service: %v %v", s.Labels, s.Annotations)
	}
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving", "10.0.0.2 ready serving")

	refusal := "example.com/NoSuchPort"
	mode := corev1.LoadBalancerIPModeVIP
	h.setIngress(s, corev1.LoadBalancerIngress{IP: "203.0.113.7", IPMode: &mode, Ports: []corev1.PortStatus{{Port: 53, Protocol: "UDP", Error: &refusal}}}, corev1.LoadBalancerIngress{Hostname: "web.lb.example.com"})
	h.waitFor(l, "AddressAllocated=True", "Programmed=True", "Ready=True", "Degraded=True/PartiallyServed")
	if got := fmt.Sprint(l.Status.Addresses); got != "[{IP 203.0.113.7 IPv4 } {Hostname web.lb.example.com  }]" || l.Status.Ports[1].Error != refusal && l.Status.Ports[0].Error != refusal {
		h.t.Errorf("%s %+v", got, l.Status.Ports)
	}
	h.setIngress(s, corev1.LoadBalancerIngress{IP: "203.0.113.7"})
	h.waitFor(l, "Ready=True", "Degraded=True/TargetNotAllowed")

	// The endpoints' conditions must reflect each change: one target becomes unready, the other
	// starts draining, and finally all are disabled.
	h.update(group, func(o client.Object) {
		g := o.(*v1alpha1.TargetGroup)
		no := false
		g.Spec.Targets = g.Spec.Targets[:2]
		g.Spec.Targets[0].Ready = &no
	})
	h.waitForEndpointSlices("web", "10.0.0.1", "10.0.0.2 ready serving")
	h.waitFor(l, "Degraded=False")
	h.update(group, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[1].State = v1alpha1.TargetDraining })
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving", "10.0.0.2 serving terminating")
	h.update(group, func(o client.Object) { o.SetAnnotations(map[string]string{clusterv1.DisabledAnnotation: ""}) })
	h.waitForEndpointSlices("web", "10.0.0.1 terminating", "10.0.0.2 serving terminating")
	h.waitFor(l, "Degraded=True/NoTargets", "Programmed=True")
	h.update(group, func(o client.Object) {
		o.SetAnnotations(nil)
		o.(*v1alpha1.TargetGroup).Spec.Targets[1].State = ""
		o.(*v1alpha1.TargetGroup).Spec.Targets[0].Ready = nil
	})

	h.testServiceDrift(s, l)

	// A restarted manager reuses the Service and its EndpointSlices.
	stop()
	writes := h.recordWrites()
	h.startManager(app.LeaderElection{})
	h.update(l, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.Ports = o.(*clusterv1.LoadBalancer).Spec.Ports[:1]
	})
	h.waitFor(l, "Programmed=True")
	for _, w := range writes() {
		if w.Namespace == h.name && w.Verb == "create" && (w.Resource == "services" || w.Resource == "endpointslices") {
			h.t.Errorf("the restarted manager created %s %s", w.Resource, w.Name)
		}
	}

	// A deleted LoadBalancer remains until its Service's finalizers are removed.
	h.update(s, func(o client.Object) {
		o.SetFinalizers([]string{"service.kubernetes.io/load-balancer-cleanup"})
	})
	h.Delete(h.t, l)
	kubetest.Wait(h.t, h.API, l, "waiting for its Service", func(l *clusterv1.LoadBalancer) error {
		return checkCondition(l.Status.Conditions, "Ready=False/Deleting")
	})
	kubetest.Wait(h.t, h.API, s, "deleted", func(s *corev1.Service) error {
		if s.DeletionTimestamp == nil {
			return errors.New("not yet")
		}
		return nil
	})
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving", "10.0.0.2 ready serving")
	h.update(s, func(o client.Object) { o.SetFinalizers(nil) })
	h.WaitDeleted(h.t, l)
	h.waitForEndpointSlices("web")
}

// testServiceDrift checks that the manager reverts changes to the Service fields that it owns,
// keeps other changes, and recreates a deleted Service.
func (h *hub) testServiceDrift(s *corev1.Service, l *clusterv1.LoadBalancer) {
	h.t.Helper()
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving", "10.0.0.2 ready serving")
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	port := int32(0)
	h.update(s, func(o client.Object) {
		s.Spec.Selector = map[string]string{"app": "theirs"}
		s.Annotations["example.com/theirs"] = "kept"
		delete(s.Labels, v1alpha1.LabelLoadBalancerName)
		port = s.Spec.Ports[0].NodePort
	})
	right := func(s *corev1.Service) error {
		if s.Spec.Selector != nil || s.Annotations["example.com/theirs"] != "kept" || s.Labels[v1alpha1.LabelLoadBalancerName] != "web" || s.Spec.Ports[0].NodePort != port {
			return fmt.Errorf("%+v %+v", s.ObjectMeta, s.Spec)
		}
		return nil
	}
	kubetest.Wait(h.t, h.API, s, "restored", right)
	h.update(class, func(o client.Object) {
		o.(*v1alpha1.LoadBalancerClass).Spec.Service.Annotations = map[string]string{"example.com/other": "x"}
	})
	kubetest.Wait(h.t, h.API, s, "to match the updated class", func(s *corev1.Service) error {
		if _, old := s.Annotations["example.com/scheme"]; old || s.Annotations["example.com/other"] != "x" {
			return fmt.Errorf("%v", s.Annotations)
		}
		return right(s)
	})
	uid := s.UID
	h.Delete(h.t, s)
	h.waitFor(l, "AddressAllocated=False/WaitingForService", "Ready=False/WaitingForService")
	kubetest.Wait(h.t, h.API, s, "recreated", func(s *corev1.Service) error {
		if s.UID == uid {
			return errors.New("not yet")
		}
		return nil
	})
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving", "10.0.0.2 ready serving")
	h.setIngress(s, corev1.LoadBalancerIngress{IP: "203.0.113.8"})
	h.waitFor(l, "Programmed=True", "Ready=True", "Degraded=False")
}
