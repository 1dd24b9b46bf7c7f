package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	poolName  = "public"
	proxyPool = "edge"
	className = "edge"
	poolSize  = 2
	hosts     = 3
	services  = 3 // per namespace
)

var namespaces = []string{"blue", "red"}

// Options configures a run.
type Options struct {
	Seed uint64
	Bug  Bug
	// HubChanges enables restores and replacements of the hub.
	HubChanges bool
	// Machines adds control plane Machines, and LoadBalancers that select them, to the hub administrator's
	// namespace.
	Machines bool
	// Checks enables health checks of Machines, and makes their servers fail and recover.
	Checks bool
	// Stress adds faults to those that the seed selects.
	Stress Stress
	// Steps is the number of steps to run before faults stop.
	Steps int
	// Log, if set, receives one line for each change.
	Log func(format string, args ...any)
}

// Result is the outcome of a run.
type Result struct {
	// Violation describes the first invariant violation, or is empty.
	Violation string
	// These counters let tests verify that a run exercised the system.
	Programmed, Freed, Drained, Steps int
	// Changed counts hub restores and replacements. Resynced counts the proxies that recovered from
	// them. Kept counts the load balancer ports that had to keep serving traffic during them.
	Changed, Resynced, Kept int
	// Duplicates counts the proxies started with a duplicate name.
	Duplicates int
	// Gone counts completed Machine deletions. HooksRemoved counts the Machine deletion hooks that
	// were removed after a confirmed drain.
	Gone, HooksRemoved int
}

// World holds the state of one simulation run.
type World struct {
	Options
	random *rand.Rand
	server *server
	mgrs   [2]*manager
	hosts  [hosts]*host
	agents []*agent

	profile faultProfile
	delayed []func() (client.Object, error)
	// faultsOff is true while fault injection is disabled.
	faultsOff bool
	// incarnation counts the restores and replacements of the hub.
	incarnation int
	change      *change
	// past holds the hub's state just before each restore or replacement, oldest first.
	past []*server
	// backups holds the hub's backups, oldest first.
	backups []backup
	// restoring is spec.restoring of the address pool.
	restoring bool
	// working counts the reconciles in progress. interleaving is true while the simulation pauses an
	// API request to run other actions.
	working      int
	interleaving bool

	machineState

	quarantine time.Duration
	renewed    map[string]time.Time
	// returned holds, for each proxy, the resource version of the first renewal after its Lease last
	// expired.
	returned map[string]int64
	writer   *manager
	// proxyView is what the manager knew about the proxies at the start of the current reconcile.
	proxyView proxyView
	result    Result
}

func (w *World) hasBug(b Bug) bool { return w.Bug == b }
func (w *World) n(k int) int       { return w.random.IntN(k) }

// faulty randomly decides whether a request fails.
func (w *World) faulty() bool {
	return !w.faultsOff && w.profile.fault > 0 && w.n(w.profile.fault) == 0
}

// failf records an invariant violation. Only the first one is kept.
func (w *World) failf(format string, args ...any) {
	if w.result.Violation == "" {
		w.result.Violation = fmt.Sprintf(format, args...)
		w.trace("VIOLATION %s", w.result.Violation)
	}
}

// Run simulates the sequence of actions and faults that o.Seed determines. Each call must be in its
// own synctest bubble.
func Run(o Options) Result {
	w := &World{Options: o, random: rand.New(rand.NewPCG(o.Seed, 5)), server: newServer(), renewed: map[string]time.Time{}, returned: map[string]int64{}}
	w.server.observe = w.observe
	w.quarantine = time.Duration(w.n(2)) * 5 * time.Second
	w.drawFaultProfile()
	if o.Machines {
		w.machineState = newMachineState()
		w.drawHookTypes()
	}
	w.begin()
	for i := 0; i < o.Steps && w.result.Violation == ""; i++ {
		w.step()
		w.checkServed()
		w.result.Steps++
	}
	if w.result.Violation == "" {
		w.settle()
	}
	return w.result
}

func (w *World) begin() {
	w.createInitialObjects()
	for _, ns := range namespaces {
		w.agents = append(w.agents, newAgent(w, ns))
	}
	for i := range w.hosts {
		w.hosts[i] = newHost(w, i)
		if w.n(2) == 0 {
			w.hosts[i].busyPorts[81] = true
		}
		if i < 2 {
			w.hosts[i].start()
		}
	}
	for i := range w.mgrs {
		w.mgrs[i] = newManager(w, fmt.Sprintf("manager-%d", i))
	}
	w.mgrs[0].elect()
	w.warmUp()
}

// warmUp creates load balancers without faults, so that later faults have traffic to disrupt.
func (w *World) warmUp() {
	w.faultsOff = true
	for _, a := range w.agents {
		for range 2 + w.n(3) {
			a.simulateUser()
		}
	}
	w.warmUpMachines()
	for range 5 {
		w.round(time.Second)
	}
	w.faultsOff = false
	w.backUp()
}

func (w *World) must(_ client.Object, err error) {
	if err != nil {
		panic(err)
	}
}
