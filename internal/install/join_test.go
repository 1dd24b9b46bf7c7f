package install

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/client-go/tools/clientcmd"
)

func internalIP(address string) corev1.NodeAddress {
	return corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address}
}

func externalIP(address string) corev1.NodeAddress {
	return corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: address}
}

func (f *fixture) addNode(name string, podCIDRs []string, addresses ...corev1.NodeAddress) {
	f.Helper()
	node := &corev1.Node{ObjectMeta: named("", name), Spec: corev1.NodeSpec{PodCIDRs: podCIDRs}}
	f.clusterAPI.add(node)
	node.Status.Addresses = addresses
	f.must(f.clusterAPI.store.Status().Update(f.ctx, node))
}

func (f *fixture) addHelmAgent() {
	f.clusterAPI.add(&appsv1.Deployment{
		ObjectMeta: annotated(v1alpha1.SystemNamespace, agentName, "meta.helm.sh/release-name", "agent"),
	})
}

func prodOptions() JoinOptions {
	return JoinOptions{TenantOptions: TenantOptions{Name: "prod", TargetCIDRs: []string{"10.0.0.0/24"}}}
}

func (f *fixture) join(o JoinOptions) *Joined {
	f.Helper()
	joined, err := f.hub.Join(f.ctx, f.cluster, o)
	f.must(err)
	return joined
}

func (f *fixture) agentDeployment() *appsv1.Deployment {
	f.Helper()
	d := &appsv1.Deployment{ObjectMeta: inSystemNamespace(agentName)}
	if !f.clusterAPI.load(d) {
		f.Fatal("the agent is not installed")
	}
	return d
}

// expectKubeconfig checks that a kubeconfig has the hub's address and a ServiceAccount's token.
func (f *fixture) expectKubeconfig(kubeconfig []byte, server, namespace, account string) {
	f.Helper()
	cfg, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	f.must(err)
	if cfg.Host != server || cfg.BearerToken != tokenFor(namespace, account) {
		f.Errorf("got server %s and token %q, want %s and the token of %s/%s", cfg.Host, cfg.BearerToken, server, namespace, account)
	}
}

func TestJoinCreatesTenantAndInstallsAgent(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNode("node-1", nil, internalIP("10.1.2.3"))
		f.hub.Server = "https://hub.internal:6443"

		f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}})

		tenant := &v1alpha1.Tenant{ObjectMeta: named("", "prod")}
		if !f.hubAPI.load(tenant) || !slices.Equal(tenant.Spec.TargetCIDRs, []string{"10.1.2.0/24"}) {
			f.Errorf("got target CIDRs %v, want the node's subnet", tenant.Spec.TargetCIDRs)
		}

		agent := f.agentDeployment().Spec.Template.Spec.Containers[0]
		if agent.Image != testImage || !slices.Contains(agent.Args, "--tenant=prod") || slices.Contains(agent.Args, "--ingress") {
			f.Errorf("got image %s and arguments %v, want the manager's image, --tenant and no --ingress", agent.Image, agent.Args)
		}

		secret := &corev1.Secret{ObjectMeta: inSystemNamespace(kubeconfigSecret)}
		f.clusterAPI.load(secret)
		f.expectKubeconfig(secret.Data["kubeconfig"], f.hub.Server, "prod", v1alpha1.AgentServiceAccount)

		writes := f.clusterAPI.writes
		if !slices.Contains(writes, "apply ClusterRole fairlead-agent-tenant") || slices.Contains(writes, "apply IngressClass fairlead") {
			f.Errorf("got writes %q, want the agent's permissions without those for Ingresses", writes)
		}
	})
}

func TestJoinAgainUpgradesAgentAndKeepsSettings(t *testing.T) {
	withFixture(t, func(f *fixture) {
		first := prodOptions()
		first.Ingress = true
		f.join(first)
		f.addNode("node-1", nil, internalIP("10.1.2.3"))

		joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}, Image: "fairlead:v2"})

		if !slices.Equal(joined.TargetCIDRs, first.TargetCIDRs) {
			f.Errorf("got target CIDRs %v, want %v", joined.TargetCIDRs, first.TargetCIDRs)
		}
		agent := f.agentDeployment().Spec.Template.Spec.Containers[0]
		if agent.Image != "fairlead:v2" || !slices.Contains(agent.Args, "--ingress") {
			f.Errorf("got image %s and arguments %v, want the new image and --ingress", agent.Image, agent.Args)
		}
		if !f.clusterAPI.load(&networkingv1.IngressClass{ObjectMeta: named("", "fairlead")}) {
			f.Error("the IngressClass is missing")
		}
	})
}

