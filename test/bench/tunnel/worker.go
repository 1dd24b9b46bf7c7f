package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/rpc"
	"os"
	"runtime/pprof"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/connector"
	"fairlead.dev/fairlead/internal/tunnel/server"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
)

const (
	// workerEnv makes this program a Worker. It holds the path of the socket to listen on.
	workerEnv = "FAIRLEAD_BENCH_WORKER"

	podPort       = 8080
	podsPerTenant = 20
	checkInterval = 10 * time.Second

	blockBytes    = 64 << 10
	transferBytes = 32 << 20
)

// A client sends one of these bytes. The Pod returns it after the transfer, if there is one.
const (
	ping byte = iota
	download
	upload
)

// Worker is a child process that acts as a client, a Pod or one end of the tunnel. Its methods are remote procedures.
type Worker struct {
	server  *server.Server
	checker *health.Checker
	metrics *prometheus.Registry
	held    []net.Conn
	profile *os.File
}

// None is the argument or result of a procedure that needs none.
type None struct{}

func runWorker(socket string) error {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	s := rpc.NewServer()
	if err := s.Register(&Worker{}); err != nil {
		return err
	}
	s.Accept(listener)
	return nil
}

// StartServer starts a proxy's end of the tunnels.
func (w *Worker) StartServer(userspace bool, _ *None) error {
	w.checker = health.New(health.Options{Logger: slog.Default()})
	w.metrics = prometheus.NewRegistry()
	w.server = server.New(server.Options{
		Userspace:  userspace,
		Logger:     slog.Default(),
		Registerer: w.metrics,
	})
	go func() { log.Fatal(w.server.Run(context.Background())) }()
	return nil
}

// Configure configures the server, and checks the health of all Pods as a proxy does.
func (w *Worker) Configure(config tunnel.ServerConfig, _ *None) error {
	if err := w.server.Configure(config); err != nil {
		return err
	}

	check := lb.Check{Kind: lb.CheckTCP, Port: podPort, Interval: checkInterval, Timeout: 2 * time.Second, Rise: 1, Fall: 2}
	probes := map[lb.TenantID]map[lb.Probe]struct{}{}
	for _, t := range config.Tenants {
		own := map[lb.Probe]struct{}{}
		for pod := range podsPerTenant {
			own[lb.Probe{Check: check, Address: tunneladdr.Alias(t.Block, tunneladdr.FirstTargetIndex+pod)}] = struct{}{}
		}
		probes[lb.TenantID(t.Namespace)] = own
	}
	w.checker.SetProbes(probes)
	return nil
}

// State is a server's view of its tenants.
type State struct {
	UnreachableConnectors, HealthyPods int
	Failovers                          float64
}

// State reports the server's State.
func (w *Worker) State(_ None, state *State) error {
	families, err := w.metrics.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if family.GetName() == "fairlead_proxy_tunnel_failovers_total" {
			state.Failovers = family.GetMetric()[0].GetCounter().GetValue()
		}
	}

	for _, lanes := range w.server.Unreachable() {
		state.UnreachableConnectors += len(lanes)
	}
	for _, statuses := range w.checker.Statuses() {
		for _, status := range statuses {
			if status == lb.Healthy {
				state.HealthyPods++
			}
		}
	}
	return nil
}

// AddConnector starts a connector. A Worker can have many.
func (w *Worker) AddConnector(config tunnel.ConnectorConfig, _ *None) error {
	c, err := connector.New(connector.Options{Logger: slog.Default(), Registerer: prometheus.NewRegistry()})
	if err != nil {
		return err
	}
	go func() { log.Fatal(c.Run(context.Background())) }()

	targets := tunnel.Targets{}
	for pod := range podsPerTenant {
		targets[tunneladdr.FirstTargetIndex+pod] = tunnel.Target{Address: podAddress(pod), TCP: []uint16{podPort}}
	}
	c.SetTargets(targets)
	return c.Configure(config)
}

// StartPod answers clients on all addresses.
func (w *Worker) StartPod(None, *None) error {
	listener, err := net.Listen("tcp4", fmt.Sprint(":", podPort))
	if err != nil {
		return err
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				log.Fatal(err)
			}
			go answer(conn)
		}
	}()
	return nil
}

// answer ignores errors, because the client reports them.
func answer(conn net.Conn) {
	defer conn.Close()
	kind := make([]byte, 1)
	for {
		if _, err := conn.Read(kind); err != nil {
			return
		}
		switch kind[0] {
		case download:
			send(conn)
		case upload:
			receive(conn)
		}
		conn.Write(kind)
	}
}

func send(conn net.Conn) error { return transfer(conn.Write) }

func receive(conn net.Conn) error {
	return transfer(func(block []byte) (int, error) { return io.ReadFull(conn, block) })
}

func transfer(move func([]byte) (int, error)) error {
	block := make([]byte, blockBytes)
	for range transferBytes / blockBytes {
		if _, err := move(block); err != nil {
			return err
		}
	}
	return nil
}

func request(conn net.Conn, kind byte) error {
	conn.SetDeadline(time.Now().Add(time.Minute))
	message := []byte{kind}
	if _, err := conn.Write(message); err != nil {
		return err
	}

	var err error
	switch kind {
	case download:
		err = receive(conn)
	case upload:
		err = send(conn)
	}
	if err != nil {
		return err
	}
	_, err = conn.Read(message)
	return err
}

// Load describes connections with one request each.
type Load struct {
	Address                  string
	Kind                     byte
	Connections, Concurrency int
	// Hold leaves the connections open.
	Hold bool
}

// Run generates a Load.
func (w *Worker) Run(load Load, _ *None) error {
	if load.Hold {
		w.held = make([]net.Conn, load.Connections)
	}
	dialer := net.Dialer{Timeout: 10 * time.Second, KeepAlive: -1}
	all, ctx := errgroup.WithContext(context.Background())
	all.SetLimit(load.Concurrency)
	for i := range load.Connections {
		all.Go(func() error {
			conn, err := dialer.DialContext(ctx, "tcp4", load.Address)
			if err != nil {
				return fmt.Errorf("connection %d: %w", i, err)
			}
			if load.Hold {
				w.held[i] = conn
			} else {
				defer conn.Close()
			}
			return request(conn, load.Kind)
		})
	}
	return all.Wait()
}

// CheckHeld fails unless all held connections still work.
func (w *Worker) CheckHeld(None, *None) error {
	for _, conn := range w.held {
		if err := request(conn, ping); err != nil {
			return err
		}
	}
	return nil
}

// StartProfile starts a CPU profile.
func (w *Worker) StartProfile(path string, _ *None) (err error) {
	w.profile, err = os.Create(path)
	if err != nil {
		return err
	}
	return pprof.StartCPUProfile(w.profile)
}

// StopProfile completes the CPU profile.
func (w *Worker) StopProfile(None, *None) error {
	pprof.StopCPUProfile()
	return w.profile.Close()
}
