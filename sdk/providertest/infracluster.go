package providertest

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// infraClusterKind is a fake InfraCluster that the provider inherits credentials from.
// forbiddenKind is a fake control plane that only the administrator can read.
var (
	infraClusterKind = schema.GroupVersionKind{Group: "family.providertest.fairlead.dev", Version: "v1", Kind: "StandInCluster"}
	forbiddenKind    = schema.GroupVersionKind{Group: "secretive.providertest.fairlead.dev", Version: "v1", Kind: "SecretivePlane"}
)

const credentialField = "identityRef"

// setInfraClusterReadable grants or revokes the permission of all authenticated users to get the
// fake InfraCluster.
func (g *environment) setInfraClusterReadable(ctx context.Context, allow bool) error {
	name := objectMeta("", "providertest-family")
	binding := &rbacv1.ClusterRoleBinding{
		ObjectMeta: name, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name.Name},
		Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: "system:authenticated"}},
	}
	if !allow {
		return client.IgnoreNotFound(g.api.Delete(ctx, binding))
	}
	role := &rbacv1.ClusterRole{ObjectMeta: name, Rules: []rbacv1.PolicyRule{{APIGroups: []string{infraClusterKind.Group}, Resources: []string{"*"}, Verbs: []string{"get"}}}}
	for _, o := range []client.Object{role, binding} {
		if err := client.IgnoreAlreadyExists(g.api.Create(ctx, o)); err != nil {
			return err
		}
	}
	return nil
}

// restricted reports whether the controller runs as a user other than the administrator.
func (g *environment) restricted() bool { return g.ControllerConfig != g.Config }

// waitForMessage waits until a condition's message contains text.
func (p *fixture) waitForMessage(o provider.Object, kind, text string) {
	p.t.Helper()
	p.wait(o, fmt.Sprintf("the message of %s to contain %q", kind, text), func() error {
		_, status := o.Contract()
		c := meta.FindStatusCondition(status.Conditions, kind)
		if c == nil || !strings.Contains(c.Message, text) {
			return fmt.Errorf("got condition %+v", c)
		}
		return nil
	})
}

func objectRef(kind schema.GroupVersionKind, name string) map[string]any {
	return map[string]any{"apiGroup": kind.Group, "kind": kind.Kind, "name": name}
}

// testInheritedCredentials checks that the provider is not called until the InfraCluster's
// credentials are available, and that deletion uses them even after the Cluster is gone.
func testInheritedCredentials(p *fixture) {
	const name = "family"
	e := p.Endpoint()
	o, l := p.newObjects(name, &e)
	o.SetLabels(map[string]string{clusterv1.ClusterNameLabel: name})
	c := newCluster(p.namespace, name).withSpec(map[string]any{"infrastructureRef": objectRef(infraClusterKind, name)})
	g := p.group(name, p.Targets[0], p.Targets[1])
	p.create(c, g, l, o)
	p.waitFor(o, "Ready=False/CredentialsNotFound")
	p.waitForMessage(o, contract.ConditionReady, "StandInCluster family")
	infra := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{credentialField: map[string]any{"kind": "Secret", "name": "key"}}}}
	infra.SetGroupVersionKind(infraClusterKind)
	infra.SetNamespace(p.namespace)
	infra.SetName(name)
	p.create(infra)
	p.waitForMessage(o, contract.ConditionReady, "Secret key")
	if n := p.faults.count(string(o.GetUID()), "Describe"); n != 0 {
		p.t.Errorf("got %d Describe calls before the credentials existed, want 0", n)
	}
	p.create(p.secret("key"))
	p.waitForTarget(o, "m1", contract.StateActive)
	var used provider.Credentials
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) { used = w.firstEnsure.Credentials })
	if used.Ref == nil || *used.Ref != (contract.CredentialReference{Kind: "Secret", Name: "key"}) || string(used.Secret["token"]) != "hidden" {
		p.t.Errorf("Ensure got credentials %+v, want Secret key", used)
	}
	if p.restricted() {
		testInfraClusterForbidden(p, o, g)
	}
	p.delete(c)
	p.delete(infra)
	p.delete(o)
	p.waitForDeletion(o)
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) { used = w.deleteCredentials })
	if used.Ref == nil || used.Ref.Name != "key" {
		p.t.Errorf("Delete got credentials %+v, want Secret key", used)
	}
}

