//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// emulatedCloud is the emulator behind a real infrastructure provider. Its virtual machines run nothing.
type emulatedCloud interface {
	// virtualMachines returns those that are powered on, by the name of their Machine.
	virtualMachines(ctx context.Context) (map[string]virtualMachine, error)
	// connect makes a host reachable at the address that the cloud reports for a virtual machine.
	connect(ctx context.Context, vm virtualMachine, host testcluster.Host) error
}

type virtualMachine struct {
	name, providerID string
	// address is empty if the guest chooses it.
	address string
}

// guests runs the bootstrap data of each virtual machine on a host, and cuts the host's power when the
// virtual machine stops. Each host is used once.
type guests struct {
	lab   *lab
	cloud emulatedCloud
	// fail ends the test, because a host cannot recover from a failed bootstrap.
	fail func(error)

	mu   sync.Mutex
	free []testcluster.Host
	// byMachine and byInfraMachine hold the hosts that are in use.
	byMachine, byInfraMachine map[string]*instance
	bootstraps                sync.WaitGroup
}

// startGuests boots hosts for the virtual machines of one cluster, and returns the range of their Pods.
func (l *lab) startGuests(cloud emulatedCloud, name string, count int) (podCIDR string) {
	l.t.Helper()
	hosts := l.bootHosts(name, count)
	failed, fail := context.WithCancelCause(context.Background())
	g := &guests{
		lab:            l,
		cloud:          cloud,
		fail:           fail,
		free:           hosts.Nodes,
		byMachine:      map[string]*instance{},
		byInfraMachine: map[string]*instance{},
	}
	l.failed, l.running = failed, g.running
	kubetest.Run(l.t, "the guests", g.run)
	return hosts.PodCIDR.String()
}

func (g *guests) running() map[string]*instance {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.byInfraMachine)
}

func (g *guests) run(ctx context.Context) error {
	defer g.bootstraps.Wait()
	ticker := time.NewTicker(labPollInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := g.sync(ctx); err != nil && ctx.Err() == nil {
			g.lab.logf("the guests will retry: %v", err)
		}
	}
}

func (g *guests) sync(ctx context.Context) error {
	vms, err := g.cloud.virtualMachines(ctx)
	machines := &capiv1.MachineList{}
	if err := errors.Join(err, g.lab.API.List(ctx, machines)); err != nil {
		return err
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	var errs []error
	for name := range g.byMachine {
		if _, on := vms[name]; !on {
			errs = append(errs, g.powerOff(name))
		}
	}
	for i := range machines.Items {
		machine := &machines.Items[i]
		if vm, on := vms[machine.Name]; on && g.byMachine[machine.Name] == nil && machine.DeletionTimestamp == nil {
			errs = append(errs, g.powerOn(ctx, machine, vm))
		}
	}
	return errors.Join(errs...)
}

func (g *guests) powerOn(ctx context.Context, machine *capiv1.Machine, vm virtualMachine) error {
	if len(g.free) == 0 {
		g.fail(fmt.Errorf("no host is free for Machine %s", machine.Name))
		return nil
	}
	data, err := readSecretValue(ctx, g.lab.API, machine.Namespace, *machine.Spec.Bootstrap.DataSecretName)
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	host := g.free[0]
	if err := g.cloud.connect(ctx, vm, host); err != nil {
		return err
	}

	g.free = g.free[1:]
	started := bootstrap(ctx, &g.bootstraps, host, vm.providerID, string(data), g.fail)
	g.byMachine[machine.Name] = started
	g.byInfraMachine[machine.Spec.InfrastructureRef.Name] = started
	g.lab.logf("Machine %s runs on %s", machine.Name, host.Name())
	return nil
}

func (g *guests) powerOff(machine string) error {
	host := g.byMachine[machine]
	host.cancel()
	if err := g.lab.network.PowerOff(host.Host); err != nil {
		return err
	}

	delete(g.byMachine, machine)
	maps.DeleteFunc(g.byInfraMachine, func(_ string, other *instance) bool { return other == host })
	g.lab.logf("%s is powered off", host.Name())
	return nil
}
