package budget

import (
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The manager and the proxies serve no other tenant while they analyze expressions. The work is counted in
// steps of a DFA's construction instead of in time, so that they all stop at the same Route.

// workPerByte relates the work for all Routes of a tenant, including the rejected ones, to its memory.
const workPerByte = 1

// derivedWorkFactor applies to the variants that other Routes cause. One small edit can replace all of those, and
// must not take much longer than the analysis of one Route can.
const derivedWorkFactor = 2

const notAnalyzed = "the rules are not served because the regular expressions and restricted paths of this cluster's routes " +
	"take too long to analyze; delete rejected routes, simplify the others, " +
	"or ask the hub administrator to raise the Tenant's spec.quota.routeMemoryMiB"

func (a *Admission) maxWork() int64 { return workPerByte * max(a.limit.bytes, DefaultBytes) }

// measurement computes each footprint of a Route when it is first needed.
type measurement struct {
	// worstCase needs no analysis, because every expression counts as the most expensive kind.
	analyzed, worstCase func() *footprint
}

// newMeasurement returns two estimates of a Route's footprint, each computed on first use. One analyzes the Route's
// regular expressions, which is slow. The other skips the analysis and assumes the worst case.
func newMeasurement(route *lb.Route, ports Ports) measurement {
	return measurement{
		analyzed: sync.OnceValue(func() *footprint { return measure(route, ports) }),
		worstCase: sync.OnceValue(func() *footprint {
			m := newMeasurer()
			m.stopped = true
			return m.route(route, ports)
		}),
	}
}

// footprintOf returns the analyzed footprint as long as the tenant can afford that.
func (d *decision) footprintOf(v *variant) *footprint {
	if d.analyzed[v] {
		return v.measurement.analyzed()
	}
	if d.workLeft >= 0 {
		d.workLeft -= v.work()
	}
	if d.workLeft < 0 {
		return v.measurement.worstCase()
	}

	d.analyzed[v] = true
	return v.measurement.analyzed()
}

// work analyzes v, and returns the steps for which the tenant pays.
func (v *variant) work() int64 {
	if v.isDerived {
		return derivedWorkFactor * v.measurement.analyzed().work
	}
	return v.measurement.analyzed().work
}
