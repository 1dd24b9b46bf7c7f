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
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

func exposed(s *v1.Service) {
	s.Spec.Type = v1.ServiceTypeNodePort
	s.Annotations[v1alpha1.AnnotationExposeNodePort] = "true"
}

func (w *testEnv) waitForAddressAnnotation(name string) string {
	w.Helper()
	s := w.waitForService(name, "has the published-addresses annotation", func(s *v1.Service) error {
		if s.Annotations[v1alpha1.AnnotationPublishedAddresses] == "" || !meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed) || !serviceclaim.IsClaimed(s, serviceclaim.InAnnotation) {
			return fmt.Errorf("annotations %v", s.Annotations)
		}
		return nil
	})
	address, _, _ := strings.Cut(s.Annotations[v1alpha1.AnnotationPublishedAddresses], ",")
	return address
}

func TestExposeNodePortService(t *testing.T) {
	w := newTestEnv(t)
	w.waitForNodes() // Its creation must not be counted below.
	w.create("first")
	w.waitForReason("first", clusterv1.ReasonProgrammed) // wait for the agent to finish starting
	count := w.countWrites()
	w.create("quiet", func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeNodePort })
	w.create("web", exposed)
	address := w.waitForAddressAnnotation("web")
	if note := w.waitForReason("web", clusterv1.ReasonProgrammed); !strings.Contains(note, address) {
		t.Errorf("unexpected event note %q", note)
	}
	s, err := w.get(t.Context(), "web")
	w.must(err)
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	if len(s.Status.LoadBalancer.Ingress) > 0 || serviceclaim.HasSharedFinalizer(s) || l.Status.Addresses[0].Value != address || l.Spec.Ports[0].TargetPort != s.Spec.Ports[0].NodePort {
		t.Errorf("status %+v, finalizers %q, LoadBalancer %+v", s.Status, s.Finalizers, l.Spec)
	}
	if got := count.writes(); len(got) != 4 {
		t.Errorf("unexpected number of writes (%d):%s", len(got), formatWrites(got))
	}
	// Removing the annotation releases the load balancer.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":null}}}`)
	w.waitForReleased("web")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"fairlead.dev/edge"}}}`)
	w.waitForAddressAnnotation("web")
	w.waitForLoadBalancer("web", "has class edge", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "edge" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	// Changing the class recreates the LoadBalancer.
	w.createServiceClass("gold")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"fairlead.dev/gold"}}}`)
	w.waitForLoadBalancer("web", "has class gold", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "gold" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	w.waitForAddressAnnotation("web")
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-nodeport":"yes"}}}`)
	if note := w.waitForReason("web", clusterv1.ReasonInvalid); !strings.Contains(note, "expose-nodeport") {
		t.Errorf("unexpected event note %q", note)
	}
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = true })
	w.delete("web")
	w.waitForLBTerminating("web")
	if s, err := w.get(t.Context(), "web"); err != nil || !slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer) {
		t.Errorf("Service was released before its LoadBalancer was deleted: error %v, finalizers %q", err, s.Finalizers)
	}
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = false })
	w.waitForDeleted("web")
	if s, err := w.get(t.Context(), "quiet"); err != nil || len(s.Finalizers)+len(s.Annotations)+len(s.Status.Conditions) > 0 {
		t.Errorf("Service without the annotation was modified: %v, %+v", err, s)
	}
}

// A Service keeps its address and its LoadBalancer in the hub when its type changes between
// LoadBalancer and NodePort, if it has the expose-nodeport annotation.
func TestTypeChangeKeepsAddress(t *testing.T) {
	w := newTestEnv(t)
	w.create("web", func(s *v1.Service) { s.Annotations[v1alpha1.AnnotationExposeNodePort] = "true" })
	address := w.waitForPublished("web").Status.LoadBalancer.Ingress[0].IP
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	w.patch("web", `{"spec":{"type":"NodePort"}}`)
	if got := w.waitForAddressAnnotation("web"); got != address {
		t.Errorf("got address %s, want %s", got, address)
	}
	w.waitForService("web", "has one finalizer", func(s *v1.Service) error {
		if len(s.Finalizers) != 1 || len(s.Status.LoadBalancer.Ingress) > 0 {
			return errors.New("cleanup is incomplete")
		}
		return nil
	})
	w.patch("web", `{"spec":{"type":"LoadBalancer"}}`)
	s := w.waitForService("web", "is published only in its status", func(s *v1.Service) error {
		if len(s.Status.LoadBalancer.Ingress) == 0 || s.Annotations[v1alpha1.AnnotationPublishedAddresses] != "" || !serviceclaim.IsClaimed(s, serviceclaim.InStatus) {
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
	w.waitForAddressAnnotation("web")
	w.delete("web")
	w.patchUntilDeleted("web", `{"metadata":{"finalizers":null}}`)
	w.waitForDeleted("web")
}

// patchUntilDeleted patches a Service while it has finalizers, and waits for its deletion.
func (w *testEnv) patchUntilDeleted(name, merge string) {
	w.Helper()
	w.eventually("a patch of "+name, func(ctx context.Context) error {
		s, err := w.get(ctx, name)
		if err == nil && len(s.Finalizers) > 0 {
			err = w.tenant.api.Patch(ctx, s, jsonMerge(merge))
		}
		return absent(err)
	})
}
