package monitor

// A port whose source ranges exclude the proxies cannot be tested. While its connections fail, unrestricted
// ports of the same kind are tested as stand-ins, and the port shares their fault.

import (
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// pathKind is equal for ports whose connections take the same way through the host.
type pathKind struct{ isIPv6, isHTTP, isDirect, needsUserSpace bool }

func (p *port) kind() pathKind {
	return pathKind{
		isIPv6:         p.ID.Address.Is6(),
		isHTTP:         p.isHTTP,
		isDirect:       p.Forwarding == lb.ForwardDirect,
		needsUserSpace: p.NeedsUserSpace(),
	}
}

func (p *port) canStandInFor(restricted *port) bool {
	return len(p.Sources) == 0 && p.Announce != "" && p.allowsProbes() && p.kind() == restricted.kind()
}

// outcomeOfStandIns returns the outcome for a port that no peer may connect to, from the tests of similar
// ports. It requests those tests if needed. Other ports are weak evidence, so a fault begins only while all
// of the port's own connections fail.
func (m *Monitor) outcomeOfStandIns(s *pathState) pathOutcome {
	allFail := m.traffic.ports[s.port.ID.Socket()].allFail()
	if (allFail || s.isFault()) && m.standInsFail(s.port) {
		return pathFailedHere
	}
	if allFail {
		m.requestStandIns(s.port)
	}
	return pathPassed
}

// standInsFail reports whether a stand-in of the port's own tenant has a fault, or stand-ins of at least
// sharedMargin other tenants do. A tenant can make its own ports fail on one proxy, and that must not move
// another's address.
func (m *Monitor) standInsFail(restricted *port) bool {
	failing := map[lb.TenantID]bool{}
	for socket, s := range m.paths {
		if p := m.ports[socket]; p != nil && s.isFault() && p.canStandInFor(restricted) {
			failing[p.tenant] = true
		}
	}
	return failing[restricted.tenant] || len(failing) >= sharedMargin
}

// requestStandIns helps to diagnose a failing port whose source ranges keep peers from testing it. It
// schedules path tests of similar, unrestricted ports instead: one of the same tenant, and one each of
// sharedMargin other tenants, as standInsFail needs. Go's random map order varies the choice, so a stand-in
// with broken targets only delays the result.
func (m *Monitor) requestStandIns(restricted *port) {
	t := m.tenants[restricted.tenant]
	if t == nil || time.Now().Before(t.standInsDue[restricted.kind()]) {
		return
	}
	t.standInsDue[restricted.kind()] = time.Now().Add(recentSamples * pathInterval)

	m.requestStandIn(t, restricted)
	var others int
	for _, other := range m.tenants {
		if other != t && m.requestStandIn(other, restricted) {
			others++
		}
		if others == sharedMargin {
			return
		}
	}
}

// requestStandIn schedules a path test of one of t's ports in place of restricted, whose source ranges keep
// peers from testing it. The stand-in must admit all clients, and take the same way through the host. It
// returns false if t has no such port.
func (m *Monitor) requestStandIn(t *tenant, restricted *port) bool {
	for socket, p := range t.ports {
		if !p.canStandInFor(restricted) || !m.shouldWork(p) {
			continue
		}
		if m.paths[socket] == nil {
			m.paths[socket] = &pathState{port: p, isStandIn: true}
		}
		return true
	}
	return false
}
