package main

import (
	"context"
	"fmt"
	"net/netip"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

const (
	// The client reaches the first Pod at each of these addresses.
	routedPath = "10.9.0.1:8080"
	tunnelPath = "10.9.0.2:8080"
	sshPath    = "10.0.1.1:5000"

	// proxyAddress is the proxy's address toward the tenant.
	proxyAddress = "10.0.2.1"

	// balancerRules stand in for the nftables data plane, with its priorities and conntrack mark.
	balancerRules = `nft 'table ip balancer {
	chain prerouting { type nat hook prerouting priority -102;
		ip daddr 10.9.0.1 ct mark set 0x1b000001 dnat to 10.0.3.2
		ip daddr 10.9.0.2 ct mark set 0x1b000001 dnat to 240.1.0.2
	}
	chain postrouting { type nat hook postrouting priority 101; ct mark 0x1b000001 masquerade; }
}'`
)

func podAddress(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 3, byte(2 + n)}) }

// network runs both ends of the tunnel without Kubernetes, with one Worker on each host:
//
//	client ──10.0.1.0/24── proxy ──10.0.2.0/24── connector ──10.0.3.0/24── pod
//
// All connectors have one source address, as they do behind a pool's entry address.
type network struct {
	*bench
	namespaces                    *netns.Network
	processes                     []*testkit.Process
	client, proxy, connector, pod *child
	config                        tunnel.ServerConfig
}

// child controls a Worker.
type child struct {
	*testkit.Process
	ctx  context.Context
	host *netns.Namespace
	rpc  *rpc.Client
}

