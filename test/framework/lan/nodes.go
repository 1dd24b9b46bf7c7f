package lan

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// nodeRules imitate kube-proxy for the addresses of the classes layer2 and bgp, and for the probe address.
const nodeRules = `nft 'table inet services { chain prerouting { type nat hook prerouting priority -100;
	ip daddr { 10.1.0.0/20, 10.9.0.0/24 } tcp dport 80 dnat ip to 10.1.0.%[1]d:8080;
	ip6 daddr { fd01::/64, fd09::/64 } tcp dport 80 dnat ip6 to [fd01::%[1]d]:8080;
	ip daddr %[2]s dnat ip to 10.1.0.%[1]d;
	ip6 daddr %[3]s dnat ip6 to fd01::%[1]d;
}; }'`

func nodeName(n int) string { return fmt.Sprint("node-", n) }

// nodeHostNumber returns the last part of a node's addresses.
func nodeHostNumber(n int) int { return 20 + n }

// AddNodes starts the hosts node-1 to node-n on the proxies' subnet. They accept directly forwarded
// connections, and answer through the Router.
func (l *Lab) AddNodes(ctx context.Context, n int) error {
	server, err := testkit.Build(ctx, "test/real/cluster/testpod")
	if err != nil {
		return err
	}

	for i := 1; i <= n; i++ {
		host := l.network.Namespace(nodeName(i))
		l.NodeHosts = append(l.NodeHosts, host)
		l.plug(host, "lan0", nodeHostNumber(i))
		host.Route("0.0.0.0/0", "10.1.0.1")
		host.Route("::/0", "fd01::1")
		if err := l.network.Err(); err != nil {
			return err
		}

		rules := fmt.Sprintf(nodeRules, nodeHostNumber(i), lb.DirectProbeAddress(false), lb.DirectProbeAddress(true))
		if _, err := Shell(host, rules); err != nil {
			return err
		}
		if _, err := l.Run(host, nodeName(i), "/usr/bin/env", "HOSTNAME="+nodeName(i), server, "serve"); err != nil {
			return err
		}
	}
	return nil
}

// Nodes lists the targets of the LoadBalancers of ExposeNodes, by their numbers.
type Nodes struct{ Serving, Draining []int }

// SetNodes replaces the targets, and waits until new connections on the routes reach exactly the serving ones.
func (l *Lab) SetNodes(ctx context.Context, nodes Nodes, routes ...traffic.Route) error {
	const target = `{name: %[1]s, uid: %[1]s, state: %[2]s, addresses: [10.1.0.%[3]d, "fd01::%[3]d"]}`
	var targets, want []string
	for _, n := range nodes.Serving {
		targets = append(targets, fmt.Sprintf(target, nodeName(n), "Serving", nodeHostNumber(n)))
		want = append(want, nodeName(n))
	}
	for _, n := range nodes.Draining {
		targets = append(targets, fmt.Sprintf(target, nodeName(n), "Draining", nodeHostNumber(n)))
	}

	const group = `{kind: TargetGroup, metadata: {name: nodes, namespace: default, labels: {app: nodes}}, spec: {targets: [%s]}}`
	if err := l.Apply(ctx, fmt.Sprintf(group, strings.Join(targets, ", "))); err != nil {
		return err
	}

	slices.Sort(want)
	return Wait(ctx, fmt.Sprint("new connections reach ", want), func() error {
		for _, r := range routes {
			reached, err := nodesBehind(ctx, r)
			if err != nil {
				return err
			}
			if !slices.Equal(reached, want) {
				return fmt.Errorf("%s reaches %v", r.Name, reached)
			}
		}
		return nil
	})
}

func nodesBehind(ctx context.Context, r traffic.Route) ([]string, error) {
	reached := map[string]bool{}
	for range 40 {
		response, err := r.Request(ctx, "/")
		if err != nil {
			return nil, err
		}
		reached[response.Pod] = true
	}
	return slices.Sorted(maps.Keys(reached)), nil
}

// ExposeNodes is like Expose, for the targets of SetNodes and the Remote client.
func (l *Lab) ExposeNodes(ctx context.Context, name string, forwarding clusterv1.Forwarding, fields string) ([]traffic.Route, error) {
	return l.expose(ctx, l.Remote, name, nodesLoadBalancer(name, forwarding, fields))
}

func nodesLoadBalancer(name string, forwarding clusterv1.Forwarding, fields string) string {
	manifest := LoadBalancer(name, fmt.Sprintf("forwarding: %s, %s", forwarding, fields))
	return strings.Replace(manifest, "app: web", "app: nodes", 1)
}
