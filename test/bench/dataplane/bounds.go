package main

import "fairlead.dev/fairlead/test/bench/report"

// Each entry has a goal and then a limit. Its comment gives the recorded results that the limit
// follows. Read "Run benchmarks" in CONTRIBUTING.md before you change one.

// Traffic, by the name of the workload.
var (
	// nftables relative to handwritten rules.
	nftablesBounds = map[string]report.Bounds{
		newConnections:    report.AtLeast(0.92, 0.8),  // 0.88 (0.84 to 0.90) and 0.85 (0.83 to 0.87)
		keepAliveRequests: report.AtLeast(0.96, 0.85), // 0.90 (0.88 to 0.92)
		throughput:        report.AtLeast(0.96, 0.89), // 0.94 (0.92 to 0.97)
	}
	// builtin relative to HAProxy.
	builtinBounds = map[string]report.Bounds{
		newConnections:    report.AtLeast(0.6, 0.72), // 0.81
		keepAliveRequests: report.AtLeast(0.7, 0.77), // 0.86
		throughput:        report.AtLeast(0.9, 2.3),  // 2.67
	}
)

// nftables relative to kube-proxy, in each mode and workload.
var kubeProxyBounds = report.AtLeast(1, 0.8) // 0.91 (0.86 to 0.99) at the lowest

// The rate with a feature, relative to that without it.
var (
	// Connection limits and the relay. The limit is the lowest median that can still meet the goal.
	featureBounds = report.AtLeast(0.97, 0.92) // 0.966 for the relay

	counterCostBounds = map[string]report.Bounds{
		builtinPlane:  report.AtLeast(0.97, 0.94), // 0.987 (0.969 to 1.020)
		nftablesPlane: report.AtLeast(0.97, 0.91), // 0.975 (0.931 to 0.999)
	}
)

// Changes, drains and counters.
var (
	slowestChangeBounds       = report.AtMost(20, 28)                              // 17 and 19 ms, each a single sample
	applyCPUGrowthBounds      = report.AtMost(2, 1.9)                              // 1.30 and 1.48
	countingCPUPercentBounds  = report.AtMost(5, 6.8)                              // 5.4
	counterErrorPercentBounds = report.AtMost(1, 0.2).AllowingZero().AtEverySize() // up to 0.007

	loadSecondsBounds = map[string]report.Bounds{
		nftablesPlane: report.AtMost(3, 1.3), // 0.9 and 1
		builtinPlane:  report.AtMost(3, 2),   // 1.5
	}
)

// Direct forwarding relative to masquerading.
var (
	directConnectionBounds = report.AtMost(0.5, 0.7)  // 0.57 and 0.64 (0.64 to 0.65)
	directDownloadBounds   = report.AtMost(0.1, 0.37) // 0.31 and 0.34 (0.33 to 0.34)

	directChangeBounds = map[change]report.Bounds{
		targetDrained:   report.AtMost(2, 3),    // 1.8 and 2.5 (2.2 to 2.9)
		targetRestored:  report.AtMost(2, 2.5),  // 1.6 and 2.2 (1.9 to 2.4)
		frontendAdded:   report.AtMost(2, 1.25), // 1.02 and 1.07
		frontendRemoved: report.AtMost(2, 1.25), // 0.98 and 1.05
	}
)
