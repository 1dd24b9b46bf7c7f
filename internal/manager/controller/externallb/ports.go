package externallb

import (
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
)

const (
	// The delay before a refused port is tried again starts at firstRetry, and doubles up to 16 minutes.
	firstRetry   = 15 * time.Second
	maxDoublings = 6
	// maxUnusedPorts limits the node ports that a tenant can tie up by changing ports while a proxy lags.
	maxUnusedPorts = 16
	// maxPortMessage is the maximum length of an ExternalPort's message.
	maxPortMessage = 300
)

// refusal says why a port is not in the Service, and when to try again.
type refusal struct {
	diagnostic.Problem
	attempts int
	retryAt  time.Time
}

// portPlanner chooses the ports of one Service. Its timers start over when the manager restarts.
type portPlanner struct {
	refused map[ipam.Port]refusal
	// withheld says why ports that are due get no trial.
	withheld map[ipam.Port]diagnostic.Problem
	trials   hourlyCounter
	// trialStart is when the latest trial began, and trialRefused whether its failure has been counted.
	trialStart   time.Time
	trialRefused bool
	// lastNamespace had the latest trial.
	lastNamespace string
}

// newPortPlanner returns a planner that knows the refused ports in the Addresses, so that a restarted manager
// does not retry them all at once.
func newPortPlanner(d *demand, now time.Time) *portPlanner {
	p := &portPlanner{refused: map[ipam.Port]refusal{}, trials: hourlyCounter{}, trialStart: now}
	for port, state := range d.published {
		wasRefused := state.Reason == v1alpha1.ReasonExternalPortRefused || state.Reason == clusterv1.ReasonServiceRejected
		if wasRefused && state.NodePort == 0 {
			p.refuse([]ipam.Port{port}, diagnostic.Problem{Reason: state.Reason, Message: state.Message}, now)
		}
	}
	return p
}

// refuse records why ports could not be added to the Service of an external load balancer, and when to try
// each again on its own. A port that failed alone waits with exponential backoff. Ports that failed together
// are due at once, because it is not yet known which of them caused the failure.
func (p *portPlanner) refuse(ports []ipam.Port, why diagnostic.Problem, now time.Time) {
	for _, port := range ports {
		next := refusal{Problem: why, attempts: p.refused[port].attempts, retryAt: now}
		if len(ports) == 1 {
			next.retryAt = now.Add(firstRetry << min(next.attempts, maxDoublings))
			next.attempts++
		}
		p.refused[port] = next
	}
}

func refusedByCloud(cause string) diagnostic.Problem {
	return diagnostic.Problem{
		Reason:  v1alpha1.ReasonExternalPortRefused,
		Message: "The external load balancer did not accept the port: " + cause + ". Use another class, or ask the hub administrator.",
	}
}

// plan chooses the ports for the Service of an external load balancer, and returns them as its next record. A
// cloud that refuses one port stops updating the whole Service, so new ports are added on trial, and removed
// again if they fail. plan ends the current trial if that has an outcome, removes released ports when that is
// safe, and starts the next trial. The result has a different Trial pointer if a trial starts or ends.
func (p *portPlanner) plan(d *demand, record serviceRecord, e *evidence, now time.Time) serviceRecord {
	maps.DeleteFunc(p.refused, func(port ipam.Port, _ refusal) bool { return d.wanted[port] == "" })

	record = d.withoutReserved(record)
	next := record
	if record.Trial != nil {
		next = p.conclude(d, record, e, now)
	}

	used := slices.DeleteFunc(slices.Clone(next.Accepted), func(port ipam.Port) bool { return !d.held.Has(port) })
	if d.mayRemovePorts {
		next.Accepted = used
	}
	if next.Trial == nil && len(next.Accepted)-len(used) <= maxUnusedPorts {
		next.Trial = p.nextTrial(d, next, e, now)
	}

	if len(next.ports()) == 0 {
		return record // A Service needs a port, and deleting it would give up its address.
	}
	return next
}

// conclude ends the record's trial, an attempt to add ports to an external load balancer, if the load
// balancer has accepted or refused the ports, or if one of them is no longer held. Otherwise it returns the
// record unchanged. Refused ports leave the Service until their retry, because they would block its other
// updates.
func (p *portPlanner) conclude(d *demand, record serviceRecord, e *evidence, now time.Time) serviceRecord {
	ports := record.Trial.Ports
	elapsed := now.Sub(p.trialStart)
	isRetry := p.refused[ports[0]].Reason == v1alpha1.ReasonExternalPortRefused
	accepted, failure := e.outcome(record, elapsed, isRetry)
	abandoned := elapsed >= settleTime && slices.ContainsFunc(ports, func(port ipam.Port) bool { return !d.held.Has(port) })

	switch {
	case accepted:
		record.Accepted = record.ports()
		for _, port := range ports {
			delete(p.refused, port)
		}
	case failure != "":
		if e.brokeByMixing(record) {
			record.MixingFailedAt = d.pool.Generation
		}
		if !p.trialRefused {
			p.refuse(ports, refusedByCloud(failure), now)
		}
		p.trialRefused = true
	case !abandoned:
		return record
	}
	record.Trial = nil
	return record
}

