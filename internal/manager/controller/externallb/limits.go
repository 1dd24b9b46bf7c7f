package externallb

import (
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
)

// These limits apply to each namespace.
const (
	// maxPorts, per Service, protects the hub's node ports, of which there are 2,768 by default.
	maxPorts = 100
	// maxTrials, per Service and hour, is in addition to one for each accepted port. On some clouds, each
	// change interrupts the load balancer. Retries stop earlier, to leave room for new ports.
	maxTrials            = 30
	maxTrialsWithRetries = 20
	// maxShortLived is per hour. Clouds charge a whole hour for a load balancer that existed for a minute.
	maxShortLived = 10
)

// hourlyCounter counts the events of the last hour by namespace.
type hourlyCounter map[string][]time.Time

func (c hourlyCounter) add(namespace string, now time.Time) {
	maps.DeleteFunc(c, func(other string, _ []time.Time) bool { return c.count(other, now) == 0 })
	c[namespace] = append(c[namespace], now)
}

func (c hourlyCounter) count(namespace string, now time.Time) int {
	c[namespace] = slices.DeleteFunc(c[namespace], func(t time.Time) bool { return now.Sub(t) >= time.Hour })
	return len(c[namespace])
}

// admit keeps one namespace from using up the hub's node ports, or from changing an external load balancer
// too often. It applies maxPorts and the hourly limits on trials, which are attempts to add ports to the
// Service. It returns the new ports that may go on trial, and adds the others to p.withheld. accepted is the
// number of ports that the namespace already has in the Service.
func (p *portPlanner) admit(namespace string, ports []ipam.Port, accepted int, now time.Time) (admitted []ipam.Port) {
	trials := p.trials.count(namespace, now) - accepted
	for _, port := range ipam.SortPorts(ports) {
		switch {
		case accepted+len(admitted) >= maxPorts:
			p.withheld[port] = *diagnostic.Problemf(clusterv1.ReasonQuotaExceeded,
				"A tenant can have %d ports on one external load balancer. Move this port to another.", maxPorts)
		case trials >= maxTrialsWithRetries && p.refused[port].Reason != "":
			p.withheld[port] = p.refused[port].Problem
		case trials >= maxTrials:
			p.withheld[port] = *diagnostic.Problemf(clusterv1.ReasonQuotaExceeded,
				"The tenant has changed the ports of the external load balancer too often. This port is added within an hour.")
		default:
			admitted = append(admitted, port)
		}
	}
	return admitted
}

// countDeletion counts a Service that was deleted within an hour of its creation toward maxShortLived, for the
// namespace of the Address's first holder.
func (r *Reconciler) countDeletion(a *v1alpha1.Address, service *corev1.Service) {
	age := r.Now().Sub(service.CreationTimestamp.Time) //wallclock: skew only shifts a rate limit
	if len(a.Spec.Holders) == 0 || age >= time.Hour {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shortLived.add(a.Spec.Holders[0].Namespace, r.Now())
}

// checkCreation returns a problem if all namespaces that want a new Service have reached maxShortLived. That
// limits how many external load balancers a tenant can create and soon delete, because clouds charge a whole
// hour for each.
func (r *Reconciler) checkCreation(d *demand) (problem diagnostic.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, namespace := range d.wanted {
		if r.shortLived.count(namespace, r.Now()) < maxShortLived {
			return diagnostic.Problem{}
		}
		problem = *diagnostic.Problemf(clusterv1.ReasonQuotaExceeded,
			"The tenant has deleted %d new external load balancers in the last hour. This one is created within an hour.", maxShortLived)
	}
	return problem
}
