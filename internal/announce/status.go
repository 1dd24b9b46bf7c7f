package announce

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync/atomic"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/util/wake"
)

func problemf(reason, format string, args ...any) Problem {
	return Problem{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func (p Problem) exists() bool { return p.Reason != "" }

func firstProblem(problems ...Problem) Problem {
	for _, p := range problems {
		if p.exists() {
			return p
		}
	}
	return Problem{}
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// statusPublisher owns the latest Status and the metrics that derive from it. Any goroutine may use
// latest and changed. Coordinator.mu guards outdated, and serializes the calls to publish.
type statusPublisher struct {
	log     *slog.Logger
	metrics *Metrics

	latest  atomic.Pointer[Status]
	changed chan struct{}
	// outdated is true if the status must be recomputed at the end of the next tick.
	outdated bool
}

func newStatusPublisher(log *slog.Logger, metrics *Metrics) *statusPublisher {
	return &statusPublisher{log: log, metrics: metrics, changed: make(chan struct{}, 1)}
}

func (p *statusPublisher) invalidate() { p.outdated = true }

// publish replaces the status, and signals changed if it differs from the previous one.
func (p *statusPublisher) publish(status *Status) {
	p.outdated = false
	p.metrics.observe(status)

	old := p.latest.Load()
	if reflect.DeepEqual(old, status) {
		return
	}
	if status.Problem.exists() && (old == nil || old.Problem != status.Problem) {
		p.log.Warn("cannot announce addresses reliably", "reason", status.Problem.Reason, "message", status.Problem.Message)
	}
	p.latest.Store(status)
	wake.Signal(p.changed)
}

// computeStatus collects the state of all parts into a new Status. That has room for one problem, so the
// problems are tried in order of severity.
func (c *Coordinator) computeStatus() *Status {
	sessions := c.bgp.describe(c.config.Pool.BGP)
	unreachable, vipProblem := c.diagnosis(sessions).describeVIPs(c.vips.all)
	announced, serving := c.vips.countAnnounced()

	problem := firstProblem(
		c.subnets.claimProblem(membership.Followed),
		c.hostProblem(),
		vipProblem,
		sessions.problem,
		c.subnets.defaultRouteProblem(),
		c.subnets.recoveryProblem(),
		c.faults.yieldProblem(),
		c.subnets.claimProblem(membership.Ignored),
		c.subnets.conflictProblem(),
		c.subnets.peerProblem(c.config.heartbeatPort()),
		c.subnets.partitionProblem(c.config.Peers),
		c.flows.problem(c.config),
		c.config.versionProblem(),
	)
	status := &Status{
		ProxyAnnouncement: v1alpha1.ProxyAnnouncement{
			Addresses:   announced,
			PublicKey:   base64.StdEncoding.EncodeToString(c.key.PublicKey().Bytes()),
			Subnets:     c.subnets.describe(&c.links),
			BGPSessions: sessions.list,
			BGPSummary:  sessions.summary,
		},
		Problem:     problem,
		Unreachable: unreachable,
		Drained:     c.config.Draining && !serving,
		Superseded:  c.vips.isSuperseded(),

		AwaitsConfirmation: c.awaitsConfirmation,
	}
	c.faults.describeYields(status, c.vips)
	status.Links, status.ExtraAddresses = c.links.describe()
	c.duplicates.describeForeign(status)
	status.UniqueAddresses = uniqueControlPlaneAddresses(c.vips.all)
	if status.Drained {
		status.IncomingTraffic = c.arrivals.traffic()
	}
	return status
}

// versionProblem reports a setting of a newer version. The proxy keeps announcing, because a ProxyPool
// restricts no access.
func (c *Config) versionProblem() Problem {
	if c.UnknownSetting == "" {
		return Problem{}
	}
	return problemf(clusterv1.ReasonNotSupported,
		"the proxy ignores the ProxyPool's %s because its version lacks that setting; upgrade the proxy", c.UnknownSetting)
}

func (c *Coordinator) diagnosis(sessions sessionReport) vipDiagnosis {
	return vipDiagnosis{
		config:      c.config,
		links:       &c.links,
		bgpFamilies: sessions.families,
		hasSpeaker:  c.bgp.speaker != nil,
	}
}

// hasUnreportedProblem reports whether clients cannot use one of the VIPs, and the status does not say so.
// Apply then updates the status at once, so that the proxy does not acknowledge a new load balancer without
// reporting that it cannot announce its address.
func (c *Coordinator) hasUnreportedProblem(vips []*vipState) bool {
	status := c.status.latest.Load()
	if status == nil || len(vips) == 0 {
		return false
	}

	diagnosis := c.diagnosis(c.bgp.describe(c.config.Pool.BGP))
	return slices.ContainsFunc(vips, func(v *vipState) bool {
		return v.frontends > 0 && !status.Unreachable[v.VIP].exists() && diagnosis.problemsOf(v).forTenant.exists()
	})
}

// hostProblem returns the first failed operation or unusable interface.
func (c *Coordinator) hostProblem() Problem {
	if err := firstError(c.links.err, c.heartbeats.err, c.vips.announceErr, c.bgp.err); err != nil {
		return Problem{Reason: v1alpha1.ReasonAnnouncementFailed, Message: err.Error()}
	}
	return c.subnets.interfaceProblem()
}