// nextTrial chooses the ports to add to the Service of an external load balancer next, or returns nil if none
// is due. They stay on trial until the load balancer accepts or refuses them. Namespaces take turns. A trial
// has all new ports of one namespace or, if it has none, one port that was refused before.
//
// A second protocol can break the load balancer for all of its users. Such a port is refused without a trial
// if namespaces share the load balancer and the pool lacks mixedProtocols, or if that has already happened
// with the pool's current spec.
func (p *portPlanner) nextTrial(d *demand, record serviceRecord, e *evidence, now time.Time) *trial {
	mayMix := record.MixingFailedAt == 0 || record.MixingFailedAt != d.pool.Generation
	isShared := len(slices.Compact(slices.Sorted(maps.Values(d.wanted)))) > 1
	needsOptIn := isShared && !d.pool.Spec.ExternalLoadBalancer.MixedProtocols && !mixesProtocols(record.Accepted)
	due := map[string][]ipam.Port{}
	accepted := map[string]int{}
	for port, namespace := range d.wanted {
		differs := len(record.Accepted) > 0 && port.Protocol != record.Accepted[0].Protocol
		switch {
		case slices.Contains(record.Accepted, port):
			accepted[namespace]++
		case now.Before(p.refused[port].retryAt):
		case differs && needsOptIn:
			p.refuse([]ipam.Port{port}, refusedByCloud("a second protocol needs mixedProtocols in the address pool"), now)
		case differs && !mayMix:
			p.refuse([]ipam.Port{port}, refusedByCloud(mixingMessage), now)
		default:
			due[namespace] = append(due[namespace], port)
		}
	}

	p.withheld = map[ipam.Port]diagnostic.Problem{}
	for namespace, ports := range due {
		due[namespace] = p.admit(namespace, ports, accepted[namespace], now)
	}
	maps.DeleteFunc(due, func(_ string, ports []ipam.Port) bool { return len(ports) == 0 })
	if len(due) == 0 {
		return nil
	}

	namespaces := slices.Sorted(maps.Keys(due))
	turn := max(0, slices.IndexFunc(namespaces, func(namespace string) bool { return namespace > p.lastNamespace }))
	p.lastNamespace = namespaces[turn]
	p.trialStart = now
	p.trialRefused = false
	if len(record.Accepted) > 0 {
		p.trials.add(p.lastNamespace, now)
	}

	candidates := due[p.lastNamespace]
	ports := slices.DeleteFunc(slices.Clone(candidates), func(port ipam.Port) bool { return p.refused[port].Reason != "" })
	if len(ports) == 0 {
		byRetry := func(a, b ipam.Port) int { return p.refused[a].retryAt.Compare(p.refused[b].retryAt) }
		ports = []ipam.Port{slices.MinFunc(candidates, byRetry)}
	}
	return &trial{Ports: ports, Initial: e.service == nil, After: e.version(), Public: publicAddresses(e.service)}
}

// problemOf returns why an external load balancer does not forward a port, or a zero Problem. The result
// reaches the tenant through the Address's spec.external.ports and the LoadBalancer's status.
func (p *portPlanner) problemOf(port ipam.Port, record serviceRecord, e *evidence) diagnostic.Problem {
	accepted := slices.Contains(record.Accepted, port)
	hasAddress := len(publicAddresses(e.service)) > 0
	switch {
	case e.service != nil && e.service.DeletionTimestamp != nil:
		return waitingFor("is being deleted and will be replaced")
	case !accepted && p.withheld[port].Reason != "":
		return p.withheld[port]
	case !accepted && p.refused[port].Reason != "":
		return p.refused[port].Problem
	case !hasAddress && e.failureAfter(0) != "":
		return waitingFor("has no address: " + e.failureAfter(0))
	case !hasAddress:
		return waitingFor("has no address yet")
	case !accepted:
		return waitingFor("has not confirmed the port yet")
	}
	if _, failure := e.portStatus(port); failure != "" {
		return refusedByCloud(failure)
	}
	return diagnostic.Problem{}
}

func waitingFor(state string) diagnostic.Problem {
	return diagnostic.Problem{
		Reason:  clusterv1.ReasonWaitingForService,
		Message: "The external load balancer " + state + ". If this persists, ask the hub administrator.",
	}
}

// portStates returns the state of each held port on an external load balancer, for the Addresses'
// spec.external.ports. It omits the node port of a port on trial, which the load balancer has not accepted
// yet. No proxy therefore uses that port, and it can be removed without waiting for the proxies.
func (p *portPlanner) portStates(d *demand, e *evidence, blocked diagnostic.Problem) map[ipam.Port]v1alpha1.ExternalPort {
	record := d.currentRecord(e.service)
	existing := servicePorts(e.service)
	states := map[ipam.Port]v1alpha1.ExternalPort{}
	for port := range d.held {
		state := v1alpha1.ExternalPort{Protocol: clusterv1.Protocol(port.Protocol), Port: port.Number}
		problem := p.problemOf(port, record, e)
		switch {
		case d.reserved.Has(port):
			problem.Reason = v1alpha1.ReasonExternalPortRefused
			problem.Message = "The hub's Nodes need this port for health checks or their own services. Use another port."
		case d.layer4.Has(port):
			problem.Reason = clusterv1.ReasonNotSupported
			problem.Message = "The external load balancer sends the PROXY protocol, which only HTTP and HTTPS ports accept. " +
				"Move the port to another Gateway or Service."
		case slices.Contains(record.Accepted, port):
			state.NodePort = existing[port].NodePort
		case blocked.Reason != "":
			problem = blocked
		}
		state.Reason = problem.Reason
		state.Message = diagnostic.Shorten(problem.Message, maxPortMessage)
		states[port] = state
	}
	return states
}
