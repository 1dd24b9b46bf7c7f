package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
)

// CiliumMode selects what Cilium does besides connecting Pods.
type CiliumMode string

const (
	// CiliumWithKubeProxy leaves Services to kube-proxy, which is Cilium's default.
	CiliumWithKubeProxy CiliumMode = "cilium"
	// CiliumEBPF replaces kube-proxy, and routes and masquerades with eBPF.
	CiliumEBPF CiliumMode = "cilium-ebpf"
	// CiliumDualStack is like CiliumEBPF, but also handles IPv6, which the other modes do not.
	CiliumDualStack CiliumMode = "cilium-dual-stack"
)

// InstallCilium replaces the bridge plugin with Cilium from `make cilium`, with VXLAN.
// The cluster must not have had Pods outside the host's network. Afterward, its Pods are no longer
// routable from other clusters. A second call can switch from CiliumWithKubeProxy to CiliumEBPF.
func (p *Namespaces) InstallCilium(ctx context.Context, c *Cluster, mode CiliumMode) error {
	if mode != CiliumWithKubeProxy && mode != CiliumEBPF && mode != CiliumDualStack {
		return fmt.Errorf("unknown network plugin %q: want %s, %s or %s", mode, CiliumWithKubeProxy, CiliumEBPF, CiliumDualStack)
	}
	replacesKubeProxy := mode != CiliumWithKubeProxy
	administer := func(script string, args ...any) (string, error) {
		return Run(ctx, p.client, "", "env", "-C", p.root, "KUBECONFIG="+c.Kubeconfig,
			"bash", "-eo", "pipefail", "-c", fmt.Sprintf(script, args...))
	}

	config, err := administer(`kubectl apply --server-side -f bin/cilium/crd >&2
		helm template cilium bin/cilium/chart --namespace kube-system --show-only templates/cilium-configmap.yaml \
			--values test/real/cluster/testdata/cilium/values.yaml --set kubeProxyReplacement=%[1]t,bpf.masquerade=%[1]t,ipv6.enabled=%[2]t |
			kubectl apply -f - -o json`, replacesKubeProxy, mode == CiliumDualStack)
	if err != nil {
		return err
	}
	if replacesKubeProxy {
		if _, err := administer("kubectl -n kube-system delete daemonset kube-proxy --cascade=foreground"); err != nil {
			return err
		}
	}

	install := func(node Host) error {
		podCIDRs := strconv.Quote(node.(*host).podCIDR)
		if mode == CiliumDualStack {
			podCIDRs += "," + strconv.Quote(node.(*host).podCIDR6)
		}
		const patch = `kubectl patch node %s -p '{"spec": {"podCIDR": %q, "podCIDRs": [%s]}}'`
		if _, err := administer(patch, node.Name(), node.(*host).podCIDR, podCIDRs); err != nil {
			return err
		}
		script := `"$0" install; "$0" stop; "$0" start`
		if replacesKubeProxy {
			script += `; "$0" remove_kube_proxy`
		}
		_, err := Run(ctx, node, config, "env", "KUBECONFIG="+c.Kubeconfig, "sh", "-ec", script, p.ciliumScript())
		return err
	}

	var wg sync.WaitGroup
	errs := make([]error, len(c.Nodes))
	for i, node := range c.Nodes {
		wg.Go(func() { errs[i] = install(node) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// StopCilium stops a node's Cilium agent, as an upgrade does. Its eBPF programs stay loaded.
func (p *Namespaces) StopCilium(ctx context.Context, node Host) error {
	_, err := Run(ctx, node, "", p.ciliumScript(), "stop")
	return err
}

// StartCilium starts a node's Cilium agent after StopCilium, and waits until it has reloaded its programs.
func (p *Namespaces) StartCilium(ctx context.Context, node Host) error {
	_, err := Run(ctx, node, "", p.ciliumScript(), "start")
	return err
}

func (p *Namespaces) ciliumScript() string {
	return filepath.Join(p.root, "test/real/cluster/cilium.sh")
}