func (c *child) try(method string, argument, result any) error {
	select {
	case call := <-c.rpc.Go("Worker."+method, argument, result, nil).Done:
		if call.Error != nil {
			return fmt.Errorf("%s of %s: %w\n%s", method, c.Name(), call.Error, c.LogTail())
		}
		return nil
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

func (c *child) call(method string, argument any) { must(c.try(method, argument, &None{})) }

func (b *bench) newNetwork() *network { return &network{bench: b, namespaces: netns.New()} }

func (n *network) close() {
	for _, p := range n.processes {
		p.Kill()
	}
	n.namespaces.Close()
}

func (n *network) start(connectorEnv ...string) {
	client, proxy := n.namespaces.Namespace("client"), n.namespaces.Namespace("proxy")
	connector, pod := n.namespaces.Namespace("connector"), n.namespaces.Namespace("pod")
	attach(client, proxy, "10.0.1.")
	attach(connector, proxy, "10.0.2.")
	attach(pod, connector, "10.0.3.")
	proxy.Route("10.0.3.0/24", "10.0.2.2")
	for i := range podsPerTenant {
		pod.Address("eth0", podAddress(i).String()+"/24")
	}
	client.Sysctl("ipv4/tcp_tw_reuse", "1")
	must(n.namespaces.Err())
	value(lan.Shell(proxy, balancerRules))

	n.client = n.startWorker(client)
	n.connector = n.startWorker(connector, connectorEnv...)
	n.pod = n.startWorker(pod)
	n.pod.call("StartPod", None{})
	n.config = tunnel.ServerConfig{
		AliasRange: netip.MustParsePrefix(tunneladdr.DefaultAliasRange),
		Address:    netip.MustParseAddr("240.0.0.2"),
		PrivateKey: value(wgtypes.GeneratePrivateKey()),
	}
	n.startProxy(proxy)
}

func attach(host, router *netns.Namespace, subnet string) {
	router.Link(host.Name(), host, "eth0")
	router.Address(host.Name(), subnet+"1/24")
	router.Sysctl("ipv4/ip_forward", "1")
	host.Address("eth0", subnet+"2/24")
	host.Route("0.0.0.0/0", subnet+"1")
}

func (n *network) startProcess(c testkit.Command) *testkit.Process {
	c.Log = filepath.Join(n.dir, c.Name+".log")
	p := value(testkit.StartProcess(c))
	n.processes = append(n.processes, p)
	return p
}

func (n *network) startWorker(host *netns.Namespace, env ...string) *child {
	socket := filepath.Join(n.dir, fmt.Sprint("socket-", len(n.processes)))
	command := testkit.Command{Name: host.Name(), Host: host, Path: value(os.Executable()), Env: append(env, workerEnv+"="+socket)}
	c := &child{Process: n.startProcess(command), ctx: n.ctx, host: host}
	must(lan.Wait(n.ctx, host.Name()+" listens", func() (err error) {
		c.rpc, err = rpc.Dial("unix", socket)
		return err
	}))
	return c
}

func (n *network) startProxy(host *netns.Namespace) {
	n.proxy = n.startWorker(host)
	n.proxy.call("StartServer", !n.kernel)
	n.proxy.call("Configure", n.config)
}

// addTenant starts the given number of connectors for a new tenant.
func (n *network) addTenant(connectors int) {
	number := len(n.config.Tenants) + 1
	tenant := tunnel.Tenant{Namespace: fmt.Sprint("tenant-", number), Block: netip.MustParsePrefix(fmt.Sprintf("240.%d.0.0/16", number))}
	keys := make([]tunnel.Key, connectors)
	for lane := range keys {
		keys[lane] = value(wgtypes.GeneratePrivateKey())
		tenant.Keys[lane] = publicKeys(keys[lane])
	}
	n.config.Tenants = append(n.config.Tenants, tenant)
	n.proxy.call("Configure", n.config)

	proxies := []tunnel.Proxy{{
		Name:     "proxy",
		Address:  n.config.Address,
		Keys:     publicKeys(n.config.PrivateKey),
		Endpoint: fmt.Sprint(proxyAddress, ":", tunneladdr.Port),
	}}
	for lane, key := range keys {
		n.connector.call("AddConnector", tunnel.ConnectorConfig{Block: tenant.Block, Lane: lane, PrivateKey: key, Proxies: proxies})
	}
}

// publicKeys includes a next key, because peers also spend resources on that.
func publicKeys(current tunnel.Key) []tunnel.Key {
	return []tunnel.Key{current.PublicKey(), value(wgtypes.GeneratePrivateKey()).PublicKey()}
}

func (n *network) startSSH() {
	key := filepath.Join(n.dir, "key")
	must(exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run())
	must(os.MkdirAll("/run/sshd", 0o755))
	n.startProcess(testkit.Command{Name: "sshd", Host: n.proxy.host, Path: value(exec.LookPath("sshd")), Args: []string{
		"-De", "-f", os.DevNull, "-h", key, "-oAuthorizedKeysFile=" + key + ".pub", "-oStrictModes=no", "-oGatewayPorts=yes",
	}})
	n.startProcess(testkit.Command{Name: "ssh", Host: n.connector.host, Path: "ssh", Args: []string{
		"-N", "-F", os.DevNull, "-i", key, "-c", "aes128-gcm@openssh.com", "-oIdentitiesOnly=yes", "-oBatchMode=yes",
		"-oConnectionAttempts=30", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=" + os.DevNull,
		"-R", fmt.Sprintf("%s:%s:%d", sshPath, podAddress(0), podPort), proxyAddress,
	}})
}

func (n *network) waitForPath(address string) {
	must(lan.Wait(n.ctx, address+" answers", func() error {
		return n.client.try("Run", Load{Address: address, Connections: 1, Concurrency: 1}, &None{})
	}))
}

func (n *network) state() (state State) {
	must(n.proxy.try("State", None{}, &state))
	return state
}

func (n *network) waitForState(what string, ok func(State) bool) {
	ctx, cancel := context.WithTimeout(n.ctx, 3*time.Minute)
	defer cancel()
	must(poll.Until(ctx, 250*time.Millisecond, what, func(context.Context) error {
		if state := n.state(); !ok(state) {
			return fmt.Errorf("%+v", state)
		}
		return nil
	}))
}

// profile runs work under the CPU profilers of both ends. Without -profile, it does nothing.
func (n *network) profile(name string, work func()) {
	if n.profileDir == "" {
		return
	}
	must(os.MkdirAll(n.profileDir, 0o755))
	for _, c := range []*child{n.proxy, n.connector} {
		c.call("StartProfile", filepath.Join(n.profileDir, name+"-"+c.Name()+".pprof"))
		defer c.call("StopProfile", None{})
	}
	work()
}
