package providertest

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/provider"
	"fairlead.dev/fairlead/provider/contract"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// infraClusterKind is a fake InfraCluster that the provider inherits credentials from.
// forbiddenKind is a fake control plane that only the administrator can read.
var (
	familyKind    = schema.GroupVersionKind{Group: "family.providertest.fairlead.dev", Version: "v1", Kind: "StandInCluster"}
	secretiveKind = schema.GroupVersionKind{Group: "secretive.providertest.fairlead.dev", Version: "v1", Kind: "SecretivePlane"}
)

const familyField = "identityRef"

// setInfraClusterReadable grants or revokes the permission of all authenticated users to get the
// fake InfraCluster.
func (g *stage) mayReadFamily(ctx context.Context, yes bool) error {
	name := objectMeta("", "providertest-family")
	binding := &rbacv1.ClusterRoleBinding{
		ObjectMeta: name, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name.Name},
		Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: "system:authenticated"}},
	}
	if !yes {
		return client.IgnoreNotFound(g.api.Delete(ctx, binding))
	}
	role := &rbacv1.ClusterRole{ObjectMeta: name, Rules: []rbacv1.PolicyRule{{APIGroups: []string{familyKind.Group}, Resources: []string{"*"}, Verbs: []string{"get"}}}}
	for _, o := range []client.Object{role, binding} {
		if err := client.IgnoreAlreadyExists(g.api.Create(ctx, o)); err != nil {
			return err
		}
	}
	return nil
}

// restricted reports whether the controller runs as a user other than the administrator.
func (g *stage) restricted() bool { return g.ControllerConfig != g.Config }

// waitForMessage waits until a condition's message contains text.
func (p *play) says(o provider.Object, kind, text string) {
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

func refers(kind schema.GroupVersionKind, name string) map[string]any {
	return map[string]any{"apiGroup": kind.Group, "kind": kind.Kind, "name": name}
}

// testInheritedCredentials checks that the provider is not called until the InfraCluster's
// credentials are available, and that deletion uses them even after the Cluster is gone.
func family(p *play) {
	const name = "family"
	e := p.Endpoint()
	o, l := p.object(name, &e)
	o.SetLabels(map[string]string{clusterv1.ClusterNameLabel: name})
	c := newCluster(p.namespace, name).with(map[string]any{"infrastructureRef": refers(familyKind, name)})
	g := p.group(name, p.Members[0], p.Members[1])
	p.create(c, g, l, o)
	p.waitFor(o, "Ready=False/CredentialsNotFound")
	p.says(o, contract.ConditionReady, "StandInCluster family")
	infra := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{familyField: map[string]any{"kind": "Secret", "name": "key"}}}}
	infra.SetGroupVersionKind(familyKind)
	infra.SetNamespace(p.namespace)
	infra.SetName(name)
	p.create(infra)
	p.says(o, contract.ConditionReady, "Secret key")
	if n := p.faults.count(string(o.GetUID()), "Describe"); n != 0 {
		p.t.Errorf("got %d Describe calls before the credentials existed, want 0", n)
	}
	p.create(&corev1.Secret{ObjectMeta: objectMeta(p.namespace, "key"), Data: map[string][]byte{"token": []byte("hidden")}})
	p.state(o, "m1", contract.StateActive)
	var used provider.Credentials
	p.faults.read(string(o.GetUID()), func(w *owner) { used = w.first.Credentials })
	if used.Ref == nil || *used.Ref != (contract.CredentialReference{Kind: "Secret", Name: "key"}) || string(used.Secret["token"]) != "hidden" {
		p.t.Errorf("Ensure got credentials %+v, want Secret key", used)
	}
	if p.restricted() {
		hidden(p, o, g)
	}
	p.delete(c)
	p.delete(infra)
	p.delete(o)
	p.absent(o)
	p.faults.read(string(o.GetUID()), func(w *owner) { used = w.last })
	if used.Ref == nil || used.Ref.Name != "key" {
		p.t.Errorf("Delete got credentials %+v, want Secret key", used)
	}
}

// testInfraClusterForbidden checks that the load balancer is left unchanged while the controller
// cannot read the InfraCluster.
func hidden(p *play, o provider.Object, g *v1alpha1.TargetGroup) {
	if err := p.mayReadFamily(p.t.Context(), false); err != nil {
		p.t.Fatal(err)
	}
	p.waitFor(o, "Degraded=True/CredentialsNotFound", "Ready=True", "LBExists=True")
	p.says(o, contract.ConditionDegraded, `cannot get resource "standinclusters"`)
	before := p.faults.count(string(o.GetUID()), "SetTargets")
	change(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	looked(p, o)
	p.outside(o, p.Members[0]+":Active", p.Members[1]+":Active")
	if n := p.faults.count(string(o.GetUID()), "SetTargets"); n != before {
		p.t.Errorf("got %d SetTargets calls while the credentials were unknown, want 0", n-before)
	}
	if err := p.mayReadFamily(p.t.Context(), true); err != nil {
		p.t.Fatal(err)
	}
	p.state(o, "m1", contract.StateRemoved)
	p.waitFor(o, "Degraded=False")
}

// forceReconcile bumps the generation of o and waits until the controller has observed it.
func looked(p *play, o provider.Object) {
	p.t.Helper()
	change(p, o, func(o provider.Object) { contractOf(o).Endpoint.Port++ })
	p.waitFor(o, "Degraded=True/CredentialsNotFound")
	change(p, o, func(o provider.Object) { contractOf(o).Endpoint.Port-- })
	p.waitFor(o, "Degraded=True/CredentialsNotFound")
}

// testRoleUnknown covers a control plane object that the controller cannot read. The Cluster's
// endpoint might apply to the LoadBalancer, so creation must wait. Existing load balancers still
// get target updates.
func unread(p *play) {
	if !p.restricted() {
		p.t.Skip("requires a Suite.ControllerConfig with restricted permissions")
	}
	const name = "unread"
	o, l, g := p.made(name, p.Members[0], p.Members[1])
	of := func(l *clusterv1.LoadBalancer) {
		l.Spec.ClusterName = name
		l.Spec.TargetKind = &clusterv1.KindReference{Kind: "TargetGroup"}
	}
	p.create(newCluster(p.namespace, name).with(map[string]any{
		"controlPlaneEndpoint": map[string]any{"host": "api.example.com", "port": int64(6443)}, "controlPlaneRef": refers(secretiveKind, name),
	}))
	another, its := p.object("another", nil)
	of(its)
	p.create(another, its)
	p.waitFor(another, "Ready=False/RoleUnknown")
	p.says(another, contract.ConditionReady, `cannot get resource "secretiveplanes"`)
	if n := p.faults.count(string(another.GetUID()), "Ensure"); n != 0 {
		p.t.Errorf("Ensure was called although the LoadBalancer's role is unknown")
	}
	change(p, l, of)
	p.waitFor(o, "Ready=True", "LBMatchesConfig=False/RoleUnknown", "Degraded=True/RoleUnknown")
	change(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	p.state(o, "m1", contract.StateRemoved)
	change(p, its, func(l *clusterv1.LoadBalancer) { l.Spec.Role = clusterv1.RoleWorkload })
	p.waitFor(another, "Ready=True")
	change(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Role = clusterv1.RoleWorkload })
	p.waitFor(o, "LBMatchesConfig=True")
}
