//go:build long

package tunnel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
	"golang.org/x/net/dns/dnsmessage"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

type attacks struct {
	*fixture
	hostile, victim *lan.Site
}

func TestTunnelAttacks(t *testing.T) {
	base := start(t, nil, "hostile", "victim")
	f := attacks{fixture: base, hostile: base.sites[0], victim: base.sites[1]}

	f.run(t, "Neighbor", f.neighbor)
	f.run(t, "NamespaceUser", f.namespaceUser)
	f.run(t, "CompromisedHub", f.compromisedHub)
	f.run(t, "RawPackets", f.rawPackets)
	f.run(t, "HubCredentials", f.hubCredentials)
	f.run(t, "Endpoints", f.endpoints)
	f.run(t, "Revocation", f.revocation)
}

func mergePatch(format string, args ...any) client.Patch {
	return client.RawPatch(types.MergePatchType, fmt.Appendf(nil, format, args...))
}

func tenantOf(s *lan.Site) *v1alpha1.Tenant {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: s.Name}}
}

func connectorState(t *testing.T, s *lan.Site) (*corev1.Secret, *connectorstate.State) {
	secret := &corev1.Secret{}
	kubetest.Must(t, s.API.Get(t.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: connectorstate.Name}, secret))
	state, err := connectorstate.Decode(secret.Data)
	kubetest.Must(t, err)
	return secret, state
}

func redirect(r traffic.Route, to netip.AddrPort) traffic.Route {
	r.Name, r.Address = to.String(), to
	return r
}

// neighbor also stands for a Pod, whose packets the host forwards in the same way.
func (f attacks) neighbor(t *testing.T) {
	local := f.fromProxies(t, f.victim, lan.HTTPPort)[0]
	alias, remote := local.Address, lan.From(f.Router, local)
	waitForResponses(t, redirect(local, ipv6(alias)))
	for _, route := range []string{alias.Addr().String() + " via 10.1.0.11", ipv6(alias).Addr().String() + " via fd01::11"} {
		inject(t, f.Router, lan.Fault{Cause: "ip route add " + route, Repair: "ip route delete " + route})
	}
	t.Run("RouteToAlias", func(t *testing.T) { expectUnreachable(t, remote, redirect(remote, ipv6(alias))) })

	t.Run("ServiceWithAliasEndpoint", func(t *testing.T) {
		const rules = `nft 'table ip services {
	chain pods { type nat hook prerouting priority -100; tcp dport 30080 dnat to %[1]s; }
	chain host { type nat hook output priority -100; tcp dport 30080 dnat to %[1]s; }
}'`
		inject(t, f.Proxies[0].Host, lan.Fault{Cause: fmt.Sprintf(rules, alias), Repair: "nft delete table ip services"})
		nodePort := netip.MustParseAddrPort("10.1.0.11:30080")
		expectUnreachable(t, redirect(remote, nodePort), redirect(local, nodePort))
	})
	t.Run("TargetGroupOutsideTenant", func(t *testing.T) { f.expectTargetsRefused(t, f.API, "default", alias.Addr()) })
}

// expectTargetsRefused creates a load balancer for the addresses.
func (f attacks) expectTargetsRefused(t *testing.T, api client.Client, namespace string, addresses ...netip.Addr) {
	group := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "stolen", Labels: map[string]string{"app": "stolen"}},
	}
	for i, a := range addresses {
		name := fmt.Sprint("t", i)
		target := v1alpha1.Target{Name: name, UID: name, Addresses: []string{a.String()}, TunneledAddress: "10.244.1.2"}
		group.Spec.Targets = append(group.Spec.Targets, target)
	}
	kubetest.Must(t, api.Create(t.Context(), group))
	rename := strings.NewReplacer("default", namespace, "web", "stolen")
	kubetest.Must(t, f.Apply(t.Context(), rename.Replace(lan.LoadBalancer("stolen", "className: layer2, "+lan.DualStack))))

	balancer := &clusterv1.LoadBalancer{ObjectMeta: group.ObjectMeta}
	kubetest.Wait(t, f.API, balancer, "the targets to be refused", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Addresses) == 0 || !strings.Contains(fmt.Sprint(l.Status.Conditions), clusterv1.ReasonTargetNotAllowed) {
			return fmt.Errorf("status: %+v", l.Status)
		}
		return nil
	})
	var routes []traffic.Route
	for _, a := range balancer.Status.Addresses {
		routes = append(routes, redirect(service(t, f.victim, "web"), netip.AddrPortFrom(netip.MustParseAddr(a.Value), 80)))
	}
	expectUnreachable(t, slices.Repeat(routes, 5)...)
}

