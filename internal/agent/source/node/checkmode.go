package node

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// CheckMode selects the health check for Nodes.
type CheckMode string

const (
	// ByHealthz checks kube-proxy's health endpoint, which starts failing before the Node goes away.
	ByHealthz CheckMode = "Healthz"
	// ByPort connects to each TCP node port, for clusters without kube-proxy. UDP and SCTP ports are
	// not checked.
	ByPort CheckMode = "Port"
)

// noKubeProxy explains the ByPort mode to users.
const noKubeProxy = "no Node listens on kube-proxy's health port 10256, so health checks connect to each TCP node port instead; UDP and SCTP ports are not checked"

// check returns the health check for the mode. A check without a port uses the traffic port.
func (w CheckMode) check() *clusterv1.HealthCheck {
	if w == ByPort {
		return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	}
	return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: HealthPort, Path: HealthPath}
}

// Reason returns the value of the tcp-health-check-fallback annotation, or "" if the mode needs
// none.
func (w CheckMode) Reason() string {
	if w == ByPort {
		return noKubeProxy
	}
	return ""
}

// CheckModeOf returns the mode of the Node TargetGroup with the lowest index. The default is
// ByHealthz.
func CheckModeOf(groups []*v1alpha1.TargetGroup) CheckMode {
	first, lowest := ByHealthz, -1
	for _, g := range groups {
		index, ok := Index(g.Name)
		if !ok || lowest >= 0 && index > lowest {
			continue
		}
		first, lowest = ByHealthz, index
		if g.TCPFallbackReason() != "" {
			first = ByPort
		}
	}
	return first
}

// ProbeResult is the result of probing kube-proxy's health endpoint on a Node.
type ProbeResult int

const (
	// NoResponse means that the probe timed out or the Node is unreachable. It is inconclusive.
	NoResponse ProbeResult = iota
	// ConnectionRefused means that no process listens on the port.
	ConnectionRefused
	// Unhealthy means that the endpoint returned an error status.
	Unhealthy
	// Healthy means that the endpoint returned a 2xx or 3xx status.
	Healthy
)

// ProbeAddresses returns the addresses of the non-draining Nodes to probe. It skips NotReady and
// missing Nodes unless there are no others, because a dead Node never responds and would block a
// mode change.
func ProbeAddresses(groups []*v1alpha1.TargetGroup, retained func(uid string) bool) []string {
	var preferred, others []string
	for _, g := range groups {
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			address := t.PrimaryAddress()
			switch {
			case address == "" || g.IsDraining(i):
			case t.Ready != nil && !*t.Ready || retained(t.UID):
				others = append(others, address)
			default:
				preferred = append(preferred, address)
			}
		}
	}
	if len(preferred) > 0 {
		return preferred
	}
	return others
}

// The mode changes after SwitchThreshold consecutive probe rounds favor a change. These rounds are
// ConfirmInterval apart. Otherwise, rounds are ProbeInterval apart.
const (
	SwitchThreshold = 3
	ConfirmInterval = 10 * time.Second
	ProbeInterval   = 30 * time.Second
)

// ModeSelector chooses the CheckMode from consecutive rounds of probes. The zero value is ready to
// use.
type ModeSelector struct {
	agreed int       // consecutive rounds that favored a change
	next   time.Time // earliest start of the next round
}

// Wait returns the time until the next round, or 0 if it is due.
func (c *ModeSelector) Wait(now time.Time) time.Duration { return max(0, c.next.Sub(now)) }

// Reset discards the results of earlier rounds, but keeps the time of the next round.
func (c *ModeSelector) Reset() { c.agreed = 0 }

// ShouldSwitch reports whether the probe results favor changing the mode. Switching to ByPort
// requires that all Nodes refuse the connection. Switching back requires that most responding Nodes
// are healthy. settled is true if the outstanding probes cannot affect the outcome.
func ShouldSwitch(current CheckMode, nodes int, results []ProbeResult) (change, settled bool) {
	count := map[ProbeResult]int{}
	for _, a := range results {
		count[a]++
	}
	if current == ByPort {
		// Count only Nodes that responded, so that dead Nodes cannot prevent switching back.
		healthy, responded, rest := count[Healthy], len(results)-count[NoResponse], nodes-len(results)
		return 2*healthy > responded, rest == 0 || 2*healthy > responded+rest || 2*(healthy+rest) <= responded+rest
	}
	refused := count[ConnectionRefused]
	return nodes > 0 && refused == nodes, refused < len(results) || refused >= nodes
}

// Record records the outcome of a probe round and returns the mode to use.
func (c *ModeSelector) Record(current CheckMode, change bool, now time.Time) CheckMode {
	if !change {
		c.agreed, c.next = 0, now.Add(ProbeInterval)
		return current
	}
	c.agreed++
	if c.agreed < SwitchThreshold {
		c.next = now.Add(ConfirmInterval)
		return current
	}
	c.agreed, c.next = 0, now.Add(ProbeInterval)
	if current == ByPort {
		return ByHealthz
	}
	return ByPort
}
