package main

import "fairlead.dev/fairlead/test/bench/report"

// Each entry has a goal and then a limit. Its comment gives the recorded results that the limit
// follows. Read "Run benchmarks" in CONTRIBUTING.md before you change one.

// Requests per second, relative to Envoy configured by hand.
var (
	sameFeaturesBounds = report.AtLeast(0.95, 0.86)          // 0.92 (0.88 to 0.95)
	checksBounds       = report.AtLeast(0.95, 0.79)          // 0.83 (0.78 to 0.92)
	envoyRateBounds    = report.AtLeast(report.NoGoal, 0.77) // 0.83 (0.72 to 0.90)
	builtinRateBounds  = report.AtLeast(report.NoGoal, 0.72) // 0.93 (0.77 to 1.15)
	nginxRateBounds    = report.AtLeast(report.NoGoal, 2)    // 2.33 (2.18 to 2.70)
)

// HTTPS requests per CPU second of Envoy and the proxy, relative to Envoy configured by hand without any checks.
var sharedTLSRateBounds = map[protocol]report.Bounds{
	http1: report.AtLeast(report.NoGoal, 0.7),  // 0.86 (0.79 to 0.90)
	http2: report.AtLeast(report.NoGoal, 0.56), // 0.66 (0.58 to 0.75) and 0.69 (0.63 to 0.86)
}

// A route with a feature, relative to one without it.
var (
	basicAuthBounds         = report.AtLeast(report.NoGoal, 0.31) // 0.39 and 0.36 (0.33 to 0.40)
	externalAuthBounds      = report.AtLeast(report.NoGoal, 0.19) // 0.26 and 0.21 (0.20 to 0.23)
	rateLimitBounds         = report.AtLeast(report.NoGoal, 0.3)  // 0.45 and 0.40 (0.32 to 0.44)
	clientCertificateBounds = report.AtMost(report.NoGoal, 1.35)  // 1.17 (1.12 to 1.28)
	metricsRateBounds       = report.AtLeast(0.95, 0.89)          // 0.97 (0.92 to 1.01)
)

// CPU time, relative to that of the commit in baseline.sh.
var (
	plainRateBounds          = report.AtLeast(1.05, 0.97) // 1.06 (0.99 to 1.11) and 1.06 (1.02 to 1.10)
	authenticationRateBounds = report.AtLeast(1.25, 1.15) // 1.26 (1.23 to 1.30) to 1.32 (1.26 to 1.36)
	limitedRateBounds        = report.AtLeast(1.25, 1.1)  // 1.11 (1.02 to 1.15) to 1.17 (1.11 to 1.24)
	idleBounds               = report.AtMost(0.25, 0.3)   // 0.16 (0.15 to 0.20)
)

// The percentage of requests that one bad Pod of six affects.
var (
	hangingPodBounds   = report.AtMost(5, 5).AtEverySize() // 2.9
	resettingPodBounds = report.AtMost(2, 2).AtEverySize() // 0.7
	badPodControl      = report.Control(12)                // 16.7
)

// Instructions of Envoy's worker for a plain request, in thousands.
var instructionBounds = report.AtMost(report.NoGoal, 310) // 304.6

// The time for a change, relative to Contour's or to that of the commit in baseline.sh.
var (
	ingressToContourBounds = report.AtMost(0.6, 0.8)   // 0.68 (0.60 to 0.75)
	podToContourBounds     = report.AtMost(1, 12.2)    // 10.3 (9.0 to 11.6)
	httpsToContourBounds   = report.AtMost(0.25, 0.1)  // 0.06 (0.03 to 0.09)
	httpsChangeBounds      = report.AtMost(0.45, 0.72) // 0.55 (0.49 to 0.68)
	httpRouteChangeBounds  = report.AtMost(0.45, 0.84) // 0.62 (0.50 to 0.80)
)

// The 99th percentile beside a noisy tenant, relative to that beside plain requests.
var (
	oversizedBounds = report.AtMost(3, 6.7) // 4.1 (3.2 to 6.4)

	// These are in the order of noisy.Tenant.ServeCostliest.
	costliestRuleBounds = []report.Bounds{
		report.AtMost(3, 6.3), // an expression: 4.3 (3.2 to 6.0)
		report.AtMost(3, 1.8), // a rewrite: 1.4 (1.0 to 1.6)
	}
)

// Slow and distant peers, relative to the last commit that did not limit buffers.
var (
	transferRateBounds = report.AtLeast(0.9, 0.8)
	// Without a delay, the client, Envoy and the backend compete for CPUs. See docs/performance.md.
	nearbyRateBounds      = report.AtLeast(0.9, 0.7)
	stalledDownloadBounds = report.AtMost(0.6, 0.7)
	stalledPeakBounds     = report.AtMost(100, 100).AtEverySize() // in percent of Envoy's limit
)

// Memory.
var (
	envoyHTTPMemoryBounds    = report.AtMost(350, 150)             // 132 MiB
	envoyHTTPSMemoryBounds   = report.AtMost(450, 450)             // 415 MiB
	envoyChangedMemoryBounds = report.AtMost(450, 800)             // 726 MiB
	envoyNoisyMemoryBounds   = report.AtMost(envoyMemory>>20, 115) // 102 and 103 MiB
	// The live heap has 85 MB, and Go lets it double between collections. With the executable, a reading can therefore
	// lie between about 200 and 260 MB. The limit on the heap is the precise one.
	proxyMemoryBounds   = report.AtMost(300, 285)             // 250 and 260 MB
	proxyHeapBounds     = report.AtMost(report.NoGoal, 18)    // 16.2 and 16.9 kB for each host
	metricsMemoryBounds = report.AtMost(20, 9).AllowingZero() // 5.3 and 8.1 kB; the difference of two heaps
)

// Status and traffic metrics.
var (
	gatewayWritesBounds     = report.AtMost(200, 10)                             // 6 twice
	topSecondsBounds        = report.AtMost(3, 2.5)                              // 2.0
	countErrorPercentBounds = report.AtMost(1, 0.2).AllowingZero().AtEverySize() // 0 twice
)
