//go:build long

package providers_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// fooClass returns a class that creates FooLoadBalancers from the template of the same name.
func fooClass(name string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.LoadBalancerClassSpec{
		InfrastructureTemplate: &clusterv1.ObjectReference{APIGroup: api.GroupVersion.Group, Kind: "FooLoadBalancerTemplate", Name: name},
	}}
}

func fooTemplate(name string) *api.FooLoadBalancerTemplate {
	o := &api.FooLoadBalancerTemplate{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name}}
	o.Spec.Template.Metadata.Labels = map[string]string{"tier": "small"}
	o.Spec.Template.Spec.MaxConnections = 100
	return o
}

func newLoadBalancer(namespace, name string, spec func(*clusterv1.LoadBalancerSpec)) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: clusterv1.LoadBalancerSpec{
		Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"scenario": namespace}},
		Ports:    []clusterv1.Port{{Port: 7443, TargetPort: targetPort, Protocol: clusterv1.ProtocolTCP}},
	}}
	spec(&l.Spec)
	return l
}

func refersTo(kind, name string) func(*clusterv1.LoadBalancerSpec) {
	return func(s *clusterv1.LoadBalancerSpec) {
		s.InfrastructureRef = &clusterv1.ObjectReference{APIGroup: api.GroupVersion.Group, Kind: kind, Name: name}
	}
}

func fooLB(namespace, name string) *api.FooLoadBalancer {
	return &api.FooLoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}
}

func newCluster(namespace string) *unstructured.Unstructured {
	c := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{
		"clusterNetwork": map[string]any{"serviceDomain": "cluster.local"},
	}}}
	c.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	c.SetKind("Cluster")
	c.SetNamespace(namespace)
	c.SetName("prod")
	return c
}

// waitForConditions waits until l has all the conditions, each written as Type=Status/Reason.
func waitForConditions(t *testing.T, h *hub, l *clusterv1.LoadBalancer, wants ...string) {
	t.Helper()
	kubetest.Wait(t, h.API, l, strings.Join(wants, ", "), func(l *clusterv1.LoadBalancer) error {
		var wrong []error
		for _, want := range wants {
			kind, rest, _ := strings.Cut(want, "=")
			status, reason, _ := strings.Cut(rest, "/")
			wrong = append(wrong, kubetest.CheckCondition(l.Status.Conditions, kind, metav1.ConditionStatus(status), reason))
		}
		return errors.Join(wrong...)
	})
}

func message(l *clusterv1.LoadBalancer, kind string) string {
	if c := meta.FindStatusCondition(l.Status.Conditions, kind); c != nil {
		return c.Message
	}
	return ""
}

// testMisconfiguration checks the reason reported for each invalid provider reference, and that a
// LoadBalancer recovers when the missing object is created.
func testMisconfiguration(t *testing.T, h *hub) {
	const name = "unserved"
	h.Create(t, kubetest.Namespace(name))
	other := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: "other"}}
	h.Create(t, other)
	owned := fooLB(name, "owned")
	owned.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(other, corev1.SchemeGroupVersion.WithKind("ConfigMap"))}
	taken := fooLB(name, "taken")
	h.Create(t, fooClass(name), owned, taken)
	for l, want := range map[string]struct {
		spec   func(*clusterv1.LoadBalancerSpec)
		reason string
	}{
		"kind":     {refersTo("BarLoadBalancer", "x"), "ProviderNotInstalled"},
		"rbac":     {refersTo("FKSCluster", "x"), "ProviderForbidden"},
		"object":   {refersTo("FooLoadBalancer", "missing"), "ProviderObjectNotFound"},
		"owner":    {refersTo("FooLoadBalancer", "owned"), "ProviderObjectConflict"},
		"template": {func(s *clusterv1.LoadBalancerSpec) { s.ClassName = name }, "TemplateNotFound"},
		"taken":    {func(s *clusterv1.LoadBalancerSpec) { s.ClassName = name }, "ProviderObjectConflict"},
		"group": {func(s *clusterv1.LoadBalancerSpec) {
			s.InfrastructureRef = &clusterv1.ObjectReference{Kind: "Secret", Name: "x"}
		}, "Invalid"},
	} {
		o := newLoadBalancer(name, l, want.spec)
		h.Create(t, o)
		waitForConditions(t, h, o, "Ready=False/"+want.reason)
		t.Logf("%s: %s", l, message(o, "Ready"))
	}
	h.Create(t, fooLB(name, "missing"), fooTemplate(name))
	for _, l := range []string{"object", "template"} {
		waitForConditions(t, h, newLoadBalancer(name, l, func(*clusterv1.LoadBalancerSpec) {}), "Ready=True/Ready", "LBExists=True/AsExpected", "Degraded=True/NoTargets")
	}
	// The Cluster's endpoint takes precedence over the provider object's endpoint.
	cluster := newCluster(name)
	cluster.Object["spec"].(map[string]any)["controlPlaneEndpoint"] = map[string]any{"host": "api.example.com", "port": int64(6443)}
	mine := fooLB(name, "mine")
	mine.Spec.Endpoint = &clusterv1.Endpoint{Host: h.Address(195).String(), Port: 7443}
	l := newLoadBalancer(name, "clusters", refersTo("FooLoadBalancer", "mine"))
	l.Spec.ClusterName = "prod"
	h.Create(t, cluster, mine, l)
	waitForConditions(t, h, l, "Ready=True/Ready", "LBExists=True/AsExpected")
	if l.Spec.Endpoint != nil {
		t.Errorf("spec.endpoint = %+v, want nil because the Cluster has a different endpoint", l.Spec.Endpoint)
	}
	o := fooLB(name, "taken")
	kubetest.Wait(t, h.API, o, "to have no owner", func(o *api.FooLoadBalancer) error {
		if len(o.OwnerReferences) > 0 {
			return fmt.Errorf("got owners %v", o.OwnerReferences)
		}
		return nil
	})
}