func TestJoinAgainKeepsManagementFlag(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		patched := f.agentDeployment()
		container := &patched.Spec.Template.Spec.Containers[0]
		container.Args = append(container.Args, "--management")
		f.must(f.cluster.Update(f.ctx, patched))

		f.join(prodOptions())

		if args := f.agentDeployment().Spec.Template.Spec.Containers[0].Args; !slices.Contains(args, "--management") {
			f.Errorf("got the arguments %v, want --management among them", args)
		}
	})
}

func TestJoinAgainKeepsHTTPProxy(t *testing.T) {
	const first, second = "http://user:secret@first:3128", "http://second:3128"
	withFixture(t, func(f *fixture) {
		for i, step := range []struct{ flag, want string }{{first, first}, {"", first}, {second, second}, {noProxy, ""}, {"", ""}} {
			f.hub.ProxyURL = step.flag
			f.join(prodOptions())

			secret := &corev1.Secret{ObjectMeta: inSystemNamespace(kubeconfigSecret)}
			f.clusterAPI.load(secret)
			written, err := clientcmd.Load(secret.Data["kubeconfig"])
			f.must(err)
			if got := written.Clusters["hub"].ProxyURL; got != step.want {
				f.Errorf("step %d: got proxy-url %q, want %q", i, got, step.want)
			}
			if f.hub.ProxyURL != step.flag {
				f.Errorf("step %d: the next cluster would get this cluster's proxy", i)
			}
		}
	})
}

func TestJoinAgainKeepsServerThatReachedSameHub(t *testing.T) {
	const chosen = "https://hub.internal:6443"
	withFixture(t, func(f *fixture) {
		joinAndExpect := func(want string) {
			f.join(prodOptions())
			secret := &corev1.Secret{ObjectMeta: inSystemNamespace(kubeconfigSecret)}
			f.clusterAPI.load(secret)
			if got := currentCluster(secret.Data["kubeconfig"]).Server; got != want {
				f.Errorf("got server %q, want %q", got, want)
			}
		}

		f.hub.Server = "https://unreachable.example.com"
		f.join(prodOptions())
		f.hub.Server = ""
		joinAndExpect(f.hub.Config.Host)

		f.hub.Server = chosen
		joinAndExpect(chosen)
		f.must(f.hub.rememberServer(f.Context(), f.cluster))
		f.hub.Server = ""
		joinAndExpect(chosen)
		f.hub.UID = "another-hub"
		joinAndExpect(f.hub.Config.Host)
	})
}

func TestJoinUpdatesTargetCIDRsOfSameCluster(t *testing.T) {
	withFixture(t, func(f *fixture) {
		tenant := f.addTenant("prod", testUID)

		f.join(prodOptions())

		f.hubAPI.load(tenant)
		if want := prodOptions().TargetCIDRs; !slices.Equal(tenant.Spec.TargetCIDRs, want) {
			f.Errorf("got target CIDRs %v, want %v", tenant.Spec.TargetCIDRs, want)
		}
	})
}

func TestJoinRestartsAgentOnlyForAnotherHubAddress(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		first := f.agentDeployment().Spec.Template.Annotations

		f.join(prodOptions())
		if !maps.Equal(first, f.agentDeployment().Spec.Template.Annotations) {
			f.Error("the Pod template changed for the same hub")
		}

		f.hub.Server = "https://hub.internal:6443"
		f.join(prodOptions())
		if maps.Equal(first, f.agentDeployment().Spec.Template.Annotations) {
			f.Error("the Pod template did not change with the hub's address")
		}
	})
}

