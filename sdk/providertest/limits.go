package providertest

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testTenant checks that a provider's controller enforces the Tenant's limits. Targets above the quota wait,
// but registered ones stay. A suspension, or an object of another class, removes all targets.
func testTenant(p *fixture) {
	one := int32(1)
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: p.namespace}, Spec: v1alpha1.TenantSpec{
		Classes: []string{p.namespace}, TargetCIDRs: []string{"0.0.0.0/0", "::/0", "127.0.0.0/8"}, Quota: &v1alpha1.TenantQuota{Targets: &one},
	}}
	p.create(tenant)
	unclaimed := client.MergeFrom(tenant.DeepCopy())
	tenant.Status.NamespaceState = v1alpha1.NamespaceClaimed // The manager normally sets this.
	if err := p.api.Status().Patch(p.t.Context(), tenant, unclaimed); err != nil {
		p.t.Fatalf("updating the status of Tenant %s: %v", tenant.Name, err)
	}
	o, l, g := p.createFromClass("quota", p.Targets[0])
	p.waitForTarget(o, "m0", contract.StateActive)
	update(p, g, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: "m1", UID: "uid-1", Addresses: []string{p.Targets[1]}})
	})
	p.waitForTargetReason(o, "m1", contract.StateWaiting, contract.ReasonQuotaExceeded)
	p.waitForTarget(o, "m0", contract.StateActive)
	p.waitForRegistered(o, p.Targets[0]+":Active")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets = g.Spec.Targets[1:] }) // Free up quota for m1.
	p.waitForTarget(o, "m1", contract.StateActive)
	p.waitForRegistered(o, p.Targets[1]+":Active")
	none := int32(0)
	update(p, tenant, func(t *v1alpha1.Tenant) { t.Spec.Quota.Targets = &none })
	update(p, g, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: "m2", UID: "uid-2", Addresses: []string{p.Targets[2]}})
	})
	p.waitForTargetReason(o, "m2", contract.StateWaiting, contract.ReasonQuotaExceeded)
	p.waitForTarget(o, "m1", contract.StateActive) // Lowering the quota does not remove targets that are already registered.
	two := int32(2)
	update(p, tenant, func(t *v1alpha1.Tenant) { t.Spec.Quota.Targets = &two })
	p.waitForTarget(o, "m2", contract.StateActive)
	p.waitFor(o, "Degraded=False")

	// A tenant cannot keep the object of one class by switching to another.
	update(p, o, func(o provider.Object) {
		o.SetAnnotations(labels.Merge(o.GetAnnotations(), labels.Set{v1alpha1.AnnotationClass: "other"}))
	})
	p.waitFor(o, "Degraded=True/NotAllowed")
	p.waitForRegistered(o)
	update(p, o, func(o provider.Object) {
		o.SetAnnotations(labels.Merge(o.GetAnnotations(), labels.Set{v1alpha1.AnnotationClass: l.Spec.ClassName}))
	})
	p.waitForTarget(o, "m2", contract.StateActive)

	// Neither a pause nor the absence of TargetGroups lets a tenant escape a suspension.
	update(p, l, func(l *clusterv1.LoadBalancer) {
		l.Annotations, l.Spec.Selector.MatchLabels = map[string]string{clusterv1.PausedAnnotation: ""}, map[string]string{"scenario": "none"}
	})
	p.waitFor(o, "Degraded=True/NoTargetGroups")
	update(p, tenant, func(t *v1alpha1.Tenant) { t.Spec.Suspend = true })
	p.waitFor(o, "Degraded=True/NotAllowed")
	p.waitForRegistered(o)
	p.delete(tenant)
}

// createFromClass creates a class and a LoadBalancer, and the object that the manager would create
// for them.
func (p *fixture) createFromClass(name string, targets ...string) (provider.Object, *clusterv1.LoadBalancer, *v1alpha1.TargetGroup) {
	e := p.Endpoint()
	o, l := p.newObjects(name, &e)
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: p.namespace}, Spec: v1alpha1.LoadBalancerClassSpec{
		InfrastructureTemplate: l.Spec.InfrastructureRef, Defaults: &v1alpha1.ClassDefaults{DrainTimeout: &metav1.Duration{Duration: time.Second}},
	}}
	class.Spec.InfrastructureTemplate.Kind += "Template"
	l.Spec.ClassName, l.Spec.InfrastructureRef, l.Spec.DrainTimeout = class.Name, nil, nil
	g := p.group(name, targets...)
	p.create(class, g, l)
	specOf(o).Endpoint = &e
	o.SetOwnerReferences([]metav1.OwnerReference{*metav1.NewControllerRef(l, clusterv1.GroupVersion.WithKind("LoadBalancer"))})
	p.create(o)
	return o, l, g
}

func testClassDrainTimeout(p *fixture) {
	o, _, g := p.createFromClass("class", p.Targets[0], p.Targets[1])
	p.waitForTarget(o, "m1", contract.StateActive)
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) { w.open = true })
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	p.waitForTarget(o, "m1", contract.StateRemoved)
	p.waitForRegistered(o, p.Targets[0]+":Active")
}
