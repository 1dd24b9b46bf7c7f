package node

import (
	"cmp"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/nodetargets"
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

const noKubeProxy = "no Node listens on kube-proxy's health port %d, so health checks connect to each TCP node port instead; UDP and SCTP ports are not checked"

// Check returns the health check for the mode. A check without a port probes each Service's node
// port.
func (w CheckMode) Check(kubeProxyPort uint16) *clusterv1.HealthCheck {
	if w == ByPort {
		return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	}
	return &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: int32(kubeProxyPort), Path: nodetargets.HealthPath}
}

// Reason explains to users why Nodes get TCP health checks. It returns "" if the health checks use
// kube-proxy's health endpoint instead.
func (w CheckMode) Reason(kubeProxyPort uint16) string {
	if w == ByPort {
		return fmt.Sprintf(noKubeProxy, kubeProxyPort)
	}
	return ""
}

// CheckModeOf returns the health check mode that is recorded on the first Node TargetGroup,
// normally nodes-0. The default is ByHealthz.
func CheckModeOf(groups []*v1alpha1.TargetGroup) CheckMode {
	first, lowest := ByHealthz, -1
	for _, g := range groups {
		index, ok := nodetargets.Index(g.Name)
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
	// Unhealthy means that kube-proxy's health endpoint returned an error status.
	Unhealthy
	// Healthy means that kube-proxy's health endpoint returned a 2xx or 3xx status.
	Healthy
)

// ProbeAddresses returns the addresses of the Nodes to probe for kube-proxy. It skips draining
// Nodes. NotReady and missing Nodes are used only if there are no others, because they probably
// cannot respond.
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

// The agent probes the Nodes for kube-proxy every ProbeInterval. If the result calls for another
// health check mode, it probes every ConfirmInterval, and switches after SwitchThreshold such
// results in a row.
const (
	SwitchThreshold = 3
	ConfirmInterval = 10 * time.Second
	ProbeInterval   = 30 * time.Second
)

// ModeSelector switches between kube-proxy and TCP health checks only after several consecutive
// rounds of probes agree. The zero value is ready to use.
type ModeSelector struct {
	interval time.Duration // replaces both intervals if it is not zero
	agreed   int           // consecutive rounds of probes that favored the other mode
	next     time.Time     // earliest time to probe the Nodes again
}

// Wait returns the time until the Nodes should be probed again, or 0 if that is already due.
func (c *ModeSelector) Wait(now time.Time) time.Duration { return max(0, c.next.Sub(now)) }

// Reset discards earlier kube-proxy probe results. It does not change when the Nodes are probed
// next.
func (c *ModeSelector) Reset() { c.agreed = 0 }

// ShouldSwitch reports whether to switch between checking kube-proxy's health endpoint and checking
// TCP node ports, given the results of probing kube-proxy. Switching to TCP checks requires that
// all Nodes refuse the connection. Switching back requires that most responding Nodes are healthy.
// settled is true if further results cannot change the answer.
func ShouldSwitch(current CheckMode, nodes int, results []ProbeResult) (change, settled bool) {
	count := map[ProbeResult]int{}
	for _, a := range results {
		count[a]++
	}
	if current == ByPort {
		// Ignore Nodes that did not respond, so that dead Nodes cannot block the return to kube-proxy
		// checks.
		healthy, responded, rest := count[Healthy], len(results)-count[NoResponse], nodes-len(results)
		return 2*healthy > responded, rest == 0 || 2*healthy > responded+rest || 2*(healthy+rest) <= responded+rest
	}
	refused := count[ConnectionRefused]
	return nodes > 0 && refused == nodes, refused < len(results) || refused >= nodes
}

// Record notes whether the latest round of kube-proxy probes called for a different health check
// mode, and returns the mode to use.
func (c *ModeSelector) Record(current CheckMode, change bool, now time.Time) CheckMode {
	if !change {
		c.agreed, c.next = 0, now.Add(cmp.Or(c.interval, ProbeInterval))
		return current
	}
	c.agreed++
	if c.agreed < SwitchThreshold {
		c.next = now.Add(cmp.Or(c.interval, ConfirmInterval))
		return current
	}
	c.agreed, c.next = 0, now.Add(cmp.Or(c.interval, ProbeInterval))
	if current == ByPort {
		return ByHealthz
	}
	return ByPort
}