// testTemplateLifecycle creates and deletes a LoadBalancer whose class creates a FooLoadBalancer,
// restarting the controllers along the way.
func testTemplateLifecycle(t *testing.T, h *hub, control string, controller *testkit.Process) {
	const name = "classy"
	h.Create(t, kubetest.Namespace(name))
	f := &fooFixture{hub: h, t: t, control: control}
	machine := h.Address(247)
	stop := serve(t, machine)
	defer stop.Close()
	group := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: name, Labels: map[string]string{"scenario": name}}}
	group.Spec.Targets = []v1alpha1.Target{{Name: "m", UID: "m", Addresses: []string{machine.String()}}}
	kubetest.Must(t, controller.Kill())
	l := newLoadBalancer(name, name, func(s *clusterv1.LoadBalancerSpec) { s.ClassName = name })
	h.Create(t, fooTemplate(name), fooClass(name), group, l)
	o := fooLB(name, name)
	kubetest.Wait(t, h.API, o, "to be created from the template", func(o *api.FooLoadBalancer) error {
		if o.Spec.MaxConnections != 100 || o.Labels["tier"] != "small" || !metav1.IsControlledBy(o, l) {
			return fmt.Errorf("got spec %+v, labels %v, owners %v", o.Spec, o.Labels, o.OwnerReferences)
		}
		return nil
	})
	waitForConditions(t, h, l, "Accepted=True/Accepted", "AddressAllocated=False/WaitingForProvider", "Ready=False/WaitingForProvider")
	if m := message(l, "Ready"); !strings.Contains(m, "no Ready condition since its creation at 20") {
		t.Errorf("Ready message = %q, want it to report the unresponsive provider", m)
	}
	killAndRestart(t, h.manager)
	kubetest.Must(t, controller.Start())
	waitForConditions(t, h, l, "Ready=True/Ready", "Programmed=True/Programmed", "AddressAllocated=True/AddressAllocated", "LBExists=True/AsExpected", "LBMatchesConfig=True/AsExpected",
		"Degraded=False/AsExpected")
	kubetest.Wait(t, h.API, o, "to have an endpoint", func(o *api.FooLoadBalancer) error {
		if o.Spec.Endpoint == nil || o.Spec.Endpoint.Host == "" {
			return errors.New("no endpoint")
		}
		return nil
	})
	if e := l.Spec.Endpoint; e == nil || *e != *o.Spec.Endpoint || len(l.Status.Addresses) != 1 || l.Status.Addresses[0].Value != e.Host {
		t.Errorf("provider endpoint %+v does not match LoadBalancer endpoint %+v and addresses %+v", o.Spec.Endpoint, l.Spec.Endpoint, l.Status.Addresses)
	}
	f.endpoint, f.foo = *o.Spec.Endpoint, o
	for _, one := range []func(){func() {}, func() { killAndRestart(t, h.manager) }, func() { killAndRestart(t, controller) }} {
		one()
		kubetest.Wait(t, h.API, o, "to forward to its target", func(o *api.FooLoadBalancer) error {
			c, _, err := dial(f.endpoint)
			if err == nil {
				err = errors.Join(echo(c), c.Close())
			}
			return err
		})
	}
	f.set(balancer.Settings{ApplyDelay: "0s", Faults: map[string]balancer.Fault{"Delete": balancer.FaultFail}})
	h.Delete(t, l)
	kubetest.Wait(t, h.API, o, "being deleted", func(o *api.FooLoadBalancer) error {
		if o.DeletionTimestamp == nil {
			return errors.New("no deletionTimestamp")
		}
		return nil
	})
	killAndRestart(t, h.manager)
	killAndRestart(t, controller)
	waitForConditions(t, h, l, "Ready=False/Deleting")
	f.set(balancer.Settings{ApplyDelay: "0s"})
	h.WaitDeleted(t, l)
	h.WaitDeleted(t, o)
	// The manager must not write in a loop while it waits for the provider.
	all, _, err := h.Writes(0)
	kubetest.Must(t, err)
	writes := 0
	for _, w := range all {
		if w.Namespace == name && strings.HasSuffix(w.User, ":fairlead-manager") {
			writes++
		}
	}
	if writes > 40 {
		t.Errorf("manager made %d writes, want at most 40", writes)
	}
}

