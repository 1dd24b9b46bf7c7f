package main

import (
	"time"

	"fairlead.dev/fairlead/test/bench/report"
)

// Each entry has a goal and then a limit. Its comment gives the recorded results that the limit
// follows. Read "Run benchmarks" in CONTRIBUTING.md before you change one.

// proxyMemoryGoal is in MB, for a pool with 10,000 LoadBalancers.
const proxyMemoryGoal = 200

// One tenant.
var (
	burstWritesBounds     = report.AtMost(9, 6.5)               // 6.19 and 6.22
	burstCPUPercentBounds = report.AtMost(25, 27)               // 23.4 and 23.6
	deadNodeSecondsBounds = report.AtMost(2, 1.9)               // 1.06 and 1.44
	serviceWritesBounds   = report.AtMost(10, 10).AtEverySize() // mean 8.06 and 9.08
	nodeWritesBounds      = report.AtMost(10, 9).AtEverySize()  // 7 and 8
	groupWritesBounds     = report.AtMost(1, 1).AtEverySize()   // 1
)

// -scale. Growth is relative to a hub with 1,000 LoadBalancers.
var (
	serviceCPUGrowthBounds = report.AtMost(1.5, 1.5)                // 0.82
	fillCPUGrowthBounds    = report.AtMost(1.5, 1.45)               // 1.01 and 1.22
	fillExtraWritesBounds  = report.AtMost(0.5, 0.1).AllowingZero() // -0.12
	idleCPUPercentBounds   = report.AtMost(3, 8)                    // 6.6; 5.0 and 5.2 with -fleet
	managerMemoryBounds    = report.AtMost(300, 230)                // 196
	proxyMemoryBounds      = report.AtMost(proxyMemoryGoal, 240)    // 218 and 220 with -scale
	groupSizeBounds        = report.AtMost(100, 100).AtEverySize()  // 100
)

// -fleet and -nodes.
var (
	latencyGrowthBounds      = report.AtMost(2, 2.5)               // 1.50 (0.99 to 1.99) and 1.97; not interleaved
	firstPoolMemoryBounds    = report.AtMost(proxyMemoryGoal, 240) // 218 and 220 with -scale
	fleetManagerMemoryBounds = report.AtMost(report.NoGoal, 360)   // 301 and 327
	extrapolatedMemoryBounds = report.AtMost(1024, 920)            // 740 to 828
	recoverySecondsBounds    = report.AtMost(60, 175)              // 133 and 140
	hubNodeWritesBounds      = report.AtMost(2, 1.5)               // 1.33 (1.23 to 1.42)
	hubNodeCPUBounds         = report.AtMost(2, 1.4)               // 1.22 (1.09 to 1.30)
)

// -bindings. The control must miss the goal, which shows that the profile reveals the cost.
var (
	bindingsCPUPercentBounds = report.AtMost(2, 2.5).AllowingZero() // 1.75, from 40 of 2,281 samples
	bindingsControlBounds    = report.AtLeast(report.NoGoal, 2)
)

// fleetProxyMemoryBounds applies after other pools have doubled the hub's size. alone is the proxy's
// memory before that. The factor allows for garbage collection.
func fleetProxyMemoryBounds(alone float64) report.Bounds {
	grown := 1.15 * alone
	return report.AtMost(min(proxyMemoryGoal, grown), min(250, grown)) // not recorded yet
}

// newServiceBounds applies to the milliseconds until a Service answers. It follows the speed of the
// machine through the API server's create-to-watch latency.
func newServiceBounds(baseline time.Duration) report.Bounds {
	bound := 2*milliseconds(baseline) + 50
	return report.AtMost(bound, bound) // 42 and 51 with -fleet
}