// expectOnlyWeb publishes a port, to know that the agent has caught up, and checks what connectors may dial.
func expectOnlyWeb(t *testing.T, s *lan.Site, port int) {
	name := fmt.Sprint("control-", port)
	kubetest.Must(t, s.Apply(t.Context(), lan.Service(name, port, "", "")))
	waitForResponses(t, service(t, s, name))

	shards := &corev1.ConfigMapList{}
	kubetest.Must(t, s.API.List(t.Context(), shards, client.InNamespace(v1alpha1.SystemNamespace)))
	for _, target := range aliastable.Decode(shards.Items) {
		isWeb := slices.ContainsFunc(s.Pods, func(p *lan.Pod) bool { return p.Address == target.Address.String() })
		if !isWeb || slices.Contains(target.TCP, lan.PrivatePort) {
			t.Errorf("connectors may dial %+v", target)
		}
	}
}

func (f attacks) namespaceUser(t *testing.T) {
	const manifests = `{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: user}, ` +
		`spec: {type: LoadBalancer, ports: [{port: 80, targetPort: 9090}]}}` + "\n" +
		`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{name: "", port: 9090}], ` +
		`metadata: {name: %[1]s, namespace: user, labels: {kubernetes.io/service-name: %[1]s, ` +
		`endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}, endpoints: [{nodeName: node, %[2]s}]}`
	kubetest.Must(t, f.victim.Apply(t.Context(), `{apiVersion: v1, kind: Namespace, metadata: {name: user}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: fairlead-tunnel-networks, namespace: user}, data: {user: 0.0.0.0/0}}`))
	shard := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "user", Name: aliastable.ShardName(300), Labels: map[string]string{aliastable.Label: "true"}},
		Data:       map[string]string{"300": `{"address":"10.244.1.2","tcp":[9090]}`},
	}
	kubetest.Must(t, f.victim.API.Create(t.Context(), shard))

	for name, endpoint := range map[string]string{
		"foreign-pod":       "addresses: [10.244.1.2]",
		"foreign-reference": "addresses: [10.244.1.2], targetRef: {kind: Pod, namespace: default, name: web-0}",
		"forged-reference":  "addresses: [10.244.1.3], targetRef: {kind: Pod, namespace: user, name: web-1}",
		"node":              "addresses: [192.168.0.2]",
		"metadata":          "addresses: [168.63.129.16]",
	} {
		kubetest.Must(t, f.victim.Apply(t.Context(), fmt.Sprintf(manifests, name, endpoint)))
	}
	expectOnlyWeb(t, f.victim, lan.CountedPort)

	private := f.fromProxies(t, f.victim, lan.PrivatePort)[0]
	planted := netip.AddrPortFrom(tunneladdr.Alias(tunneladdr.BlockOf(private.Address.Addr()), 300), lan.PrivatePort)
	expectUnreachable(t, private, redirect(private, planted))
}

func (f attacks) compromisedHub(t *testing.T) {
	web := f.fromProxies(t, f.victim, lan.HTTPPort)[0]
	block := tunneladdr.BlockOf(web.Address.Addr())
	private := netip.AddrPortFrom(web.Address.Addr(), lan.PrivatePort)
	routes := []traffic.Route{
		redirect(web, private),
		redirect(web, ipv6(private)),
		redirect(web, netip.AddrPortFrom(tunneladdr.Alias(block, tunneladdr.PingIndex), lan.HTTPPort)),
	}
	waitForResponses(t, lan.From(f.victim.Connectors[0].Host, redirect(web, netip.MustParseAddrPort("10.244.1.2:9090"))))

	// The hub permits the cluster's networks, and tells the agent of aliases that it never gave out.
	permit := mergePatch(`{"spec":{"targetCIDRs":["10.244.0.0/16","192.168.0.0/16"]}}`)
	kubetest.Must(t, f.API.Patch(t.Context(), tenantOf(f.victim), permit))
	var forged []v1alpha1.Target
	for i, address := range []string{"10.244.1.2", "10.244.1.9", "127.0.0.1", "169.254.169.254"} {
		alias, name := tunneladdr.Alias(block, 100+i), fmt.Sprint("forged-", i)
		forged = append(forged, v1alpha1.Target{Name: name, UID: name, Addresses: []string{alias.String()}, TunneledAddress: address})
		routes = append(routes, redirect(web, netip.AddrPortFrom(alias, lan.PrivatePort)))
	}
	groups := &v1alpha1.TargetGroupList{}
	kubetest.Must(t, f.API.List(t.Context(), groups, client.InNamespace(f.victim.Name)))
	for _, group := range groups.Items {
		kubetest.Update(t, f.API, &group, func(g *v1alpha1.TargetGroup) { g.Spec.Targets = append(g.Spec.Targets, forged...) })
	}
	expectOnlyWeb(t, f.victim, lan.FirstPodPort)
	expectUnreachable(t, routes...)
}

