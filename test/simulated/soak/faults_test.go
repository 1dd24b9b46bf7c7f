//go:build e2e || long

package soak

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	// upgradeStepTimeout limits each wait of an upgrade, which a second fault can block.
	upgradeStepTimeout = 25 * time.Second
	// stopTimeout ends a connector's drain, which held connections would prolong to a minute. It exceeds the 30 seconds
	// for which Envoy reuses a connection through a tunnel.
	stopTimeout = 35 * time.Second
	lossPercent = 5
)

func (w *world) proxy(p Party) *lan.Proxy { return w.Proxies[p.Number-1] }

func (w *world) process(p Party) *testkit.Process {
	switch p.Kind {
	case Proxy:
		return w.proxy(p).Process
	case Envoy:
		return w.proxy(p).Envoy
	case Connector:
		return w.site.Connectors[p.Number-1].Process
	case Hub:
		return w.Hub.APIServer()
	case TenantAPI:
		return w.site.Plane.APIServer()
	case Manager:
		return w.Manager
	default:
		return w.site.Agent
	}
}

// inject causes a fault, and returns the function that repairs it.
func (w *world) inject(f Fault) (repair func() error, err error) {
	switch f.Action {
	case Kill:
		return func() error { return nil }, w.process(f.Party).Kill() // restartProcesses repairs it.
	case Freeze:
		return w.freeze(f.Party)
	case PowerOff:
		return w.powerOff(w.proxy(f.Party))
	case FillDisk:
		return w.FillDisk(w.proxy(f.Party))
	case Drain:
		return w.drain(w.proxy(f.Party))
	case Upgrade:
		return func() error { return nil }, w.upgrade()
	case Flood:
		return w.flood(), nil
	case Stall:
		return w.stall(), nil
	default:
		return w.partition(f)
	}
}

// restartProcesses does what a kubelet would. It fails for a process that no fault of the round may end.
func (w *world) restartProcesses() (err error) {
	processes := []*testkit.Process{w.Hub.APIServer(), w.Manager}
	for _, site := range w.sites {
		processes = append(processes, site.Plane.APIServer(), site.Agent)
		for _, c := range site.Connectors {
			processes = append(processes, c.Process)
		}
	}
	for _, p := range w.Proxies {
		processes = append(processes, p.Process, p.Envoy)
	}

	for _, p := range processes {
		if p.Running() {
			continue
		}
		if !slices.ContainsFunc(w.faults, func(f Fault) bool { return slices.Contains(w.mayEnd(f), p) }) {
			w.t.Errorf("%s has exited under %v:\n%s", p.Name(), w.faults, p.LogTail())
		}
		w.note("start %s", p.Name())
		err = errors.Join(err, p.Start())
	}
	return err
}

// mayEnd returns the processes that a fault may end. Besides those that it kills, Envoy's supervisor exits if
// Envoy hangs, and the manager and the agent do if they lose their leadership.
func (w *world) mayEnd(f Fault) []*testkit.Process {
	switch {
	case f.Action == PowerOff:
		return []*testkit.Process{w.proxy(f.Party).Process, w.proxy(f.Party).Envoy}
	case f.Party.Kind == Hub:
		return []*testkit.Process{w.process(f.Party), w.Manager}
	case f.Party.Kind == TenantAPI:
		return []*testkit.Process{w.process(f.Party), w.site.Agent}
	case f.Action == Kill, f.stops(Envoy), f.isOfControlPlane():
		return []*testkit.Process{w.process(f.Party)}
	default:
		return nil
	}
}

func (w *world) freeze(p Party) (repair func() error, err error) {
	pid := w.process(p).PID()
	if p.Kind == Envoy {
		if pid, err = envoytest.ChildPID(w.process(p)); err != nil {
			return nil, err
		}
	}

	resume := func() error {
		if w.process(p).Running() {
			_ = syscall.Kill(pid, syscall.SIGCONT) // An upgrade or Envoy's supervisor may have ended the process.
		}
		return nil
	}
	return resume, syscall.Kill(pid, syscall.SIGSTOP)
}

// powerOff keeps the rules of kube-proxy, which would be back before the proxy.
func (w *world) powerOff(p *lan.Proxy) (repair func() error, _ error) {
	w.Switch.Down(p.Port)
	if err := errors.Join(p.Kill(), p.Envoy.Kill(), p.ForgetBoot()); err != nil {
		return nil, err
	}
	_, err := lan.Shell(p.Host, `nft list tables | grep fairlead | while read -r table; do nft delete $table; done
		ip address flush dev lo scope global
		ip address flush dev lo scope nowhere
		conntrack -F`)

	return func() error {
		w.Switch.Up(p.Port)
		return nil
	}, err
}

func (w *world) drain(p *lan.Proxy) (repair func() error, _ error) {
	set := func(draining bool) error {
		ctx, cancel := context.WithTimeout(w.t.Context(), apiTimeout)
		defer cancel()
		return w.Drain(ctx, p, draining)
	}
	undo := func() error {
		return lan.Wait(w.t.Context(), "the drain ends", func() error { return set(false) })
	}
	return undo, set(true)
}

