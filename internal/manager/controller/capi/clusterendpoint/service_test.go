package clusterendpoint

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// service returns a Service named api with TCP ports named p<number>.
func service(kind corev1.ServiceType, ports ...int32) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: "api"}, Spec: corev1.ServiceSpec{Type: kind}}
	for _, p := range ports {
		s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Name: fmt.Sprintf("p%d", p), Port: p, Protocol: corev1.ProtocolTCP})
	}
	return s
}

// ingress sets the Service's load balancer status. Each host has the form hostname=IP, and both
// parts are optional.
func ingress(s *corev1.Service, hosts ...string) *corev1.Service {
	s.Status.LoadBalancer.Ingress = nil
	for _, h := range hosts {
		name, address, _ := strings.Cut(h, "=")
		s.Status.LoadBalancer.Ingress = append(s.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{Hostname: name, IP: address})
	}
	return s
}

func byService(port *intstr.IntOrString) *clusterv1.ClusterEndpoint {
	e := endpointAt("mine", key.Name, "")
	e.Spec.Port, e.Spec.ServiceRef = 0, &clusterv1.ServiceReference{Name: "api", Port: port}
	return e
}

func TestResolveService(t *testing.T) {
	const balanced, inside = corev1.ServiceTypeLoadBalancer, corev1.ServiceTypeClusterIP
	with := func(s *corev1.Service, change func(*corev1.Service)) *corev1.Service { change(s); return s }
	named, numbered := intstr.FromString("p443"), intstr.FromInt32(6443)
	none, quoted := intstr.FromInt32(80), intstr.FromString("443")
	var many []int32
	for p := range int32(1000) {
		many = append(many, p+1)
	}
	for name, c := range map[string]struct {
		service *corev1.Service
		port    *intstr.IntOrString
		has     string
		// want is the expected endpoint, or the reason of the expected problem.
		want     string
		wantText []string
	}{
		"hostname only":                  {ingress(service(balanced, 6443), "lb.example.com"), nil, "", "lb.example.com:6443", []string{"the load balancer address of Service api"}},
		"IPv4 address":                   {ingress(service(balanced, 6443), "=192.0.2.7"), nil, "", "192.0.2.7:6443", nil},
		"IPv6 address":                   {ingress(service(balanced, 6443), "=fd00::7"), nil, "", "[fd00::7]:6443", nil},
		"hostname is preferred":          {ingress(service(balanced, 6443), "lb.example.com=192.0.2.7"), nil, "", "lb.example.com:6443", nil},
		"the first of several":           {ingress(service(balanced, 6443), "=192.0.2.7", "=192.0.2.8"), nil, "", "192.0.2.7:6443", nil},
		"current endpoint is preferred":  {ingress(service(balanced, 6443), "=192.0.2.7", "lb.example.com=192.0.2.8"), nil, "192.0.2.8:6443", "192.0.2.8:6443", nil},
		"current host with another port": {ingress(service(balanced, 6443), "=192.0.2.7", "=192.0.2.8"), nil, "192.0.2.8:443", "192.0.2.7:6443", nil},
		"no ingress":                     {service(balanced, 6443), nil, "", clusterv1.ReasonServicePending, []string{"Service api", "status.loadBalancer.ingress", "check the Service's events"}},
		"no ingress, with class":         {with(service(balanced, 6443), func(s *corev1.Service) { s.Spec.LoadBalancerClass = new("fairlead.dev/lb") }), nil, "", clusterv1.ReasonServicePending, []string{"loadBalancerClass fairlead.dev/lb"}},
		"empty ingress":                  {ingress(service(balanced, 6443), ""), nil, "", clusterv1.ReasonServicePending, nil},
		"being deleted":                  {with(ingress(service(balanced, 6443), "=192.0.2.7"), func(s *corev1.Service) { s.DeletionTimestamp = &metav1.Time{} }), nil, "", clusterv1.ReasonServiceNotFound, []string{"being deleted"}},
		"a cluster IP":                   {with(service(inside, 6443), func(s *corev1.Service) { s.Spec.ClusterIP = "10.96.0.7" }), nil, "", "10.96.0.7:6443", []string{"not reachable from outside"}},
		"a cluster IP, without a type":   {with(service("", 6443), func(s *corev1.Service) { s.Spec.ClusterIP = "10.96.0.7" }), nil, "", "10.96.0.7:6443", nil},
		"secondary cluster IP": {with(service(inside, 6443), func(s *corev1.Service) {
			s.Spec.ClusterIP, s.Spec.ClusterIPs = "10.96.0.7", []string{"10.96.0.7", "fd00::7"}
		}), nil, "[fd00::7]:6443", "[fd00::7]:6443", nil},
		"no cluster IP yet":              {service(inside, 6443), nil, "", clusterv1.ReasonServicePending, []string{"no cluster IP"}},
		"headless":                       {with(service(inside, 6443), func(s *corev1.Service) { s.Spec.ClusterIP = corev1.ClusterIPNone }), nil, "", clusterv1.ReasonServiceNotSupported, []string{"headless", "type LoadBalancer"}},
		"type NodePort":                  {with(service(corev1.ServiceTypeNodePort, 6443), func(s *corev1.Service) { s.Spec.ClusterIP = "10.96.0.7" }), nil, "", clusterv1.ReasonServiceNotSupported, []string{"NodePort", "type LoadBalancer", "spec.host"}},
		"type ExternalName":              {with(service(corev1.ServiceTypeExternalName, 6443), func(s *corev1.Service) { s.Spec.ExternalName = "else.example.com" }), nil, "", clusterv1.ReasonServiceNotSupported, []string{"set spec.host to that DNS name", "else.example.com"}},
		"a port by name":                 {ingress(service(balanced, 6443, 443), "=192.0.2.7"), &named, "", "192.0.2.7:443", nil},
		"a port by number":               {ingress(service(balanced, 443, 6443), "=192.0.2.7"), &numbered, "", "192.0.2.7:6443", nil},
		"unknown port":                   {ingress(service(balanced, 443, 6443), "=192.0.2.7"), &none, "", clusterv1.ReasonServicePortNotFound, []string{"no TCP port 80", "p443 443, p6443 6443"}},
		"a number in quotes":             {ingress(service(balanced, 443), "=192.0.2.7"), &quoted, "", clusterv1.ReasonServicePortNotFound, []string{`no TCP port named "443"`, "without quotes"}},
		"several ports, none selected":   {ingress(service(balanced, 443, 6443), "=192.0.2.7"), nil, "", clusterv1.ReasonServicePortNotFound, []string{"several TCP ports", "spec.serviceRef.port", "p443 443, p6443 6443"}},
		"a thousand ports":               {ingress(service(balanced, many...), "=192.0.2.7"), nil, "", clusterv1.ReasonServicePortNotFound, []string{"p8 8, …"}},
		"port problem is reported first": {service(balanced, 443, 6443), nil, "", clusterv1.ReasonServicePortNotFound, nil},
		"one TCP and one UDP port":       {with(ingress(service(balanced, 443, 53), "=192.0.2.7"), func(s *corev1.Service) { s.Spec.Ports[1].Protocol = corev1.ProtocolUDP }), nil, "", "192.0.2.7:443", nil},
		"only UDP":                       {with(ingress(service(balanced, 443), "=192.0.2.7"), func(s *corev1.Service) { s.Spec.Ports[0].Protocol = corev1.ProtocolUDP }), nil, "", clusterv1.ReasonServicePortNotFound, []string{"no TCP port"}},
	} {
		t.Run(name, func(t *testing.T) {
			var currentEndpoint rules.HostPort
			if c.has != "" {
				var err error
				if currentEndpoint, err = rules.Parse(c.has); err != nil {
					t.Fatal(err)
				}
			}
			got := resolveService(c.service, byService(c.port).Spec.ServiceRef, currentEndpoint)
			is, message := got.String(), got.note
			if got.problem != nil {
				is, message = got.problem.Reason, got.problem.Message
				if !strings.Contains(message, ": ") || len(message) > 400 || !got.IsEmpty() {
					t.Errorf("got message %q and endpoint %s, want a short message with a fix and no endpoint", message, got)
				}
			}
			if is != c.want {
				t.Errorf("got %s, want %s: %s", is, c.want, message)
			}
			for _, wantText := range c.wantText {
				if !strings.Contains(message, wantText) {
					t.Errorf("message %q does not contain %q", message, wantText)
				}
			}
		})
	}
}