// testReferenceLifecycle creates, updates, pauses and deletes a LoadBalancer that references an
// existing FooLoadBalancer.
func testReferenceLifecycle(t *testing.T, h *hub) {
	const name = "referred"
	h.Create(t, kubetest.Namespace(name))
	at := &clusterv1.Endpoint{Host: h.Address(196).String(), Port: 7443}
	l := newLoadBalancer(name, name, func(s *clusterv1.LoadBalancerSpec) {
		refersTo("FooLoadBalancer", "mine")(s)
		s.Endpoint = at
	})
	first, second := fooLB(name, "mine"), fooLB(name, "next")
	h.Create(t, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: name, Labels: map[string]string{"scenario": name}}}, first, second, l)
	waitForConditions(t, h, l, "Ready=True/Ready", "LBExists=True/AsExpected")
	kubetest.Wait(t, h.API, first, "to have the endpoint and an owner", func(o *api.FooLoadBalancer) error {
		if _, moves := o.Labels["clusterctl.cluster.x-k8s.io/move"]; !moves || o.Spec.Endpoint == nil || *o.Spec.Endpoint != *at || !metav1.IsControlledBy(o, l) {
			return fmt.Errorf("got spec %+v, labels %v, owners %v", o.Spec, o.Labels, o.OwnerReferences)
		}
		return nil
	})
	kubetest.Update(t, h.API, l, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint.Port = 8443 })
	waitForConditions(t, h, l, "Programmed=False/EndpointMismatch", "Ready=False/EndpointMismatch", "AddressAllocated=True/AddressAllocated", "LBMatchesConfig=False/EndpointMismatch")
	t.Log(message(l, "Ready"))
	kubetest.Update(t, h.API, l, func(l *clusterv1.LoadBalancer) {
		l.Spec.Endpoint, l.Spec.InfrastructureRef.Name = nil, "next"
	})
	kubetest.Wait(t, h.API, second, "to be owned and provisioned", func(o *api.FooLoadBalancer) error {
		if !metav1.IsControlledBy(o, l) || o.Spec.ID == "" {
			return fmt.Errorf("got spec %+v, owners %v", o.Spec, o.OwnerReferences)
		}
		return nil
	})
	kubetest.Wait(t, h.API, first, "to lose its owner and keep its cloud resource", func(o *api.FooLoadBalancer) error {
		if len(o.OwnerReferences) > 0 || o.DeletionTimestamp != nil || o.Spec.ID == "" {
			return fmt.Errorf("got spec %+v, owners %v", o.Spec, o.OwnerReferences)
		}
		return nil
	})
	kubetest.Wait(t, h.API, l, "to use the second object's endpoint", func(l *clusterv1.LoadBalancer) error {
		if l.Spec.Endpoint == nil || *l.Spec.Endpoint != *second.Spec.Endpoint {
			return fmt.Errorf("got endpoint %+v", l.Spec.Endpoint)
		}
		return kubetest.CheckCondition(l.Status.Conditions, "Ready", metav1.ConditionTrue, "Ready")
	})
	kubetest.Update(t, h.API, l, func(l *clusterv1.LoadBalancer) {
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, "cluster.x-k8s.io/paused", "")
	})
	h.Delete(t, l)
	waitForConditions(t, h, l, "Ready=False/Deleting")
	if m := message(l, "Ready"); !strings.Contains(m, "paused") {
		t.Errorf("Ready message = %q, want it to mention the pause", m)
	}
	kubetest.Wait(t, h.API, second, "to be kept while paused", func(o *api.FooLoadBalancer) error {
		if o.DeletionTimestamp != nil {
			return errors.New("deletionTimestamp is set")
		}
		return nil
	})
	kubetest.Update(t, h.API, l, func(l *clusterv1.LoadBalancer) { delete(l.Annotations, "cluster.x-k8s.io/paused") })
	h.WaitDeleted(t, l)
	h.WaitDeleted(t, second)
	h.Delete(t, first)
	h.WaitDeleted(t, first)
}
