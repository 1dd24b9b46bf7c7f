package testkit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
)

const (
	nodeStateAnnotation = "hollow.fairlead.dev/state"
	nodeTimeout         = 2 * time.Minute
)

// Response is the JSON body that a simulated Pod returns for every HTTP request. GET /hold returns
// status 101 and one Response line, and then echoes data until either side closes. GET
// /stream?every=100ms returns one Response line per interval.
type Response struct {
	Cluster   string `json:"cluster"` // the control plane's Options.Name
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	PodIP     string `json:"podIP"`
	Node      string `json:"node"`
	Port      int    `json:"port"`
	// Client is the address and port that the Pod saw.
	Client string `json:"client"`
	Host   string `json:"host"`
	Method string `json:"method"`
	Path   string `json:"path"`
}

// StartNodes starts simulated nodes and waits until all are Ready. It can be called only once per
// control plane.
func (c *ControlPlane) StartNodes(ctx context.Context, specs []NodeSpec) (*Process, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hollow != nil {
		return nil, fmt.Errorf("nodes of control plane %s are already started", c.Name())
	}
	nodes, err := c.withAddresses(specs)
	if err != nil {
		return nil, err
	}
	args := []string{
		"hollow-nodes",
		"--kubeconfig=" + c.path("nodes.kubeconfig"),
		"--cluster-name=" + c.Name(),
		fmt.Sprintf("--healthz-port=%d", c.ports.kubeProxy),
	}
	for _, n := range nodes {
		arg := "--node=" + n.Name + "=" + n.Address.String()
		if n.Address6.IsValid() {
			arg += "," + n.Address6.String()
		}
		if n.Zone != "" {
			arg += ",zone=" + n.Zone
		}
		args = append(args, arg)
	}
	p, err := c.startComponentOn(c.options.NodesHost, "nodes", args)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, nodeTimeout, fmt.Errorf("not ready after %s", nodeTimeout))
	defer cancel()
	if err := c.waitNodes(ctx, p, nodes); err != nil {
		return nil, errors.Join(fmt.Errorf("starting the nodes of %s: %w; log tail:\n%s", c.Name(), err, p.LogTail()), p.Kill())
	}
	c.hollow, c.nodes = p, nodes
	return p, nil
}

// Nodes returns the nodes started by StartNodes, with their addresses filled in.
func (c *ControlPlane) Nodes() []NodeSpec {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes
}

func (c *ControlPlane) withAddresses(specs []NodeSpec) ([]NodeSpec, error) {
	if firstNodeHost+len(specs)-1 > lastNodeHost {
		return nil, fmt.Errorf("got %d nodes, but at most %d are supported", len(specs), lastNodeHost-firstNodeHost+1)
	}
	nodes := make([]NodeSpec, len(specs))
	for i, n := range specs {
		if !n.Address.IsValid() {
			n.Address = c.subnet.host(byte(firstNodeHost + i))
		}
		nodes[i] = n
	}
	return nodes, nil
}

// dialFrom returns a function that dials from h, or from the host network if h is nil.
func dialFrom(h Host) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		d := net.Dialer{}
		if h == nil {
			return d.DialContext(ctx, network, address)
		}
		return h.Dial(ctx, d, network, address)
	}
}

// waitNodes waits until each node is Ready and its kube-proxy health endpoint responds.
func (c *ControlPlane) waitNodes(ctx context.Context, p *Process, nodes []NodeSpec) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-p.Done():
			cancel(errExited)
		case <-ctx.Done():
		}
	}()
	healthClient := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialFrom(c.options.NodesHost)}}
	for _, n := range nodes {
		err := poll.Until(ctx, 20*time.Millisecond, "node "+n.Name, func(ctx context.Context) error {
			obj := &v1.Node{}
			if err := c.call(ctx, http.MethodGet, "/api/v1/nodes/"+n.Name, nil, obj); err != nil {
				return err
			}
			for _, condition := range obj.Status.Conditions {
				if condition.Type == v1.NodeReady && condition.Status == v1.ConditionTrue {
					return request(ctx, healthClient, http.MethodGet, "http://"+netip.AddrPortFrom(n.Address, c.ports.kubeProxy).String()+"/healthz", nil, nil)
				}
			}
			return errors.New("node is not Ready")
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// KillNode simulates a node failure. The node closes its listeners and stops its heartbeats but
// keeps established connections. The listeners close a few milliseconds after KillNode returns.
func (c *ControlPlane) KillNode(ctx context.Context, name string) error {
	return c.annotateNode(ctx, name, "dead")
}

// ReviveNode undoes KillNode.
func (c *ControlPlane) ReviveNode(ctx context.Context, name string) error {
	return c.annotateNode(ctx, name, nil)
}

// annotateNode sets the annotation that makes a simulated Node fail, or removes it if state is nil.
func (c *ControlPlane) annotateNode(ctx context.Context, name string, state any) error {
	patch := map[string]any{"metadata": map[string]any{"annotations": map[string]any{nodeStateAnnotation: state}}}
	if err := c.call(ctx, http.MethodPatch, "/api/v1/nodes/"+name, patch, nil); err != nil {
		return fmt.Errorf("annotating node %s: %w", name, err)
	}
	return nil
}
