package install

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/config/rbac"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

// secretAccess returns the namespaces whose Secrets the agent may read. "*" stands for all.
func (f *fixture) secretAccess() (namespaces []string) {
	if f.clusterAPI.load(&rbacv1.ClusterRoleBinding{ObjectMeta: named("", rbac.SecretsRole)}) {
		namespaces = append(namespaces, "*")
	}
	for _, namespace := range []string{"absent", "shop", "wiki"} {
		if f.clusterAPI.load(&rbacv1.RoleBinding{ObjectMeta: named(namespace, rbac.SecretsRole)}) {
			namespaces = append(namespaces, namespace)
		}
	}
	return namespaces
}

func TestJoinLimitsSecretsToNamespaces(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.clusterAPI.add(&corev1.Namespace{ObjectMeta: named("", "shop")}, &corev1.Namespace{ObjectMeta: named("", "wiki")})
		for _, step := range []struct {
			name                       string
			flag, wantFlag, wantAccess []string
		}{
			{"default", nil, nil, []string{"*"}},
			{"limit", []string{"shop", "wiki"}, []string{"shop", "wiki"}, []string{"shop", "wiki"}},
			{"upgrade", nil, []string{"shop", "wiki"}, []string{"shop", "wiki"}},
			{"no limit", []string{}, nil, []string{"*"}},
			{"missing namespace", []string{"absent", "wiki"}, []string{"absent", "wiki"}, []string{"wiki"}},
			{"other namespace", []string{"shop"}, []string{"shop"}, []string{"shop"}},
		} {
			o := prodOptions()
			o.Ingress = true
			o.SecretNamespaces = step.flag
			f.join(o)

			flag := secretNamespacesOf(f.agentDeployment().Spec.Template.Spec.Containers[0].Args)
			if access := f.secretAccess(); !slices.Equal(flag, step.wantFlag) || !slices.Equal(access, step.wantAccess) {
				f.Errorf("%s: got the flag %q and access to %q, want %q and %q", step.name, flag, access, step.wantFlag, step.wantAccess)
			}
		}

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withForce))
		if access := f.secretAccess(); len(access) > 0 {
			f.Errorf("got access to %q after leaving", access)
		}
	})
}

func TestJoinRefusesSecretNamespacesWithoutIngress(t *testing.T) {
	withFixture(t, func(f *fixture) {
		o := prodOptions()
		o.SecretNamespaces = []string{"shop"}
		_, err := f.hub.Join(f.ctx, f.cluster, o)
		f.expectRefusal(err, "needs --ingress")
	})
}
