package externallb

import (
	"cmp"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// settleTime is the minimum duration of a trial on an existing Service. It also limits how often
	// tenants can add ports to it.
	settleTime = 3 * time.Second
	// confirmationTimeout ends the wait for a cloud's event, because client-go drops frequent events.
	confirmationTimeout = 2 * time.Minute

	mixingMessage = "the load balancer lost its address when it had several protocols"
)

// syncEvent is the latest event of one kind. Resource versions order events, because clocks can differ.
type syncEvent struct {
	version proxystate.Version
	message string
}

// evidence is what a load balancer implementation has reported about a Service.
type evidence struct {
	// service is nil if it does not exist.
	service                                     *corev1.Service
	started, synced, allocated, failed, onlyTCP syncEvent
}

// newEvidence finds the latest event of each kind among a Service's events. Kubernetes has no standard way to
// report that a load balancer has applied a change, so it recognizes the event reasons of
// k8s.io/cloud-provider, of the AWS, GKE and Hetzner controllers, and of MetalLB.
func newEvidence(service *corev1.Service, events []corev1.Event) *evidence {
	e := &evidence{service: service}
	byReason := map[string]*syncEvent{
		"EnsuringLoadBalancer":           &e.started,
		"EnsuredLoadBalancer":            &e.synced,
		"SuccessfullyReconciled":         &e.synced,
		"SyncLoadBalancerSuccessful":     &e.synced,
		"IPAllocated":                    &e.allocated,
		"SyncLoadBalancerFailed":         &e.failed,
		"SyncExternalLoadBalancerFailed": &e.failed,
		"FailedBuildModel":               &e.failed,
		"FailedDeployModel":              &e.failed,
		"LoadBalancerFailed":             &e.failed,
		"AllocationFailed":               &e.failed,
		"UnsupportedProtocolConfigured":  &e.onlyTCP,
	}
	for i := range events {
		event := &events[i]
		latest := byReason[event.Reason]
		version, err := proxystate.ParseVersion(event.ResourceVersion)
		if latest != nil && err == nil && version > latest.version {
			*latest = syncEvent{version, cmp.Or(event.Message, event.Reason)}
		}
	}
	return e
}

func (e *evidence) version() proxystate.Version {
	return max(e.started.version, e.synced.version, e.allocated.version, e.failed.version, e.onlyTCP.version)
}

// failureAfter returns the message of the latest failure event if that is newer than version and than every
// success event. Otherwise it returns "".
func (e *evidence) failureAfter(version proxystate.Version) string {
	if e.failed.version > max(version, e.synced.version, e.allocated.version) {
		return e.failed.message
	}
	return ""
}

// confirmsChanges reports whether the implementation records an event after each change. MetalLB does not.
func (e *evidence) confirmsChanges() bool {
	return e.started.version > 0 || e.synced.version > 0 ||
		slices.Contains(e.service.Finalizers, "service.kubernetes.io/load-balancer-cleanup") ||
		slices.Contains(e.service.Finalizers, "service.k8s.aws/resources")
}

// portStatus reports whether the Service's status lists a port, and returns its error. Some external load
// balancers report there whether they have accepted the port.
func (e *evidence) portStatus(p ipam.Port) (listed bool, failure string) {
	for _, in := range e.service.Status.LoadBalancer.Ingress {
		for _, status := range in.Ports {
			if status.Port != p.Number || string(status.Protocol) != p.Protocol {
				continue
			}
			if status.Error != nil {
				return true, *status.Error
			}
			listed = true
		}
	}
	return listed, ""
}

// portsError returns the message of the condition LoadBalancerPortsError, if it applies to the ports.
func (e *evidence) portsError(ports []ipam.Port) string {
	c := meta.FindStatusCondition(e.service.Status.Conditions, corev1.LoadBalancerPortsError)
	if c == nil || c.Status != metav1.ConditionTrue {
		return ""
	}
	if c.Reason == corev1.LoadBalancerPortsErrorReason && !mixesProtocols(ports) {
		return "" // The condition can outlast the second protocol.
	}
	return cmp.Or(c.Message, c.Reason)
}

