package install

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

func TestTenantTokenDoesNotChangeJoinedTenant(t *testing.T) {
	const otherSettings = "in use by a cluster with other target settings"
	for name, c := range map[string]struct {
		options TenantOptions
		wantErr string
	}{
		"a new Tenant":               {options: TenantOptions{Name: "new", TargetCIDRs: []string{"10.0.0.0/24"}}},
		"a new Tenant without CIDRs": {options: TenantOptions{Name: "new"}, wantErr: "set --target-cidr"},
		"no settings":                {options: TenantOptions{Name: "prod"}},
		"the default target type":    {options: TenantOptions{Name: "prod", TargetType: v1alpha1.TargetTypeNodePort}},
		"another target type":        {options: TenantOptions{Name: "prod", TargetType: v1alpha1.TargetTypePod}, wantErr: otherSettings},
		"other CIDRs":                {options: TenantOptions{Name: "prod", TargetCIDRs: []string{"10.0.0.0/8"}}, wantErr: otherSettings},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addTenant("prod", testUID)

				token, err := f.hub.TenantToken(f.ctx, c.options, JoinTokenTTL)
				if c.wantErr != "" {
					f.expectRefusal(err, c.wantErr)
					return
				}
				f.must(err)
				f.expectKubeconfig(token.Kubeconfig, f.hub.Config.Host, c.options.Name, "fairlead-join")
			})
		})
	}
}

func TestProxyTokenLimitsProxyToItsOwnTokensAndPool(t *testing.T) {
	withFixture(t, func(f *fixture) {
		token, err := f.hub.ProxyToken(f.ctx, "edge-1", "edge", JoinTokenTTL)
		f.must(err)
		f.expectKubeconfig(token.Kubeconfig, f.hub.Config.Host, v1alpha1.SystemNamespace, "fairlead-join-proxy-edge-1")
		if pool := credential.ProxyPool(token.Kubeconfig); pool != "edge" {
			f.Errorf("the token names the pool %q, want edge", pool)
		}

		role := &rbacv1.Role{ObjectMeta: named(v1alpha1.ProxyNamespace, "edge-1")}
		f.hubAPI.load(role)
		want := []rbacv1.PolicyRule{{
			APIGroups:     []string{""},
			Resources:     []string{"serviceaccounts/token"},
			ResourceNames: []string{"edge-1"},
			Verbs:         []string{"create"},
		}, {
			APIGroups:     []string{"fairlead.dev"},
			Resources:     []string{"proxypools"},
			ResourceNames: []string{"edge"},
			Verbs:         []string{"join"},
		}}
		if diff := cmp.Diff(want, role.Rules); diff != "" {
			f.Errorf("rules (-want +got):\n%s", diff)
		}
		if len(role.OwnerReferences) != 0 {
			f.Errorf("got owners %v, want the pool to stay fixed after a revocation", role.OwnerReferences)
		}
	})
}

func TestProxyTokenRefusesNamesOfOtherComponents(t *testing.T) {
	for name, want := range map[string]string{
		"Edge_1":              "invalid proxy name",
		v1alpha1.ManagerLease: "invalid proxy name",
		"hub-node":            "in use by the proxy on a node of the hub",
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.hubAPI.add(&v1alpha1.Proxy{ObjectMeta: annotated("", "hub-node", v1alpha1.AnnotationNode, "hub-node")})

				_, err := f.hub.ProxyToken(f.ctx, name, "edge", JoinTokenTTL)
				f.expectRefusal(err, want)
			})
		})
	}
}

func TestProxyTokenRefusesMissingOrOtherPool(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.hubAPI.add(&v1alpha1.Proxy{ObjectMeta: named("", "edge-1"), Spec: v1alpha1.ProxySpec{Pool: "edge"}})

		for pool, want := range map[string]string{"": "set --pool", "internal": "is in the pool edge"} {
			_, err := f.hub.ProxyToken(f.ctx, "edge-1", pool, JoinTokenTTL)
			f.expectRefusal(err, want)
		}
	})
}