func TestJoinRefusesWithoutChangingAnything(t *testing.T) {
	for want, prepare := range map[string]func(*fixture, *JoinOptions){
		"invalid tenant name":              func(_ *fixture, o *JoinOptions) { o.Name = "Prod" },
		"invalid target CIDR":              func(_ *fixture, o *JoinOptions) { o.TargetCIDRs = []string{"10.0.0.1/24"} },
		"invalid target type":              func(_ *fixture, o *JoinOptions) { o.TargetType = "Node" },
		"no Node with an IP address":       func(_ *fixture, o *JoinOptions) { o.TargetCIDRs = nil },
		"other hosts cannot reach the hub": func(f *fixture, _ *JoinOptions) { f.hub.Config.Host = "https://127.0.0.1:6443" },
		"invalid hub address":              func(f *fixture, _ *JoinOptions) { f.hub.Server = "http://hub.example.com" },
		"in use by another cluster":        func(f *fixture, _ *JoinOptions) { f.addTenant("prod", "other-uid") },
		"has already joined as staging":    func(f *fixture, _ *JoinOptions) { f.addTenant("staging", testUID) },
		"belongs to the Helm release":      func(f *fixture, _ *JoinOptions) { f.addHelmAgent() },
		"in use by a namespace in the hub": func(f *fixture, _ *JoinOptions) {
			f.hubAPI.add(&corev1.Namespace{ObjectMeta: named("", "prod")})
		},
		"is being deleted": func(f *fixture, _ *JoinOptions) {
			tenant := f.addTenant("prod", testUID, "example.com/keep")
			f.must(f.hubAPI.store.Delete(f.ctx, tenant))
		},
		"has no spec.podCIDRs": func(f *fixture, o *JoinOptions) {
			f.addNode("node-1", nil, internalIP("10.1.2.3"))
			o.TargetCIDRs = nil
			o.TargetType = v1alpha1.TargetTypePod
		},
	} {
		t.Run(want, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				o := prodOptions()
				prepare(f, &o)

				_, err := f.hub.Join(f.ctx, f.cluster, o)
				f.expectRefusal(err, want)
			})
		})
	}
}

func TestProposedCIDRsCoverNodesAndPods(t *testing.T) {
	for targets, want := range map[v1alpha1.TargetType]string{
		v1alpha1.TargetTypeNodePort: "10.1.2.0/24 198.51.100.0/24 fd00:1::/64",
		v1alpha1.TargetTypePod:      "10.1.2.0/24 10.244.0.0/16 198.51.100.0/24 fd00:1::/64 fd00:2::/56",
	} {
		t.Run(string(targets), func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addNode("both", []string{"10.244.1.0/24"}, externalIP("203.0.113.1"), internalIP("10.1.2.3"))
				f.addNode("dual-stack", []string{"10.244.2.0/24", "fd00:2:0:1::/64"}, internalIP("10.1.2.4"), internalIP("fd00:1::4"))
				f.addNode("external", []string{"172.16.0.0/12"}, externalIP("198.51.100.7"))

				joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod", TargetType: targets}})
				if got := strings.Join(joined.TargetCIDRs, " "); got != want {
					f.Errorf("got %s, want %s", got, want)
				}
			})
		})
	}
}

func TestWaitForAgentSaysWhyPodIsNotReady(t *testing.T) {
	pullFailure := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ErrImagePull", Message: "not found"}}
	unschedulable := corev1.PodCondition{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable, Message: "no nodes"}

	for want, status := range map[string]corev1.PodStatus{
		"its Pods are starting":                 {},
		"its Pod cannot be scheduled: no nodes": {Conditions: []corev1.PodCondition{unschedulable}},
		"ErrImagePull: not found":               {ContainerStatuses: []corev1.ContainerStatus{{Name: "agent", State: pullFailure}}},
		"its container has restarted":           {ContainerStatuses: []corev1.ContainerStatus{{Name: "agent", RestartCount: 2}}},
	} {
		t.Run(want, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.join(prodOptions())
				pod := &corev1.Pod{ObjectMeta: inSystemNamespace("agent-1")}
				pod.Labels = f.agentDeployment().Spec.Template.Labels
				f.clusterAPI.add(pod)
				pod.Status = status
				f.must(f.clusterAPI.store.Status().Update(f.ctx, pod))
				f.progress = nil

				f.expectError(f.hub.WaitForAgent(f.ctx, f.cluster, "prod"), "timed out waiting for the agent: "+want)
				if len(f.progress) != 1 {
					f.Errorf("got progress %q, want the reason once", f.progress)
				}
			})
		})
	}
}

func TestOldClustersAreRefused(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.clusterAPI.version = "v1.29.4+k3s1"
		_, err := f.hub.Join(f.ctx, f.cluster, prodOptions())
		f.expectRefusal(err, "tenant needs Kubernetes 1.30 or later, but the cluster runs v1.29.4+k3s1")

		f.hubAPI.version = "v1.31.4"
		_, err = f.hub.Join(f.ctx, f.cluster, prodOptions())
		f.expectRefusal(err, "hub needs Kubernetes 1.32")
		_, err = f.hub.TenantToken(f.ctx, prodOptions().TenantOptions, JoinTokenTTL)
		f.expectRefusal(err, "hub needs Kubernetes 1.32")
	})
}
