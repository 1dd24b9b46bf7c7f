package agent_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

func class(name string) func(*v1.Service) {
	return func(s *v1.Service) { s.Spec.LoadBalancerClass = &name }
}

func annotate(key, value string) func(*v1.Service) {
	return func(s *v1.Service) { s.Annotations[key] = value }
}

// Publishing a Service takes at most four writes: finalizer, LoadBalancer, status and event.
func TestServiceIsPublishedInFourWrites(t *testing.T) {
	w := newTestEnv(t)
	w.waitForNodes() // Its creation must not be counted below.
	w.create("first")
	w.waitForReason("first", clusterv1.ReasonProgrammed) // wait for the agent to finish starting
	count := w.countWrites()
	w.create("web", class("fairlead.dev/edge"))
	s := w.waitForPublished("web")
	if note := w.waitForReason("web", clusterv1.ReasonProgrammed); !strings.Contains(note, s.Status.LoadBalancer.Ingress[0].IP) {
		t.Errorf("unexpected event note %q", note)
	}
	if !slices.Contains(s.Finalizers, serviceclaim.Finalizer) || s.Annotations[v1alpha1.AnnotationLoadBalancer] != w.lbKey("web").Name {
		t.Errorf("finalizers %q, annotations %v", s.Finalizers, s.Annotations)
	}
	in := s.Status.LoadBalancer.Ingress[0]
	if *in.IPMode != v1.LoadBalancerIPModeProxy || len(in.Ports) != 1 || in.Ports[0].Port != 80 || in.Ports[0].Error != nil {
		t.Errorf("ingress %+v", in)
	}
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	if l.Spec.ClassName != "edge" || len(l.Spec.Ports) != 1 || l.Spec.Ports[0].TargetPort != s.Spec.Ports[0].NodePort ||
		!slices.Contains(l.Finalizers, clusterv1.Finalizer) || l.Annotations[v1alpha1.AnnotationOriginUID] != string(s.UID) {
		t.Errorf("LoadBalancer %+v", l)
	}
	if got := count.writes(); len(got) < 3 || len(got) > 4 {
		t.Errorf("unexpected number of writes (%d):%s", len(got), formatWrites(got))
	}
}

func TestUnmanagedServicesAreIgnored(t *testing.T) {
	w := newTestEnv(t)
	count := w.countWrites()
	foreign := w.create("foreign", class("example.com/theirs"), func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} })
	foreign.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1", IPMode: ptr.To(v1.LoadBalancerIPModeVIP)}}
	w.must(w.tenant.api.Status().Update(t.Context(), foreign))
	w.create("internal", func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeClusterIP })
	w.create("ours")
	w.waitForReason("ours", clusterv1.ReasonProgrammed)
	for _, x := range count.writes() {
		if strings.HasPrefix(x.Name, "foreign") || strings.HasPrefix(x.Name, "internal") {
			t.Errorf("%s %s %s", x.Verb, x.Resource, x.Name)
		}
	}
	s, err := w.get(t.Context(), "foreign")
	w.must(err)
	if len(s.Finalizers) != 1 || s.Status.LoadBalancer.Ingress[0].IP != "192.0.2.1" {
		t.Errorf("another controller's Service was modified: %+v", s)
	}
	w.patch("foreign", `{"metadata":{"finalizers":null}}`)
}

func TestNonDefaultAgentRequiresClass(t *testing.T) {
	w := newTestEnv(t)
	w.stop()
	w.filter.Unclassed = false
	w.create("unclassed")
	w.create("classed", class("fairlead.dev/edge"))
	w.start()
	w.waitForPublished("classed")
	if _, err := w.loadBalancer(t.Context(), "unclassed"); absent(err) != nil {
		t.Errorf("Service without a class got a LoadBalancer: %v", err)
	}
}

func TestServiceDeletionWaitsForLoadBalancer(t *testing.T) {
	w := newTestEnv(t)
	w.create("web")
	w.waitForPublished("web")
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = true })
	w.delete("web")
	w.waitForLBTerminating("web")
	if s, err := w.get(t.Context(), "web"); err != nil || !slices.Contains(s.Finalizers, serviceclaim.Finalizer) {
		t.Errorf("Service was released before its LoadBalancer was deleted: error %v, finalizers %q", err, s.Finalizers)
	}
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = false })
	w.waitForDeleted("web")
	// A Service with the same name can be created again.
	w.create("web")
	w.waitForPublished("web")
}

