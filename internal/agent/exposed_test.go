package agent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

func exposed(s *v1.Service) {
	s.Spec.Type = v1.ServiceTypeNodePort
	s.Annotations[v1alpha1.AnnotationExposeNodePort] = "true"
}

// waitForAddressAnnotation waits for the published-addresses annotation and returns its first
// address.
func (w *world) announced(name string) string {
	w.Helper()
	s := w.serviceThat(name, "has the published-addresses annotation", func(s *v1.Service) error {
		if s.Annotations[v1alpha1.AnnotationPublished] == "" || !meta.IsStatusConditionTrue(s.Status.Conditions, service.ConditionProgrammed) || !service.Holds(s, service.InAnnotation) {
			return fmt.Errorf("annotations %v", s.Annotations)
		}
		return nil
	})
	address, _, _ := strings.Cut(s.Annotations[v1alpha1.AnnotationPublished], ",")
	return address
}

func TestANodePortThatAsksIsServed(t *testing.T) {
	w := newWorld(t)
	w.create("first")
	w.says("first", clusterv1.ReasonProgrammed) // wait for the agent to finish starting
	count := w.count()
	w.create("quiet", func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeNodePort })
	w.create("web", exposed)
	address := w.announced("web")
	if note := w.says("web", clusterv1.ReasonProgrammed); !strings.Contains(note, address) {
		t.Errorf("unexpected event note %q", note)
	}
	s, err := w.get(t.Context(), "web")
	w.must(err)
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	if len(s.Status.LoadBalancer.Ingress) > 0 || service.Finalized(s) || l.Status.Addresses[0].Value != address || l.Spec.Ports[0].TargetPort != s.Spec.Ports[0].NodePort {
		t.Errorf("status %+v, finalizers %q, LoadBalancer %+v", s.Status, s.Finalizers, l.Spec)
	}
	if got := count.writes(); len(got) != 4 {
		t.Errorf("unexpected number of writes (%d):%s", len(got), show(got))
	}
	// Removing the annotation releases the load balancer.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":null}}}`)
	w.released("web")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"fairlead.dev/edge"}}}`)
	w.announced("web")
	w.loadBalancerThat("web", "has class edge", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "edge" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	// Changing the class recreates the LoadBalancer.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"fairlead.dev/gold"}}}`)
	w.loadBalancerThat("web", "has class gold", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "gold" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	w.announced("web")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"yes"}}}`)
	if note := w.says("web", clusterv1.ReasonInvalid); !strings.Contains(note, "expose-nodeport") {
		t.Errorf("unexpected event note %q", note)
	}
	w.manager.set(func(m *manager) { m.keep = true })
	w.delete("web")
	w.lbDeleting("web")
	if s, err := w.get(t.Context(), "web"); err != nil || !slices.Contains(s.Finalizers, service.OwnFinalizer) {
		t.Errorf("Service was released before its LoadBalancer was deleted: error %v, finalizers %q", err, s.Finalizers)
	}
	w.manager.set(func(m *manager) { m.keep = false })
	w.gone("web")
	if s, err := w.get(t.Context(), "quiet"); err != nil || len(s.Finalizers)+len(s.Annotations)+len(s.Status.Conditions) > 0 {
		t.Errorf("Service without the annotation was modified: %v, %+v", err, s)
	}
}

// A Service keeps its LoadBalancer and address when it changes between LoadBalancer and exposed
// NodePort.
func TestAnAddressSurvivesAnotherType(t *testing.T) {
	w := newWorld(t)
	w.create("web", func(s *v1.Service) { s.Annotations[v1alpha1.AnnotationExposeNodePort] = "true" })
	address := w.published("web").Status.LoadBalancer.Ingress[0].IP
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	w.patch("web", `{"spec":{"type":"NodePort"}}`)
	if got := w.announced("web"); got != address {
		t.Errorf("got address %s, want %s", got, address)
	}
	w.serviceThat("web", "has one finalizer", func(s *v1.Service) error {
		if len(s.Finalizers) != 1 || len(s.Status.LoadBalancer.Ingress) > 0 {
			return errors.New("cleanup is incomplete")
		}
		return nil
	})
	w.patch("web", `{"spec":{"type":"LoadBalancer"}}`)
	s := w.serviceThat("web", "is published only in its status", func(s *v1.Service) error {
		if len(s.Status.LoadBalancer.Ingress) == 0 || s.Annotations[v1alpha1.AnnotationPublished] != "" || !service.Holds(s, service.InStatus) {
			return fmt.Errorf("annotations %v", s.Annotations)
		}
		return nil
	})
	now, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	if s.Status.LoadBalancer.Ingress[0].IP != address || now.UID != l.UID {
		t.Errorf("got ingress %+v, want %s", s.Status.LoadBalancer.Ingress, address)
	}
	// Force-deleting the Service also deletes its LoadBalancer.
	w.patch("web", `{"spec":{"type":"NodePort"}}`)
	w.announced("web")
	w.delete("web")
	w.patchGone("web", `{"metadata":{"finalizers":null}}`)
	w.gone("web")
}

// patchUntilDeleted patches a Service while it has finalizers, and waits for its deletion.
func (w *world) patchGone(name, merge string) {
	w.Helper()
	w.eventually("a patch of "+name, func(ctx context.Context) error {
		s, err := w.get(ctx, name)
		if err == nil && len(s.Finalizers) > 0 {
			w.patch(name, merge)
		}
		return absent(err)
	})
}