func endpointStatus(t *testing.T, cl client.Client) (metav1.Condition, string) {
	t.Helper()
	e := &clusterv1.ClusterEndpoint{}
	if err := cl.Get(t.Context(), client.ObjectKey{Namespace: key.Namespace, Name: "mine"}, e); err != nil {
		t.Fatal(err)
	}
	c := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
	if c == nil {
		t.Fatalf("Surfaced condition is missing: %+v", e.Status)
	}
	return *c, rules.HostPort{Host: e.Status.Host, Port: e.Status.Port}.String()
}

// The ClusterEndpoint's status follows every change to the Service, but the Cluster's endpoint does
// not change once clients use it.
func TestEndpointTracksService(t *testing.T) {
	allowed := true
	s, lbRef := service(corev1.ServiceTypeLoadBalancer, 6443), newLoadBalancer(lbName, programmed)
	r, cl := newTestReconciler(t, interceptor.Funcs{Get: func(ctx context.Context, c client.WithWatch, k client.ObjectKey, o client.Object, opts ...client.GetOption) error {
		if _, ok := o.(*corev1.Service); ok && !allowed {
			return apierrors.NewForbidden(schema.GroupResource{Resource: "services"}, k.Name, errors.New("no"))
		}
		return c.Get(ctx, k, o, opts...)
	}}, clusterWith("", 0, withLBName), byService(nil), lbRef)
	step := func(name, cluster, surfaced, at string, wantText ...string) {
		t.Helper()
		requeue := settle(t, r).RequeueAfter
		c, reached := endpointStatus(t, cl)
		if got := summarize(t, cl)[0]; got != "Cluster "+cluster || string(c.Status)+"/"+c.Reason != surfaced || reached != at {
			t.Errorf("%s: got %s, condition %s/%s %q, resolved address %s", name, got, c.Status, c.Reason, c.Message, reached)
		}
		for _, text := range wantText {
			if !strings.Contains(c.Message, text) {
				t.Errorf("%s: message %q does not contain %q", name, c.Message, text)
			}
		}
		if requeue <= 0 || requeue > serviceResyncInterval {
			t.Errorf("%s: unexpected RequeueAfter %s", name, requeue)
		}
	}
	moves := func(hosts ...string) {
		t.Helper()
		if err := cl.Status().Update(t.Context(), ingress(s, hosts...)); err != nil {
			t.Fatal(err)
		}
	}
	step("no Service", "-", "False/ServiceNotFound", ":0", "Service api")
	if err := cl.Create(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	step("no address", "-", "False/ServicePending", ":0", "Service api")
	moves("=192.0.2.20")
	step("address assigned", "192.0.2.20:6443", "True/Surfaced", "192.0.2.20:6443", "Service api")
	moves("=192.0.2.21")
	step("address changed before use", "192.0.2.21:6443", "True/Surfaced", "192.0.2.21:6443")
	if err := cl.Create(t.Context(), kubeconfig()); err != nil {
		t.Fatal(err)
	}
	moves("=192.0.2.22", "=192.0.2.21")
	step("address added while in use", "192.0.2.21:6443", "True/Surfaced", "192.0.2.21:6443")
	moves("=192.0.2.22")
	step("address changed while in use", "192.0.2.21:6443", "False/EndpointConflict", "192.0.2.22:6443", "192.0.2.21:6443", "192.0.2.22:6443")
	allowed = false
	step("read forbidden", "192.0.2.21:6443", "False/Forbidden", ":0", "add cluster-api to the Helm value permissions", "keeps 192.0.2.21:6443")
	allowed = true
	if err := cl.Delete(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	step("deleted", "192.0.2.21:6443", "False/ServiceNotFound", ":0", "keeps 192.0.2.21:6443")
	update(t, cl, clusterWith("", 0), key, clearEndpoint)
	step("Service deleted and Cluster endpoint cleared", "192.0.2.21:6443", "False/ServiceNotFound", ":0", "keeps 192.0.2.21:6443")
	update(t, cl, &clusterv1.ClusterEndpoint{}, client.ObjectKey{Namespace: key.Namespace, Name: "mine"}, func(e *clusterv1.ClusterEndpoint) {
		e.Spec.Host, e.Spec.Port, e.Spec.ServiceRef = "192.0.2.21", 6443, nil
	})
	if requeue := settle(t, r).RequeueAfter; requeue != 0 {
		t.Errorf("RequeueAfter = %s without a serviceRef, want 0", requeue)
	}
	if c, reached := endpointStatus(t, cl); c.Status != metav1.ConditionTrue || reached != ":0" {
		t.Errorf("got condition %+v and resolved address %s, want True and none", c, reached)
	}
}

// A user-created ClusterEndpoint already has the Cluster's name, but refers to a missing Service.
// The controller must generate its own ClusterEndpoint under a different name.
func TestGeneratedEndpointWithUnresolvedService(t *testing.T) {
	e := byService(nil)
	e.Name = key.Name
	r, cl := newTestReconciler(t, interceptor.Funcs{}, clusterWith("api.example.com", 6443), e)
	settle(t, r)
	checkSummary(t, cl, "Cluster api.example.com:6443", "ClusterEndpoint -", "ClusterEndpoint api.example.com:6443 from Cluster of Cluster")
	if err := cl.Create(t.Context(), ingress(service(corev1.ServiceTypeLoadBalancer, 6443), "API.example.com")); err != nil {
		t.Fatal(err)
	}
	settle(t, r)
	checkSummary(t, cl, "Cluster api.example.com:6443", "ClusterEndpoint -")
}

func TestGeneratedEndpointDropsServiceRef(t *testing.T) {
	s := ingress(service(corev1.ServiceTypeLoadBalancer, 6443), "=192.0.2.20")
	r, cl := newTestReconciler(t, interceptor.Funcs{}, clusterWith("api.example.com", 6443), s)
	settle(t, r)
	refer := func(e *clusterv1.ClusterEndpoint) {
		e.Spec.Host, e.Spec.Port, e.Spec.ServiceRef = "", 0, byService(nil).Spec.ServiceRef
	}
	update(t, cl, &clusterv1.ClusterEndpoint{}, key, refer)
	settle(t, r)
	checkSummary(t, cl, "Cluster api.example.com:6443", "ClusterEndpoint api.example.com:6443 from Cluster of Cluster")
	e := &clusterv1.ClusterEndpoint{}
	if err := cl.Get(t.Context(), key, e); err != nil || e.Spec.ServiceRef != nil || e.Status.Host != "" {
		t.Errorf("%+v, %+v: %v", e.Spec, e.Status, err)
	}
	update(t, cl, &clusterv1.ClusterEndpoint{}, key, refer)
	update(t, cl, clusterWith("", 0), key, clearEndpoint)
	settle(t, r)
	checkSummary(t, cl, "Cluster -")
}

// Polling slows down while a problem persists, and the backoff resets when the problem changes.
func TestServicePollBackoff(t *testing.T) {
	s := service(corev1.ServiceTypeLoadBalancer, 6443)
	r, cl := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0), byService(nil))
	step := func(name string, age, least, most time.Duration) {
		t.Helper()
		if at, ok := r.lastResolved[key]["mine"]; ok {
			at.since = at.since.Add(-age)
			r.lastResolved[key]["mine"] = at
		}
		if requeue := settle(t, r).RequeueAfter; requeue < least || requeue > most {
			t.Errorf("%s: unexpected RequeueAfter %s", name, requeue)
		}
	}
	step("new problem", 0, minServiceRetry, minServiceRetry)
	step("after a minute", time.Minute, 15*time.Second, 16*time.Second)
	step("after an hour", time.Hour, maxServiceRetry, maxServiceRetry)
	if err := cl.Create(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	step("different problem", 0, minServiceRetry, minServiceRetry)
	if err := cl.Status().Update(t.Context(), ingress(s, "=192.0.2.20")); err != nil {
		t.Fatal(err)
	}
	step("resolved", 0, serviceResyncInterval, serviceResyncInterval)
	if err := cl.Delete(t.Context(), clusterWith("", 0)); err != nil {
		t.Fatal(err)
	}
	step("Cluster deleted", 0, 0, 0)
	if len(r.lastResolved) > 0 {
		t.Errorf("state remains after the Cluster was deleted: %+v", r.lastResolved)
	}
}

func TestMapService(t *testing.T) {
	elsewhere := byService(nil)
	elsewhere.Namespace = "other"
	other := byService(nil)
	other.Name, other.Spec.Cluster, other.Spec.ServiceRef.Name = "other", "other", "other"
	r, _ := newTestReconciler(t, interceptor.Funcs{}, byService(nil), elsewhere, other, endpointAt("host", "third", "api.example.com"))
	s := service(corev1.ServiceTypeLoadBalancer, 6443)
	if got := r.MapService(t.Context(), s); len(got) != 1 || got[0] != (reconcile.Request{NamespacedName: key}) {
		t.Errorf("%+v", got)
	}
	annotated := s.DeepCopy()
	annotated.Annotations = map[string]string{"a": "b"}
	if ServiceChanged.Update(event.UpdateEvent{ObjectOld: s, ObjectNew: annotated}) {
		t.Error("an annotation change triggered a reconcile")
	}
	if !ServiceChanged.Update(event.UpdateEvent{ObjectOld: s, ObjectNew: ingress(s.DeepCopy(), "=192.0.2.20")}) {
		t.Error("an address change did not trigger a reconcile")
	}
}
