package testkit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// proxyTimeout limits the wait for kube-proxy's first sync, which typically takes 0.3 s.
const proxyTimeout = 60 * time.Second

// kubeProxyUser gets kube-proxy's permissions from the default RBAC policy.
const kubeProxyUser = "system:kube-proxy"

// KubeProxy configures a real kube-proxy for one node.
type KubeProxy struct {
	// Node is the name of an existing Node whose first InternalIP is an address of Host.
	Node string
	// Host is the node's network namespace. It must have IP forwarding enabled and be able to reach
	// the API server's address.
	Host Host
	// Mode is the proxy mode. It defaults to nftables.
	Mode string
	// Binary is the absolute path of a kube-proxy to use instead of that in Options.KubeBinary.
	Binary string
	// ClusterCIDRs are the Pod CIDRs, at most one per IP family. Leave it empty for a cluster without
	// Pods.
	ClusterCIDRs []netip.Prefix
	// MinSyncPeriod is the minimum interval between rule updates. It defaults to one second, as in
	// kube-proxy.
	MinSyncPeriod time.Duration
}

// StartKubeProxy starts kube-proxy and waits for its first sync. kube-proxy exits when its Node is
// deleted or this process exits, and leaves its rules in the namespace. It requires root, and nft
// in PATH.
func (c *ControlPlane) StartKubeProxy(ctx context.Context, k KubeProxy) (*Process, error) {
	kubeconfig, err := c.UserKubeconfig(kubeProxyUser)
	if err != nil {
		return nil, err
	}
	config, err := c.writeKubeProxyConfig(k, kubeconfig)
	if err != nil {
		return nil, err
	}
	path, args := c.kube, []string{"kube-proxy", "--config=" + config}
	if k.Binary != "" {
		path, args = k.Binary, args[1:]
	}
	p, err := c.startProgram(k.Host, "kube-proxy-"+k.Node, path, args)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, proxyTimeout, fmt.Errorf("not ready after %s", proxyTimeout))
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	healthClient := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialFrom(k.Host)}}
	err = poll.Until(ctx, 20*time.Millisecond, p.Name(), func(ctx context.Context) error {
		if !p.Running() {
			end(errExited)
			return errExited
		}
		return request(ctx, healthClient, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/healthz", DefaultKubeProxyPort), nil, nil)
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting kube-proxy on node %s: %w; log tail:\n%s", k.Node, err, p.LogTail()), p.Kill())
	}
	return p, nil
}

// writeKubeProxyConfig writes a configuration file and returns its path. A file is needed because
// no flag sets the nftables minSyncPeriod.
func (c *ControlPlane) writeKubeProxyConfig(k KubeProxy, kubeconfig string) (string, error) {
	cidrs := []string{}
	for _, p := range k.ClusterCIDRs {
		cidrs = append(cidrs, p.String())
	}
	config := map[string]any{
		"apiVersion":         "kubeproxy.config.k8s.io/v1alpha1",
		"kind":               "KubeProxyConfiguration",
		"mode":               cmp.Or(k.Mode, "nftables"),
		"hostnameOverride":   k.Node,
		"clientConnection":   map[string]any{"kubeconfig": kubeconfig},
		"nodePortAddresses":  []string{"primary"},
		"nftables":           map[string]any{"minSyncPeriod": cmp.Or(k.MinSyncPeriod, time.Second).String()},
		"healthzBindAddress": fmt.Sprintf("0.0.0.0:%d", DefaultKubeProxyPort),
		// Zero values keep kube-proxy from changing the host's conntrack limits and timeouts.
		"conntrack": map[string]any{"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
	}
	if len(cidrs) > 0 {
		config["clusterCIDR"] = strings.Join(cidrs, ",")
	}
	text, err := json.Marshal(config)
	if err != nil {
		return "", fmt.Errorf("encoding the kube-proxy configuration for node %s: %w", k.Node, err)
	}
	path := c.path("kube-proxy-" + k.Node + ".json")
	return path, os.WriteFile(path, text, 0o600)
}