func TestHubThatServesItsNodesEndpointIssuesNoToken(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const kubeconfig = "{apiVersion: v1, kind: Config, clusters: [{cluster: {server: 'https://nodes.example.com:6443'}}]}"
		f.hubAPI.add(&corev1.ConfigMap{ObjectMeta: named("kube-public", "cluster-info"), Data: map[string]string{"kubeconfig": kubeconfig}})
		f.hubAPI.add(&v1alpha1.Address{ObjectMeta: named("", "192.0.2.11")})
		f.hub.dns = fakeDNS{"nodes.example.com": netip.MustParseAddr("192.0.2.11")}

		_, err := f.hub.ProxyToken(f.ctx, "edge-1", "edge", JoinTokenTTL)

		f.expectRefusal(err, "deadlocks after a power cut")
	})
}

func TestHubThatServesItsOwnEndpointIssuesNoToken(t *testing.T) {
	for address, isOwn := range map[string]bool{
		"192.0.2.10":         true,
		"192.0.2.10.tcp.443": true,
		"192.0.2.10.tcp.80":  false,
		"192.0.2.11":         false,
	} {
		t.Run(address, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addTenant("prod", testUID)
				f.hubAPI.add(&v1alpha1.Address{ObjectMeta: named("", address)})

				_, proxyErr := f.hub.ProxyToken(f.ctx, "edge-1", "edge", JoinTokenTTL)
				_, tenantErr := f.hub.TenantToken(f.ctx, TenantOptions{Name: "prod"}, JoinTokenTTL)
				for _, err := range []error{proxyErr, tenantErr} {
					if isOwn {
						f.expectRefusal(err, "deadlocks after a power cut")
					} else {
						f.must(err)
					}
				}
			})
		})
	}
}

func TestPreviousJoinTokenIsWithdrawn(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		issue := func() {
			f.hubAPI.writes = nil
			_, err := f.hub.TenantToken(f.ctx, TenantOptions{Name: "prod"}, JoinTokenTTL)
			f.must(err)
		}
		withdrawal := []string{
			"delete RoleBinding fairlead-join:claim",
			"delete RoleBinding fairlead-join",
			"delete Role fairlead-join",
			"delete ServiceAccount fairlead-join",
		}

		issue()
		creation := f.hubAPI.writes
		issue()
		if diff := cmp.Diff(slices.Concat(withdrawal, creation), f.hubAPI.writes); diff != "" {
			f.Errorf("writes for a second token (-want +got):\n%s", diff)
		}

		f.hubAPI.writes = nil
		f.must(f.hub.RevokeTenant(f.ctx, "prod"))
		if diff := cmp.Diff(append(withdrawal, revocationOf("fairlead-agent")...), f.hubAPI.writes); diff != "" {
			f.Errorf("writes for a revocation (-want +got):\n%s", diff)
		}
	})
}

// revocationOf returns the writes that revoke a ServiceAccount, which has no UID in these tests.
func revocationOf(account string) []string {
	return []string{"create Role revoked:", "create RoleBinding revoked:", "delete ServiceAccount " + account}
}

func TestRevocationDeletesOnlyServiceAccount(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		f.hubAPI.add(&corev1.ServiceAccount{ObjectMeta: named(v1alpha1.ProxyNamespace, "edge-1")})

		f.expectRefusal(f.hub.RevokeTenant(f.ctx, "staging"), "there is no Tenant staging")
		f.expectRefusal(f.hub.RevokeProxy(f.ctx, "edge-2"), "has no tokens to revoke")

		f.must(f.hub.RevokeTenant(f.ctx, "prod"))
		f.must(f.hub.RevokeProxy(f.ctx, "edge-1"))
		want := slices.Concat(revocationOf("fairlead-agent"), revocationOf("edge-1"))
		if !slices.Equal(f.hubAPI.writes, want) {
			f.Errorf("got writes %q, want %q", f.hubAPI.writes, want)
		}
	})
}