// After rapid changes of its type and class, a Service converges on its final spec.
func TestFlappingServiceConverges(t *testing.T) {
	w := newTestEnv(t)
	w.create("web")
	for range 10 {
		w.patch("web", `{"spec":{"type":"ClusterIP"}}`)
		w.patch("web", `{"spec":{"type":"LoadBalancer"}}`)
		w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/class":"gold"}}}`)
		w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/class":null}}}`)
	}
	w.eventually("the Service status to match its LoadBalancer", func(ctx context.Context) error {
		return checkServed(ctx, w, "web")
	})
	for range 10 {
		w.patch("web", `{"spec":{"type":"LoadBalancer"}}`)
		w.patch("web", `{"spec":{"type":"ClusterIP"}}`)
	}
	w.waitForReleased("web")
}

func TestBackendChangeRecreatesLoadBalancer(t *testing.T) {
	w := newTestEnv(t)
	w.createServiceClass("gold")
	w.create("web", annotate(v1alpha1.AnnotationClass, "edge"))
	old := w.waitForPublished("web").Status.LoadBalancer.Ingress[0].IP
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/class":"gold"}}}`)
	w.waitForLoadBalancer("web", "has class gold", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "gold" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	w.waitForService("web", "has another address", func(s *v1.Service) error {
		if len(s.Status.LoadBalancer.Ingress) == 0 || s.Status.LoadBalancer.Ingress[0].IP == old {
			return errors.New("not yet")
		}
		return nil
	})
	// spec.loadBalancerClass can only be changed together with the type.
	w.patch("web", `{"spec":{"type":"ClusterIP"}}`)
	w.patch("web", `{"spec":{"type":"LoadBalancer","loadBalancerClass":"example.com/theirs"}}`)
	w.waitForReleased("web")
}

func TestRejectionEmitsOneEvent(t *testing.T) {
	w := newTestEnv(t)
	w.manager.set(func(m *fakeManager) {
		m.reject["web"] = rejection{clusterv1.ConditionAddressAllocated, clusterv1.ReasonPoolExhausted, "pool public has no free address: delete a LoadBalancer"}
	})
	s := w.create("web")
	if note := w.waitForReason("web", clusterv1.ReasonPoolExhausted); !strings.Contains(note, "delete a LoadBalancer") {
		t.Errorf("unexpected event note %q", note)
	}
	// Neither a restart nor an unrelated change repeats the event.
	w.stop()
	w.start()
	w.patch("web", `{"spec":{"ports":[{"name":"http","port":81,"targetPort":8080}]}}`)
	w.waitForLoadBalancer("web", "has port 81", hasPort81)
	w.manager.set(func(m *fakeManager) { clear(m.reject) })
	w.waitForPublished("web")
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	if got := w.events(t.Context(), s); len(got) != 2 {
		t.Errorf("%d events: %+v", len(got), got)
	}
}

func TestValidationErrorIsReported(t *testing.T) {
	w := newTestEnv(t)
	count := w.countWrites()
	w.create("web", annotate(v1alpha1.AnnotationAddresses, "192.0.2.1,192.0.2.2,192.0.2.3,192.0.2.4,192.0.2.5,192.0.2.6,192.0.2.7,192.0.2.8,192.0.2.9"))
	if note := w.waitForReason("web", clusterv1.ReasonInvalid); !strings.Contains(note, v1alpha1.AnnotationAddresses) {
		t.Errorf("unexpected event note %q", note)
	}
	tries := 0
	for _, x := range count.writes() {
		if x.Resource == "loadbalancers" {
			tries++
		}
	}
	if tries > 4 {
		t.Errorf("got %d attempts to write an invalid object, want at most 4", tries)
	}
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/addresses":"192.0.2.1"}}}`)
	if s := w.waitForPublished("web"); s.Status.LoadBalancer.Ingress[0].IP != "192.0.2.1" {
		t.Errorf("%+v", s.Status)
	}
}

func TestNameConflictKeepsHubObject(t *testing.T) {
	w := newTestEnv(t)
	theirs := &clusterv1.LoadBalancer{}
	theirs.Namespace, theirs.Name = w.lbKey("web").Namespace, w.lbKey("web").Name
	w.must(w.hub.api.Create(t.Context(), theirs))
	w.create("web")
	w.waitForReason("web", feedback.ReasonNameConflict)
	w.delete("web")
	w.eventually("the Service to be deleted", func(ctx context.Context) error {
		_, err := w.get(ctx, "web")
		return absent(err)
	})
	if l, err := w.loadBalancer(t.Context(), "web"); err != nil || l.DeletionTimestamp != nil || len(l.Annotations) > 0 {
		t.Errorf("unrelated LoadBalancer was modified: %v, %+v", err, l)
	}
}
