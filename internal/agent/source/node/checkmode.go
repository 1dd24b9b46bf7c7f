package node

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// CheckMode selects the health check for Nodes.
type Way string

const (
	// ByHealthz checks kube-proxy's health endpoint, which starts failing before the Node goes away.
	ByHealthz Way = "Healthz"
	// ByPort connects to each TCP node port, for clusters without kube-proxy. UDP and SCTP ports are
	// not checked.
	ByPort Way = "Port"
)

// noKubeProxy explains the ByPort mode to users.
const noKubeProxy = "no Node listens on kube-proxy's health port 10256, so health checks connect to each TCP node port instead; UDP and SCTP ports are not checked"

// check returns the health check for the mode. A check without a port uses the traffic port.
func (w Way) check() *clusterv1.HealthCheck {
	if w == ByPort {
		return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	}
	return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: HealthPort, Path: HealthPath}
}

// Reason returns the value of the tcp-health-check-fallback annotation, or "" if the mode needs
// none.
func (w Way) Reason() string {
	if w == ByPort {
		return noKubeProxy
	}
	return ""
}

// CheckModeOf returns the mode of the Node TargetGroup with the lowest index. The default is
// ByHealthz.
func WayOf(groups []*v1alpha1.TargetGroup) Way {
	first, lowest := ByHealthz, -1
	for _, g := range groups {
		index, ok := Index(g.Name)
		if !ok || lowest >= 0 && index > lowest {
			continue
		}
		first, lowest = ByHealthz, index
		if g.CheckedByPort() != "" {
			first = ByPort
		}
	}
	return first
}

// ProbeResult is the result of probing kube-proxy's health endpoint on a Node.
type Answer int

const (
	// NoResponse means that the probe timed out or the Node is unreachable. It is inconclusive.
	Silent Answer = iota
	// ConnectionRefused means that no process listens on the port.
	Refused
	// Unhealthy means that the endpoint returned an error status.
	Sick
	// Healthy means that the endpoint returned a 2xx or 3xx status.
	Well
)

// ProbeAddresses returns the addresses of the non-draining Nodes to probe. It skips NotReady and
// missing Nodes unless there are no others, because a dead Node never responds and would block a
// mode change.
func Asked(groups []*v1alpha1.TargetGroup, held func(uid string) bool) []string {
	var sound, others []string
	for _, g := range groups {
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			address := t.ServedAddress()
			switch {
			case address == "" || g.Drains(i):
			case t.Ready != nil && !*t.Ready || held(t.UID):
				others = append(others, address)
			default:
				sound = append(sound, address)
			}
		}
	}
	if len(sound) > 0 {
		return sound
	}
	return others
}

// The mode changes after SwitchThreshold consecutive probe rounds favor a change. These rounds are
// ConfirmInterval apart. Otherwise, rounds are ProbeInterval apart.
const (
	Rounds = 3
	Pause  = 10 * time.Second
	Rest   = 30 * time.Second
)

// ModeSelector chooses the CheckMode from consecutive rounds of probes. The zero value is ready to
// use.
type Checking struct {
	agreed int       // consecutive rounds that favored a change
	next   time.Time // earliest start of the next round
}

// Wait returns the time until the next round, or 0 if it is due.
func (c *Checking) Wait(now time.Time) time.Duration { return max(0, c.next.Sub(now)) }

// Reset discards the results of earlier rounds, but keeps the time of the next round.
func (c *Checking) Forget() { c.agreed = 0 }

// ShouldSwitch reports whether the probe results favor changing the mode. Switching to ByPort
// requires that all Nodes refuse the connection. Switching back requires that most responding Nodes
// are healthy. settled is true if the outstanding probes cannot affect the outcome.
func Other(present Way, nodes int, answers []Answer) (other, settled bool) {
	count := map[Answer]int{}
	for _, a := range answers {
		count[a]++
	}
	if present == ByPort {
		// Count only Nodes that responded, so that dead Nodes cannot prevent switching back.
		well, heard, rest := count[Well], len(answers)-count[Silent], nodes-len(answers)
		return 2*well > heard, rest == 0 || 2*well > heard+rest || 2*(well+rest) <= heard+rest
	}
	refused := count[Refused]
	return nodes > 0 && refused == nodes, refused < len(answers) || refused >= nodes
}

// Record records the outcome of a probe round and returns the mode to use.
func (c *Checking) Round(present Way, other bool, now time.Time) Way {
	if !other {
		c.agreed, c.next = 0, now.Add(Rest)
		return present
	}
	c.agreed++
	if c.agreed < Rounds {
		c.next = now.Add(Pause)
		return present
	}
	c.agreed, c.next = 0, now.Add(Rest)
	if present == ByPort {
		return ByHealthz
	}
	return ByPort
}
