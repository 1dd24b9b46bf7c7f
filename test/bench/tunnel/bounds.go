package main

import "fairlead.dev/fairlead/test/bench/report"

// Each entry has a goal and then a limit. Read "Run benchmarks" in CONTRIBUTING.md before you change one.
var (
	crashBounds      = report.AtMost(2, 2)       // Seconds. Measured: 1.42 and 1.45.
	connectionBounds = report.AtMost(3.5, 6.5)   // Relative to the routed path. Measured: 5.5 and 5.8.
	downloadBounds   = report.AtMost(4, 4)       // Relative to ssh -R. Measured: 3.1 and 3.3.
	memoryBounds     = report.AtMost(256, 280)   // MiB. Measured: 230 and 256.
	idleCPUBounds    = report.AtMost(0.25, 0.25) // Cores. Measured: 0.12.
	returnBounds     = report.AtMost(60, 60)     // Seconds. Measured: 18.
)
