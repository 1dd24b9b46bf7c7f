package proxypool

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// member is a proxy that is neither fenced nor decommissioned.
type member struct {
	name   string
	live   bool
	status *v1alpha1.ProxyStatus
}

// setStatus updates the counts and conditions of pool. A pool without live proxies is Ready, because
// GitOps tools may wait for it before they create or repair the proxies.
func setStatus(pool *v1alpha1.ProxyPool, members []member) {
	live := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return !m.live })
	pool.Status.Proxies = new(int32(len(members)))
	pool.Status.LiveProxies = new(int32(len(live)))
	set := conditions.Setter(&pool.Status.Conditions, pool.Generation)

	problem := announcementProblem(live)
	if problem != nil {
		set(v1alpha1.ConditionReady, metav1.ConditionFalse, problem.Reason, diagnostic.Sentence(problem.Message))
	} else {
		set(v1alpha1.ConditionReady, metav1.ConditionTrue, clusterv1.ReasonReady, "")
		problem = degradation(pool.Name, members)
	}

	if problem != nil {
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, problem.Reason, diagnostic.Sentence(problem.Message))
	} else {
		set(clusterv1.ConditionDegraded, metav1.ConditionFalse, clusterv1.ReasonAsExpected, "")
	}
}

// announcementProblem returns the problem of the first live proxy if no live proxy can announce addresses. The
// likely cause is then the ProxyPool's spec, not a single host.
func announcementProblem(live []member) *diagnostic.Problem {
	if len(live) == 0 || slices.ContainsFunc(live, member.canAnnounce) {
		return nil
	}
	return live[0].failure(v1alpha1.ConditionAnnouncing)
}

// degradation returns the problem to show in a ProxyPool's status: that the pool has no proxy, or the first
// proxy that is not live, not ready or not announcing. It returns nil if there is none.
func degradation(pool string, members []member) *diagnostic.Problem {
	if len(members) == 0 {
		return diagnostic.Problemf(clusterv1.ReasonNoProxies,
			"the pool has no proxy; start one with --pool=%s, or give the ProxyPool the name of an existing pool", pool)
	}

	for _, m := range members {
		if !m.live {
			return diagnostic.Problemf(v1alpha1.ReasonLeaseExpired,
				"proxy %s does not renew its Lease; check that it is running and can reach the hub", m.name)
		}
		for _, conditionType := range []string{v1alpha1.ConditionReady, v1alpha1.ConditionAnnouncing} {
			if problem := m.failure(conditionType); problem != nil {
				return problem
			}
		}
	}
	return nil
}

// canAnnounce reports whether the ProxyPool's announcement settings, such as spec.interfaces and spec.bgp, work on
// this proxy. They do not if it lacks an interface, cannot set up announcement, or has no established BGP session.
// Other failures of the Announcing condition only make the pool Degraded.
func (m member) canAnnounce() bool {
	problem := m.failure(v1alpha1.ConditionAnnouncing)
	if problem == nil {
		return true
	}

	switch problem.Reason {
	case v1alpha1.ReasonNoInterface, v1alpha1.ReasonAnnouncementFailed:
		return false
	case v1alpha1.ReasonBGPSessionDown:
		isEstablished := func(s v1alpha1.BGPSession) bool { return s.Established }
		return m.status.Announcement != nil && slices.ContainsFunc(m.status.Announcement.BGPSessions, isEstablished)
	default:
		return true
	}
}

// failure returns the problem in a false condition of the proxy, or nil. A drain is not a problem.
func (m member) failure(conditionType string) *diagnostic.Problem {
	c := meta.FindStatusCondition(m.status.Conditions, conditionType)
	if c == nil || c.Status != metav1.ConditionFalse || c.Reason == v1alpha1.ReasonProxyDraining {
		return nil
	}
	return diagnostic.Problemf(c.Reason, "proxy %s: %s", m.name, c.Message)
}
