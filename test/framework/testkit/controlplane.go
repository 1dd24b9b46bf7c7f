package testkit

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// startAttempts is how often to try starting a control plane. Another process can take a port
// between the check that it is free and its use.
const startAttempts = 3

// componentEnv names a variable with space-separated NAME=VALUE pairs, which are added to the
// environment of the Kubernetes components.
const componentEnv = "FAIRLEAD_KUBE_ENV"

// ControlPlane is a running etcd, API server and set of controllers. It is safe for concurrent use.
// Methods that start or stop processes are serialized.
type ControlPlane struct {
	options Options
	kube    string // path of the kube binary
	dir     string
	temp    *tempDir // nil if Options.Dir is set
	subnet  *subnet
	ports   ports
	ca      *authority
	config  *rest.Config
	http    *http.Client // authenticates as the administrator

	mu          sync.Mutex
	etcd        *Process
	apiServer   *Process
	controllers *Process
	hollow      *Process // runs the simulated nodes; nil before StartNodes
	nodes       []NodeSpec
	// secondAPIServer is nil before AddAPIServer.
	secondAPIServer *Process
}

// Start starts a control plane and waits until the API server is ready and the default
// ServiceAccount exists. ctx applies only to startup. The control plane runs until Stop is called
// or this process exits.
func Start(ctx context.Context, o Options) (*ControlPlane, error) {
	if o.Name == "" {
		o.Name = "kube"
	}
	kube, err := KubeBinary(o.KubeBinary)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready after %s", readyTimeout))
	defer cancel()
	for attempt := 1; ; attempt++ {
		c, err := startOnce(ctx, o, kube)
		if err == nil {
			return c, nil
		}
		if attempt == startAttempts || ctx.Err() != nil || !errors.Is(err, errExited) || o.Dir != "" {
			return nil, fmt.Errorf("starting control plane %s: %w", o.Name, err)
		}
	}
}

// errExited indicates that a process exited during startup.
var errExited = errors.New("exited before it was ready")

func startOnce(ctx context.Context, o Options, kube string) (_ *ControlPlane, err error) {
	c := &ControlPlane{options: o, kube: kube, ports: choosePorts(o)}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Stop(context.WithoutCancel(ctx)))
		}
	}()
	if c.subnet, err = claimSubnet(o.Subnet); err != nil {
		return c, err
	}
	if err := c.makeDir(); err != nil {
		return c, err
	}
	if err := c.writeKeys(); err != nil {
		return c, err
	}
	for _, start := range []func() error{c.startEtcd, c.startAPIServer, c.startControllers} {
		if err := start(); err != nil {
			return c, err
		}
	}
	return c, c.waitReady(ctx)
}

func (c *ControlPlane) makeDir() error {
	var err error
	if c.options.Dir == "" {
		if c.temp, err = newTempDir(os.TempDir(), c.options.Name); err != nil {
			return err
		}
		c.dir = c.temp.path
		return nil
	}
	if c.dir, err = filepath.Abs(c.options.Dir); err != nil {
		return err
	}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	if old, err := os.ReadDir(c.dir); err != nil || len(old) > 0 {
		return errors.Join(err, fmt.Errorf("directory %s is not empty", c.dir))
	}
	return nil
}

func (c *ControlPlane) startEtcd() (err error) {
	c.etcd, err = c.startComponent("etcd", []string{
		"etcd",
		"--data-dir=" + c.path("etcd"),
		"--listen-client-url=" + c.url("http", c.ports.etcd),
		"--listen-peer-url=" + c.url("http", c.ports.etcdPeer),
		"--unsafe-no-fsync",
		"--heartbeat-ms=25", // starts faster than the default, for 0.1 s more CPU per minute
	})
	return err
}

func (c *ControlPlane) startAPIServer() (err error) {
	if path := c.options.APIServerBinary; path != "" {
		c.apiServer, err = c.startProgram(nil, "apiserver", path, c.apiServerFlags())
		return err
	}
	c.apiServer, err = c.startComponent("apiserver", append([]string{"kube-apiserver"}, c.apiServerFlags()...))
	return err
}

func (c *ControlPlane) startControllers() (err error) {
	names := defaultControllers
	if c.options.Controllers != nil {
		names = c.options.Controllers
	}
	if c.options.Quota {
		names = append(names[:len(names):len(names)], "resourcequota")
	}
	c.controllers, err = c.startComponent("controllers", append([]string{
		"controllers",
		"--kubeconfig=" + c.path("controllers.kubeconfig"),
		"--service-account-private-key-file=" + c.path("sa.key"),
		"--root-ca-file=" + c.path("ca.crt"),
		"--controllers=" + strings.Join(names, ","),
	}, c.options.ControllerFlags...))
	return err
}

func (c *ControlPlane) startComponent(component string, args []string) (*Process, error) {
	return c.startComponentOn(nil, component, args)
}