func (f attacks) hubCredentials(t *testing.T) {
	kubeconfig, err := f.Hub.ServiceAccountKubeconfig(t.Context(), f.hostile.Name, v1alpha1.AgentServiceAccount)
	kubetest.Must(t, err)
	api := kubetest.Client(t, kubetest.Config(t, kubeconfig))
	kill(t, f.hostile.Agent)
	_, victim := connectorState(t, f.victim)
	publish := func(namespace string, keys v1alpha1.TunnelKeys) error {
		text, _ := json.Marshal([]v1alpha1.TunnelConnector{{Keys: keys}})
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: v1alpha1.AgentLease}}
		return api.Patch(t.Context(), lease, mergePatch(`{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationTunnelConnectors, text))
	}

	t.Run("ForbiddenWrites", func(t *testing.T) {
		class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "layer2"}}
		takeBlock := mergePatch(`{"status":{"tunnel":{"aliasCIDR":%q}}}`, victim.Block)
		for name, err := range map[string]error{
			"its block":          api.Status().Patch(t.Context(), tenantOf(f.hostile), takeBlock),
			"the proxies' keys":  api.Status().Patch(t.Context(), class, mergePatch(`{"status":{"tunnel":null}}`)),
			"the victim's Lease": publish(f.victim.Name, v1alpha1.TunnelKeys{}),
		} {
			if !apierrors.IsForbidden(err) {
				t.Errorf("writing %s: got %v, want Forbidden", name, err)
			}
		}
	})

	// The messages alternate, so each wait ends only once the manager has seen the new keys.
	for _, c := range []struct {
		name, message string
		keys          v1alpha1.TunnelKeys
	}{
		{"OtherTenantsKeys", "has one of them", victim.Connectors()[0].Keys},
		{"RespelledKey", "malformed", v1alpha1.TunnelKeys{Current: victim.Connectors()[0].Keys.Current + "\n"}},
		{"ProxysKeys", "has one of them", *victim.Proxies[0].Keys},
	} {
		t.Run(c.name, func(t *testing.T) {
			kubetest.Must(t, publish(f.hostile.Name, c.keys))
			kubetest.Wait(t, f.API, tenantOf(f.hostile), "the keys to be rejected", func(tenant *v1alpha1.Tenant) error {
				if text := fmt.Sprint(tenant.Status.Conditions); !strings.Contains(text, c.message) {
					return fmt.Errorf("conditions: %s", text)
				}
				return nil
			})
		})
	}

	t.Run("ForeignTargets", func(t *testing.T) {
		alias := f.fromProxies(t, f.victim, lan.HTTPPort)[0].Address.Addr()
		proxy, hub := netip.MustParseAddr(victim.Proxies[0].Address), netip.MustParseAddr("10.2.0.50")
		f.expectTargetsRefused(t, api, f.hostile.Name, alias, tunneladdr.IPv6(alias), tunneladdr.OnLane(alias, 1), proxy, hub)
	})
}

// endpoints stores endpoints as the agent would. Malformed ones must not keep connectors from following a DNS record.
func (f attacks) endpoints(t *testing.T) {
	s := f.victim
	kill(t, s.Agent)
	var record atomic.Uint32
	record.Store(1)
	for _, c := range s.Connectors {
		serveDNS(t, c.Host, func() [4]byte { return [4]byte{192, 0, 2, byte(record.Load())} })
	}

	secret, state := connectorState(t, s)
	entry := netip.MustParseAddrPort(state.Proxies[0].Endpoint).Addr().String()
	shell(t, s.NAT, "nft 'table ip entry { chain moved { type nat hook prerouting priority -100; "+
		"ip daddr 192.0.2.0/24 dnat to "+entry+"; }; }'")
	for i, p := range state.Proxies {
		state.Proxies[i].Endpoint = strings.Replace(p.Endpoint, entry, "entry.example.", 1)
	}
	for i, endpoint := range []string{"[fe80::1%x\nreplace_peers=true]:1", "0.0.0.0:0", ":"} {
		state.Proxies = append(state.Proxies, v1alpha1.TunnelPeer{
			Name:     fmt.Sprint("forged-", i),
			Address:  fmt.Sprint("240.0.99.", i),
			Keys:     &v1alpha1.TunnelKeys{Current: tunnel.Key{byte(i)}.String()},
			Endpoint: endpoint,
		})
	}
	data, err := state.Encode()
	kubetest.Must(t, err)
	kubetest.Update(t, s.API, secret, func(secret *corev1.Secret) { secret.Data = data })

	for _, name := range []string{"Malformed", "ChangedDNSRecord"} {
		t.Run(name, func(t *testing.T) {
			inject(t, s.NAT, lan.Firewall("forward", fmt.Sprintf("oifname wan0 ct original ip daddr != 192.0.2.%d drop", record.Load())))
			waitForResponses(t, f.fromProxies(t, s, lan.HTTPPort)...)
		})
		record.Store(2)
	}
}

// serveDNS answers all queries at the address of the system's first name server.
func serveDNS(t *testing.T, host *netns.Namespace, address func() [4]byte) {
	server := "127.0.0.1"
	config, _ := os.ReadFile("/etc/resolv.conf")
	if match := regexp.MustCompile(`(?m)^nameserver\s+(\S+)`).FindSubmatch(config); match != nil {
		server = string(match[1])
	}
	shell(t, host, "ip address replace "+server+" dev lo")
	conn, err := host.ListenPacket("udp", net.JoinHostPort(server, "53"))
	kubetest.Must(t, err)
	t.Cleanup(func() { conn.Close() })

	go func() {
		buffer := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(buffer)
			var m dnsmessage.Message
			if err != nil || m.Unpack(buffer[:n]) != nil {
				return
			}
			m.Response, m.Authoritative = true, true
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   &dnsmessage.AResource{A: address()},
				}}
			}
			reply, _ := m.Pack()
			conn.WriteTo(reply, from)
		}
	}()
}

func (f attacks) revocation(t *testing.T) {
	t.Run("BlockedDeletion", func(t *testing.T) {
		kubetest.Must(t, kubetest.DeleteInUse(t.Context(), f.API, tenantOf(f.victim)))
		kubetest.Wait(t, f.API, tenantOf(f.victim), "the deletion to be blocked", func(tenant *v1alpha1.Tenant) error {
			if !meta.IsStatusConditionTrue(tenant.Status.Conditions, v1alpha1.ConditionDeletionBlocked) {
				return fmt.Errorf("conditions: %v", tenant.Status.Conditions)
			}
			return nil
		})
		time.Sleep(time.Second) // The proxies see the deletion.
		routes := append(f.fromProxies(t, f.victim, lan.HTTPPort), service(t, f.victim, "web"))
		waitForResponses(t, routes...)
	})
	t.Run("Suspension", func(t *testing.T) {
		f.expectCut(t, f.hostile, func() error {
			return f.API.Patch(t.Context(), tenantOf(f.hostile), mergePatch(`{"spec":{"suspend":true}}`))
		})
	})
	t.Run("Leave", func(t *testing.T) {
		hub := &install.Hub{Cluster: &install.Cluster{Client: f.API, Config: f.Hub.RESTConfig()}, Progress: func(string) {}}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		f.expectCut(t, f.victim, func() error { return hub.Leave(ctx, f.victim.Name, nil, true) })
	})
}

// expectCut logs how long the tunnel keeps answering after revoke starts.
func (f attacks) expectCut(t *testing.T, s *lan.Site, revoke func() error) {
	routes := f.fromProxies(t, s, lan.HTTPPort)
	waitForResponses(t, routes...)
	started, result := time.Now(), make(chan error, 1)
	go func() { result <- revoke() }()

	for {
		elapsed := time.Since(started)
		err := checkUnreachable(t.Context(), routes)
		if err == nil {
			t.Logf("the tunnel was cut within %s", elapsed)
			break
		}
		if elapsed > timeout {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	kubetest.Must(t, <-result)
}