// brokeByMixing reports whether the load balancer lost its addresses after a trial added a second protocol.
func (e *evidence) brokeByMixing(record serviceRecord) bool {
	before := record.Trial.Public
	kept := slices.ContainsFunc(publicAddresses(e.service), func(a v1alpha1.PublicAddress) bool { return slices.Contains(before, a) })
	return len(before) > 0 && !kept && mixesProtocols(record.ports()) && !mixesProtocols(record.Accepted)
}

// outcome evaluates a trial, in which new ports were added to the Service of an external load balancer. It
// decides whether the load balancer has accepted the ports, or returns why it refused them. Both results are
// zero while that is still unknown. elapsed is the age of the trial, and isRetry is true if the load balancer
// has refused the port before.
//
// The Service's status takes precedence over its events. If neither decides, a load balancer with an address
// counts as accepting the ports: after confirmationTimeout, or after settleTime if it never confirms changes.
// The exception is a retry or a second protocol on a load balancer that has reported a failure before.
func (e *evidence) outcome(record serviceRecord, elapsed time.Duration, isRetry bool) (accepted bool, failure string) {
	t := record.Trial
	if e.brokeByMixing(record) {
		return false, mixingMessage
	}

	hasAddress := len(publicAddresses(e.service)) > 0
	provisioned := t.Initial && hasAddress
	canDecideEarly := provisioned && allTCP(t.Ports)
	if elapsed < settleTime && !canDecideEarly {
		return false, ""
	}

	if message := e.portFailure(record); message != "" {
		return false, message
	}
	if provisioned || hasAddress && e.listsPorts(t.Ports) {
		return true, ""
	}

	accepted, failure = e.outcomeFromEvents(record, elapsed, isRetry)
	return accepted && hasAddress, failure
}

// portFailure returns the error that an external load balancer reports about the ports on trial, or "". Those
// ports were just added to its Service. After an error they are removed again, because a cloud that refuses
// one port stops updating the whole Service.
func (e *evidence) portFailure(record serviceRecord) string {
	for _, p := range record.Trial.Ports {
		if _, failure := e.portStatus(p); failure != "" {
			return failure
		}
	}
	if !allTCP(record.Trial.Ports) && e.onlyTCP.message != "" {
		return e.onlyTCP.message
	}
	return e.portsError(record.ports())
}

// listsPorts reports whether the Service's status lists all of the ports.
func (e *evidence) listsPorts(ports []ipam.Port) bool {
	for _, p := range ports {
		if listed, _ := e.portStatus(p); !listed {
			return false
		}
	}
	return true
}

// outcomeFromEvents decides from a Service's events whether its external load balancer has accepted the ports
// on trial, which were just added, or returns why it refused them. Both results are zero while that is still
// unknown. outcome calls it if the Service's status does not decide.
func (e *evidence) outcomeFromEvents(record serviceRecord, elapsed time.Duration, isRetry bool) (accepted bool, failure string) {
	t := record.Trial
	timedOut := elapsed >= confirmationTimeout

	// An outcome that precedes the latest start may be about the ports from before the trial.
	since := max(t.After, e.started.version)
	if timedOut {
		since = t.After
	}
	if message := e.failureAfter(since); message != "" {
		return false, message
	}

	sawTrial := e.started.version == 0 || e.started.version > t.After
	confirmed := sawTrial && e.synced.version > since
	if confirmed || !e.confirmsChanges() {
		return true, ""
	}
	if !timedOut {
		return false, ""
	}

	// The confirmation may have been dropped. But frequent failures are dropped too, and a port that is
	// accepted by mistake blocks all later changes.
	addsProtocol := mixesProtocols(record.ports()) && !mixesProtocols(record.Accepted)
	if (isRetry || addsProtocol) && e.failed.version > 0 {
		return false, "it confirmed nothing, and its last error was: " + e.failed.message
	}
	return true, ""
}

func allTCP(ports []ipam.Port) bool {
	return !slices.ContainsFunc(ports, func(p ipam.Port) bool { return p.Protocol != string(corev1.ProtocolTCP) })
}

func mixesProtocols(ports []ipam.Port) bool {
	return slices.ContainsFunc(ports, func(p ipam.Port) bool { return p.Protocol != ports[0].Protocol })
}