func (c *ControlPlane) startComponentOn(h Host, component string, args []string) (*Process, error) {
	return c.startProgram(h, component, c.kube, args)
}

func (c *ControlPlane) startProgram(h Host, component, path string, args []string) (*Process, error) {
	return StartProcess(Command{
		Host: h,
		Name: c.options.Name + " " + component,
		Path: path,
		Args: args,
		Env:  append(strings.Fields(os.Getenv(componentEnv)), c.options.Env...),
		Dir:  c.dir,
		Log:  c.path(component + ".log"),
	})
}

// waitReady waits until the API server is ready and the controllers have created the default
// ServiceAccount.
func (c *ControlPlane) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, p := range []*Process{c.etcd, c.apiServer, c.controllers} {
		go func() {
			select {
			case <-p.Done():
				cancel(fmt.Errorf("%s %w; log tail:\n%s", p.Name(), errExited, p.LogTail()))
			case <-ctx.Done():
			}
		}()
	}
	for _, path := range []string{"/readyz", "/api/v1/namespaces/default/serviceaccounts/default"} {
		err := poll.Until(ctx, 200*time.Millisecond, path, func(ctx context.Context) error {
			return c.call(ctx, http.MethodGet, path, nil, nil)
		})
		if err != nil && errors.Is(err, errExited) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w; API server log tail:\n%s", err, c.apiServer.LogTail())
		}
	}
	return nil
}

// Name returns the control plane's name.
func (c *ControlPlane) Name() string { return c.options.Name }

// Dir returns the directory that contains the logs, keys and kubeconfigs.
func (c *ControlPlane) Dir() string { return c.dir }

// Subnet returns the control plane's /24 of loopback addresses. The API server uses .1, and nodes
// start at .11 by default.
func (c *ControlPlane) Subnet() netip.Prefix { return c.subnet.prefix }

// APIServerAddress returns the address on which the API server listens.
func (c *ControlPlane) APIServerAddress() netip.AddrPort {
	return netip.AddrPortFrom(c.subnet.host(1), c.ports.apiServer)
}

// Kubeconfig returns the path of a self-contained kubeconfig for the user admin in the group
// system:masters.
func (c *ControlPlane) Kubeconfig() string { return c.path("kubeconfig") }

// RESTConfig returns a copy of the administrator's client configuration, with rate limiting
// disabled.
func (c *ControlPlane) RESTConfig() *rest.Config { return rest.CopyConfig(c.config) }

// Processes returns the control plane's running processes.
func (c *ControlPlane) Processes() []*Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := []*Process{}
	for _, p := range []*Process{c.etcd, c.apiServer, c.controllers, c.hollow} {
		if p != nil && p.Running() {
			all = append(all, p)
		}
	}
	return all
}

// APIServer returns the API server process.
func (c *ControlPlane) APIServer() *Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.apiServer
}

// StopAPIServer kills the API server, which breaks its connections. etcd keeps running.
func (c *ControlPlane) StopAPIServer(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.apiServer.Kill()
}

// StartAPIServer starts the stopped API server at the same address and waits until it is ready.
func (c *ControlPlane) StartAPIServer(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready after %s", readyTimeout))
	defer cancel()
	if err := c.apiServer.Start(); err != nil {
		return err
	}
	return c.waitReady(ctx)
}

// AddAPIServer starts a second API server at the address .2 of the subnet, with further flags, and does not wait
// until it is ready. It shares the first one's etcd and certificate. Call it at most once.
func (c *ControlPlane) AddAPIServer(flags ...string) (_ *Process, address netip.AddrPort, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	first := c.apiServer.Command()
	address = netip.AddrPortFrom(c.subnet.host(2), c.ports.apiServer)
	args := slices.Concat(first.Args, []string{"--bind-address=" + address.Addr().String()}, flags)
	c.secondAPIServer, err = c.startProgram(nil, "apiserver-2", first.Path, args)
	return c.secondAPIServer, address, err
}

// Stop kills all processes and removes the directory if it is temporary.
func (c *ControlPlane) Stop(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for _, p := range []*Process{c.hollow, c.controllers, c.secondAPIServer, c.apiServer, c.etcd} {
		if p != nil {
			errs = append(errs, p.Kill())
		}
	}
	if c.subnet != nil {
		c.subnet.release()
	}
	if c.temp != nil {
		errs = append(errs, c.temp.remove())
		c.temp = nil
	}
	return errors.Join(errs...)
}

func (c *ControlPlane) path(name string) string { return filepath.Join(c.dir, name) }

func (c *ControlPlane) url(scheme string, port uint16) string {
	return scheme + "://" + netip.AddrPortFrom(c.subnet.host(1), port).String()
}

func (c *ControlPlane) loadConfig() error {
	cfg, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig())
	if err != nil {
		return fmt.Errorf("reading back kubeconfig: %w", err)
	}
	cfg.QPS = -1
	c.config = cfg
	c.http, err = rest.HTTPClientFor(cfg)
	return err
}
