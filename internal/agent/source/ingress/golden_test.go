package ingress_test

import (
	"fmt"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/test/golden"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestGolden creates the objects of each case, one second apart and in the order of the file. The default
// IngressClass "fairlead" already exists. A Tenant or LoadBalancerClass in the input is not created, but
// provides the hub's settings. A NodePort Service gets the node port 30000 + port % 1000.
func TestGolden(t *testing.T) {
	golden.Run(t, "ingress-", func(t *testing.T, c golden.Case) {
		run(t, func(f *fixture) {
			for _, obj := range c.Objects(f.T, golden.Input, f.tenant.Scheme()) {
				switch obj := obj.(type) {
				case *v1alpha1.Tenant:
					f.settings.tenant = obj.Spec
				case *v1alpha1.LoadBalancerClass:
					f.settings.class = obj.Spec
				case client.Object:
					f.create(obj)
					f.advance(time.Second)
				}
			}

			f.start()
			f.advance(time.Minute)
			c.Check(f.T, golden.Hub, golden.YAML(f.T, f.hubDocuments()...))
			c.Check(f.T, golden.Status, golden.YAML(f.T, f.statusDocuments()...))

			before := f.hub.Writes() + f.tenant.Writes()
			f.start()
			after := f.hub.Writes() + f.tenant.Writes()
			if after != before {
				f.Errorf("a restart caused %d writes, want none", after-before)
			}
		})
	})
}

// hubDocuments returns the hub's objects with only the fields that the agent writes.
func (f *fixture) hubDocuments() []any {
	var documents []any
	add := func(obj client.Object, spec any) {
		kind, err := f.hub.GroupVersionKindFor(obj)
		f.must(err)
		documents = append(documents, map[string]any{
			"apiVersion": kind.GroupVersion().String(),
			"kind":       kind.Kind,
			"metadata": metav1.ObjectMeta{
				Namespace:   obj.GetNamespace(),
				Name:        obj.GetName(),
				Labels:      obj.GetLabels(),
				Annotations: obj.GetAnnotations(),
			},
			"spec": spec,
		})
	}

	for _, balancer := range syncertest.All[*clusterv1.LoadBalancer](f.hub) {
		add(balancer, balancer.Spec)
	}
	for _, route := range syncertest.All[*v1alpha1.Route](f.hub) {
		add(route, route.Spec)
	}
	for _, certificate := range syncertest.All[*v1alpha1.RouteCertificate](f.hub) {
		add(certificate, certificate.Spec)
	}
	for _, group := range syncertest.All[*v1alpha1.TargetGroup](f.hub) {
		add(group, group.Spec)
	}
	return documents
}

// statusDocuments returns the status and the events of each Ingress.
func (f *fixture) statusDocuments() []any {
	var documents []any
	for _, ing := range syncertest.All[*networkingv1.Ingress](f.tenant) {
		events := []string{}
		for _, e := range f.eventsOf(ing) {
			eventType := "Normal"
			if e.Warning {
				eventType = "Warning"
			}
			events = append(events, fmt.Sprintf("%s (%s) %s", eventType, e.Reason, e.Note))
		}
		documents = append(documents, map[string]any{
			"object": "Ingress " + client.ObjectKeyFromObject(ing).String(),
			"status": ing.Status,
			"events": events,
		})
	}
	return documents
}