// testInfraClusterForbidden checks that the load balancer is left unchanged while the controller
// cannot read the InfraCluster.
func testInfraClusterForbidden(p *fixture, o provider.Object, g *v1alpha1.TargetGroup) {
	if err := p.setInfraClusterReadable(p.t.Context(), false); err != nil {
		p.t.Fatal(err)
	}
	p.waitFor(o, "Degraded=True/CredentialsNotFound", "Ready=True", "LBExists=True")
	p.waitForMessage(o, contract.ConditionDegraded, `cannot get resource "standinclusters"`)
	before := p.faults.count(string(o.GetUID()), "SetTargets")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	forceReconcile(p, o)
	p.waitForRegistered(o, p.Targets[0]+":Active", p.Targets[1]+":Active")
	if n := p.faults.count(string(o.GetUID()), "SetTargets"); n != before {
		p.t.Errorf("got %d SetTargets calls while the credentials were unknown, want 0", n-before)
	}
	if err := p.setInfraClusterReadable(p.t.Context(), true); err != nil {
		p.t.Fatal(err)
	}
	p.waitForTarget(o, "m1", contract.StateRemoved)
	p.waitFor(o, "Degraded=False")
}

// forceReconcile bumps the generation of o and waits until the controller has observed it.
func forceReconcile(p *fixture, o provider.Object) {
	p.t.Helper()
	update(p, o, func(o provider.Object) { specOf(o).Endpoint.Port++ })
	p.waitFor(o, "Degraded=True/CredentialsNotFound")
	update(p, o, func(o provider.Object) { specOf(o).Endpoint.Port-- })
	p.waitFor(o, "Degraded=True/CredentialsNotFound")
}

// testRoleUnknown denies the controller permission to find out whether a LoadBalancer serves the
// control plane. The controller must keep updating the targets of existing load balancers. It must
// not create new ones, because they could get the wrong endpoint.
func testRoleUnknown(p *fixture) {
	const name = "unread"
	o, l, g := p.createReady(name, p.Targets[0], p.Targets[1])
	joinCluster := func(l *clusterv1.LoadBalancer) {
		l.Spec.ClusterName = name
		l.Spec.TargetKind = &clusterv1.KindReference{Kind: "TargetGroup"}
	}
	p.create(newCluster(p.namespace, name).withSpec(map[string]any{
		"controlPlaneEndpoint": map[string]any{"host": "api.example.com", "port": int64(6443)}, "controlPlaneRef": objectRef(forbiddenKind, name),
	}))
	another, anotherLB := p.newObjects("another", nil)
	joinCluster(anotherLB)
	p.create(another, anotherLB)
	p.waitFor(another, "Ready=False/RoleUnknown")
	p.waitForMessage(another, contract.ConditionReady, `cannot get resource "secretiveplanes"`)
	if n := p.faults.count(string(another.GetUID()), "Ensure"); n != 0 {
		p.t.Errorf("Ensure was called although the LoadBalancer's role is unknown")
	}
	update(p, l, joinCluster)
	p.waitFor(o, "Ready=True", "LBMatchesConfig=False/RoleUnknown", "Degraded=True/RoleUnknown")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	p.waitForTarget(o, "m1", contract.StateRemoved)
	update(p, anotherLB, func(l *clusterv1.LoadBalancer) { l.Spec.Role = clusterv1.RoleWorkload })
	p.waitFor(another, "Ready=True")
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Role = clusterv1.RoleWorkload })
	p.waitFor(o, "LBMatchesConfig=True")
}
