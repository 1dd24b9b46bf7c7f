package install

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestJoinKeepsSharedSubnet(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("other", "") // It has 10.9.0.0/24.
		f.addNode("node-1", nil, internalIP("10.9.0.3"))

		joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}})

		if !slices.Equal(joined.TargetCIDRs, []string{"10.9.0.0/24"}) {
			f.Errorf("got target CIDRs %v, want the subnet, so that later nodes get traffic", joined.TargetCIDRs)
		}
	})
}

func TestJoinAllowsHubNodesOnlyForHub(t *testing.T) {
	for _, c := range []struct{ sameUID, sameHost bool }{{false, false}, {true, false}, {true, true}} {
		withFixture(t, func(f *fixture) {
			if c.sameUID {
				f.hub.UID = f.cluster.UID
			}
			if c.sameHost {
				f.hub.Config.Host = f.cluster.Config.Host
			}

			f.join(prodOptions())

			tenant := &v1alpha1.Tenant{ObjectMeta: named("", "prod")}
			if !f.hubAPI.load(tenant) || tenant.Spec.AllowHubNodes != c.sameHost {
				f.Errorf("%+v: got spec.allowHubNodes %t", c, tenant.Spec.AllowHubNodes)
			}
		})
	}
}

// addNeighbors gives the hub a Pod network, its own Tenant, and another one with 10.88.0.0/16.
func (f *fixture) addNeighbors() {
	f.hubAPI.add(
		&corev1.Node{ObjectMeta: named("", "hub-1"), Spec: corev1.NodeSpec{PodCIDRs: []string{"10.244.0.0/24"}}},
		&v1alpha1.Tenant{ObjectMeta: named("", "local"), Spec: v1alpha1.TenantSpec{AllowHubNodes: true, TargetCIDRs: []string{"0.0.0.0/0", "::/0"}}},
		&v1alpha1.Tenant{ObjectMeta: named("", "older"), Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.88.0.0/16"}}},
	)
}

func TestJoinWithholdsProtectedRanges(t *testing.T) {
	for address, want := range map[string]string{
		"127.0.0.1":          "127.0.0.0/24 has loopback",
		"::ffff:127.0.0.1":   "127.0.0.0/24 has loopback",
		"169.254.169.254":    "169.254.169.0/24 has loopback, link-local or cloud metadata",
		"fd00:ec2::254":      "cloud metadata",
		"fe80::1%eth0":       "link-local",
		"0.0.0.0":            "not the network of a cluster",
		"::1":                "not the network of a cluster",
		"64:ff9b::10.88.1.1": "not the network of a cluster",
		"10.88.1.1":          "inside the range 10.88.0.0/16 of Tenant older",
		"10.96.0.10":         "the hub's Service network",
		"10.244.0.5":         "the hub's Pod network",
		"10.244.7.5":         "the hub's Pod network",
	} {
		t.Run(address, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addNeighbors()
				f.addNode("forged", nil, internalIP(address))
				o := JoinOptions{TenantOptions: TenantOptions{Name: "prod"}}
				_, err := f.hub.Join(f.ctx, f.cluster, o)
				f.expectRefusal(err, want)

				f.addNode("real", nil, internalIP("10.1.2.3"))
				joined := f.join(o)
				if !slices.Equal(joined.TargetCIDRs, []string{"10.1.2.0/24"}) || !strings.Contains(f.progress[0], want) {
					f.Errorf("got target CIDRs %v and progress %q, want only the real subnet and a warning", joined.TargetCIDRs, f.progress)
				}
			})
		})
	}
}

func TestJoinWithholdsProtectedPodNetworks(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNeighbors()
		f.addNode("forged", []string{"0.0.0.0/0", "10.0.0.0/8", "10.128.0.0/9", "10.244.0.0/15", "10.244.3.0/24", "10.245.3.0/24"}, internalIP("10.1.2.3"))

		joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod", TargetType: v1alpha1.TargetTypePod}})
		if want := []string{"10.1.2.0/24", "10.245.0.0/16"}; !slices.Equal(joined.TargetCIDRs, want) {
			f.Errorf("got target CIDRs %v, want %v", joined.TargetCIDRs, want)
		}
	})
}

func TestJoinGrantsHubSubnetBesideItsPods(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.hubAPI.add(&corev1.Node{
			ObjectMeta: named("", "hub-1"),
			Spec:       corev1.NodeSpec{PodCIDRs: []string{"192.168.128.0/24"}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{internalIP("192.168.1.2")}},
		})
		f.addNode("node-1", nil, internalIP("192.168.1.3"), internalIP("192.168.128.3"))

		joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}})
		if want := []string{"192.168.1.0/24"}; !slices.Equal(joined.TargetCIDRs, want) {
			f.Errorf("got target CIDRs %v, want %v", joined.TargetCIDRs, want)
		}
	})
}

func TestAutomaticJoinStaysInPermittedNetworks(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNode("node-1", nil, internalIP("10.1.2.3"), internalIP("10.2.0.70"), internalIP("10.3.0.1"))
		o := JoinOptions{TenantOptions: TenantOptions{Name: "prod"}, Automatic: &AutomaticJoin{}}
		_, err := f.hub.Join(f.ctx, f.cluster, o)
		f.expectRefusal(err, "outside the manager's --auto-join-networks")

		o.Automatic.Networks = tenancy.ParseRanges([]string{"10.1.0.0/16", "10.2.0.64/26"})
		joined := f.join(o)
		if want := []string{"10.1.2.0/24", "10.2.0.64/26"}; !slices.Equal(joined.TargetCIDRs, want) {
			f.Errorf("got target CIDRs %v, want %v", joined.TargetCIDRs, want)
		}
		if !strings.HasPrefix(joined.Withheld, "10.3.0.0/24 is outside") {
			f.Errorf("got withheld ranges %q, want the third subnet", joined.Withheld)
		}
	})
}

func TestAutomaticJoinTakesNoTunnelFromCluster(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNode("node-1", nil, internalIP("10.1.2.3"))
		forged := &appsv1.Deployment{ObjectMeta: inSystemNamespace(agentName)}
		forged.Spec.Template.Spec.Containers = []corev1.Container{{Args: []string{tunnelFlag}}}
		f.clusterAPI.add(forged)

		automatic := &AutomaticJoin{Networks: tenancy.ParseRanges([]string{"10.1.0.0/16"})}
		if f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}, Automatic: automatic}).Tunnel {
			f.Error("the cluster gave itself a tunnel")
		}
	})
}

func TestJoinPrintsRangesThatReplaceTunnel(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNode("node-1", nil, internalIP("10.1.2.3"))
		f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod", Tunnel: new(true)}})

		f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod", Tunnel: new(false)}})
		if !strings.Contains(strings.Join(f.progress, "\n"), "10.1.2.0/24") {
			f.Errorf("got progress %q, want the granted range", f.progress)
		}
	})
}
