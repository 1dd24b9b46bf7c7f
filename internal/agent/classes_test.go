package agent_test

import (
	"context"
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (w *testEnv) expectClass(name, want string) {
	w.Helper()
	w.waitForPublished(name)
	l, err := w.loadBalancer(w.Context(), name)
	w.must(err)
	if l.Spec.ClassName != want {
		w.Errorf("%s has class %q, want %q", name, l.Spec.ClassName, want)
	}
}

// createServiceClass creates a class without proxies. Switching to it recreates a LoadBalancer.
func (w *testEnv) createServiceClass(name string) {
	w.Helper()
	w.createInHub(&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.LoadBalancerClassSpec{Service: &v1alpha1.ClassService{Type: "LoadBalancer"}}})
}

func TestAgentSetsDefaultClass(t *testing.T) {
	w := newTestEnv(t)
	w.create("before")
	w.expectClass("before", "") // no default class exists yet
	w.stop()
	marked := map[string]string{v1alpha1.AnnotationDefaultClass: "true"}
	edge := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge", Annotations: marked}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	w.createInHub(edge)
	w.start()
	w.waitForLoadBalancer("before", "has the default class", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.ClassName != "edge" {
			return errors.New(l.Spec.ClassName)
		}
		return nil
	})
	w.create("hubs-default")
	w.expectClass("hubs-default", "edge")
	// The Tenant's default class applies only to new Services.
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Spec.DefaultClass = "gold" })
	w.eventually("a Service with the Tenant's default", func(ctx context.Context) error {
		s := w.service("")
		s.GenerateName = "tenants-default-"
		if err := w.tenant.api.Create(ctx, s); err != nil {
			return err
		}
		w.waitForPublished(s.Name)
		l, err := w.loadBalancer(ctx, s.Name)
		if err == nil && l.Spec.ClassName != "gold" {
			err = errors.New("got class " + l.Spec.ClassName)
		}
		return err
	})
	w.patch("hubs-default", port81)
	w.waitForLoadBalancer("hubs-default", "has port 81", hasPort81)
	w.expectClass("hubs-default", "edge")
}