func (w *world) partition(f Fault) (repair func() error, _ error) {
	w.partitions++
	name := fmt.Sprint("partition", w.partitions)
	switch {
	case f.separates(Proxy, Hub):
		return pause(w.proxy(f.Party).Hub)
	case f.separates(Manager, Hub):
		return pause(w.ManagerLink)
	case f.separates(Agent, Hub):
		return pause(w.site.HubLink)
	case f.separates(Agent, TenantAPI):
		return pause(w.site.APILink)
	case f.Party.Kind == Connector:
		return run(w.site.NAT, connectorPartition(name, f))
	}

	other := lan.RouterNeighbor()
	switch f.Other.Kind {
	case Proxy:
		other = lan.Neighbor{Port: w.proxy(f.Other).Port}
	case Cluster:
		other = w.site.Neighbor
	}
	if f.Action == Lose {
		return run(w.Switch, lan.PacketLoss(name, w.proxy(f.Party), other, lossPercent))
	}
	return run(w.Switch, lan.Partition(name, w.proxy(f.Party), other, f.Direction))
}

func connectorPartition(name string, f Fault) lan.Fault {
	connector, other := fmt.Sprint("connector-", f.Party.Number-1), "wan0"
	if f.Other.Kind == Cluster {
		other = "pods"
	}

	var rules []string
	if f.Direction != lan.Inbound {
		rules = append(rules, fmt.Sprintf("iifname %s oifname %s drop", connector, other))
	}
	if f.Direction != lan.Outbound {
		rules = append(rules, fmt.Sprintf("iifname %s oifname %s drop", other, connector))
	}
	fault := lan.Firewall("forward", strings.Join(rules, "; "))
	return lan.Fault{Cause: strings.Replace(fault.Cause, "fault", name, 1), Repair: strings.Replace(fault.Repair, "fault", name, 1)}
}

func pause(link *fleet.Relay) (repair func() error, _ error) {
	link.PauseTraffic()
	return func() error {
		link.ResumeTraffic()
		return nil
	}, nil
}

func run(host *netns.Namespace, f lan.Fault) (repair func() error, _ error) {
	_, err := lan.Shell(host, f.Cause)
	return func() error {
		_, err := lan.Shell(host, f.Repair)
		return err
	}, err
}

// upgrade restarts the running processes like a rollout, which stops at the first one that does not become ready.
func (w *world) upgrade() error {
	const minReadyTime = 3 * time.Second
	for _, p := range []*testkit.Process{w.Manager, w.site.Agent} {
		if err := w.restart(p, nil); err != nil {
			return err
		}
	}
	for _, p := range w.Proxies {
		if err := w.upgradeProxy(p); err != nil {
			return err
		}
		time.Sleep(minReadyTime)
	}
	for _, c := range w.site.Connectors {
		if err := w.restart(c.Process, c.Host); err != nil {
			return err
		}
		time.Sleep(minReadyTime)
	}
	return nil
}

// upgradeProxy drains a proxy whose tunnels would stop while an external load balancer uses it, as its Pod does.
func (w *world) upgradeProxy(p *lan.Proxy) error {
	if w.topology.Entry != External || w.topology.Targets != Tunnel {
		return w.restart(p.Process, p.Host)
	}

	_, err := w.fairlead(upgradeStepTimeout, "drain", "proxy", p.Name(), "--wait=false")
	if err == nil {
		err = w.awaitDeregistration(p)
	}
	if err == nil {
		err = w.restart(p.Process, p.Host)
	}
	return errors.Join(err, lan.Wait(w.t.Context(), "the drain ends", func() error {
		_, err := w.fairlead(upgradeStepTimeout, "drain", "proxy", p.Name(), "--undo")
		return err
	}))
}

// awaitDeregistration waits until the external load balancers have stopped using a draining proxy. Its Pod would
// then wait for the open connections, but those that the clients hold never close, so a shorter wait has the same result.
func (w *world) awaitDeregistration(p *lan.Proxy) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), upgradeStepTimeout)
	defer cancel()

	err := poll.Until(ctx, 200*time.Millisecond, p.Name()+" to leave the external load balancers", func(ctx context.Context) error {
		proxy := &v1alpha1.Proxy{}
		if err := w.API.Get(ctx, client.ObjectKey{Name: p.Name()}, proxy); err != nil {
			return err
		}
		if state := proxy.ExternalTraffic(); state != v1alpha1.ExternalNone {
			return fmt.Errorf("its state is %s", state)
		}
		return nil
	})
	time.Sleep(traffic.Timeout)
	return err
}

// restart waits for the readiness of a process that has a host.
func (w *world) restart(p *testkit.Process, host *netns.Namespace) error {
	if !p.Running() {
		return nil
	}
	w.note("restart %s", p.Name())
	stopping, cancel := context.WithTimeout(w.t.Context(), stopTimeout)
	defer cancel()
	if err := p.Restart(stopping); err != nil || host == nil {
		return err
	}

	starting, cancel := context.WithTimeout(w.t.Context(), upgradeStepTimeout)
	defer cancel()
	return poll.Until(starting, 200*time.Millisecond, p.Name()+" to be ready", func(ctx context.Context) error {
		_, err := lan.Scrape(ctx, host, "/readyz")
		return err
	})
}

func (w *world) fairlead(timeout time.Duration, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()

	out, err := exec.CommandContext(ctx, w.Binary, append(args, "--kubeconfig", w.Hub.Kubeconfig())...).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("fairlead %s: %w: %s%s", strings.Join(args, " "), err, out, exit.Stderr)
	}
	return out, err
}
