package agent_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

// If a Service's type changes ten times per second, the agent must converge on the final type and
// make only a limited number of API writes per change.
func TestRapidTypeChangesConverge(t *testing.T) {
	const changes, interval, maxWritesPerChange = 30, 100 * time.Millisecond, 6
	w := newTestEnv(t)
	types := []v1.ServiceType{v1.ServiceTypeLoadBalancer, v1.ServiceTypeClusterIP, v1.ServiceTypeNodePort}
	asks := func(s *v1.Service) { s.Annotations[v1alpha1.AnnotationExposeNodePort] = "true" }
	names := []string{"loadbalancer", "clusterip", "nodeport"} // named after their final type
	for _, name := range names {
		w.create(name, asks)
	}
	w.create("stays", asks)
	address := w.waitForPublished("stays").Status.LoadBalancer.Ingress[0].IP
	count := w.countWrites()
	pace := time.NewTicker(interval)
	defer pace.Stop()
	for i := range changes {
		<-pace.C
		for k, name := range names {
			w.patch(name, fmt.Sprintf(`{"spec":{"type":%q}}`, types[(i+1+k)%len(types)]))
		}
		// This Service alternates between two types that both need a load balancer, so it must keep its
		// address.
		w.patch("stays", fmt.Sprintf(`{"spec":{"type":%q}}`, types[2*(i%2)]))
	}
	w.waitForService("loadbalancer", "is published only in its status", func(s *v1.Service) error {
		if s.Spec.Type != v1.ServiceTypeLoadBalancer || len(s.Status.LoadBalancer.Ingress) != 1 || s.Annotations[v1alpha1.AnnotationPublishedAddresses] != "" || !slices.Equal(s.Finalizers, []string{serviceclaim.Finalizer}) {
			return fmt.Errorf("type %s, annotations %v", s.Spec.Type, s.Annotations)
		}
		return w.checkLoadBalancer(s, s.Status.LoadBalancer.Ingress[0].IP)
	})
	w.waitForReleased("clusterip")
	for _, name := range []string{"nodeport", "stays"} {
		s := w.waitForService(name, "is published only in its annotation", func(s *v1.Service) error {
			if len(s.Status.LoadBalancer.Ingress) > 0 || s.Annotations[v1alpha1.AnnotationPublishedAddresses] == "" || !slices.Equal(s.Finalizers, []string{serviceclaim.OwnFinalizer}) {
				return fmt.Errorf("type %s, annotations %v", s.Spec.Type, s.Annotations)
			}
			return w.checkLoadBalancer(s, s.Annotations[v1alpha1.AnnotationPublishedAddresses])
		})
		if got := s.Annotations[v1alpha1.AnnotationPublishedAddresses]; name == "stays" && got != address {
			t.Errorf("got address %s, want %s", got, address)
		}
	}
	if got := count.writes(); len(got) > 4*changes*maxWritesPerChange {
		t.Errorf("%d changes cost %d writes:%s", 4*changes, len(got), formatWrites(got))
	} else {
		t.Logf("%d changes cost %d writes", 4*changes, len(got))
	}
	w.create("later")
	w.waitForReason("later", clusterv1.ReasonProgrammed) // the agent has now processed the earlier changes
	for _, x := range count.writes() {
		if slices.Contains(append(names, "stays"), x.Name) && x.Resource == "services" {
			t.Errorf("unexpected write after convergence: %s %s %s", x.Verb, x.Resource, x.Name)
		}
	}
}

func (w *testEnv) checkLoadBalancer(s *v1.Service, address string) error {
	l, err := w.loadBalancer(w.Context(), s.Name)
	switch {
	case err != nil:
		return err
	case !meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed):
		return fmt.Errorf("got conditions %+v", s.Status.Conditions)
	case l.DeletionTimestamp != nil:
		return errors.New("the LoadBalancer is terminating")
	case len(l.Status.Addresses) != 1 || l.Status.Addresses[0].Value != address:
		return fmt.Errorf("got addresses %+v, want %s", l.Status.Addresses, address)
	case l.Spec.Ports[0].TargetPort != s.Spec.Ports[0].NodePort:
		return fmt.Errorf("got target port %d, want %d", l.Spec.Ports[0].TargetPort, s.Spec.Ports[0].NodePort)
	}
	return nil
}
