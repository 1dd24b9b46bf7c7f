package main

import "fairlead.dev/fairlead/test/bench/report"

// Each entry has a goal and then a limit. Read "Run benchmarks" in CONTRIBUTING.md before you change one.
var (
	crashBounds      = report.AtMost(2, 3)      // Seconds.
	connectionBounds = report.AtMost(3.5, 5)    // Relative to the routed path.
	downloadBounds   = report.AtMost(4, 7)      // Relative to ssh -R.
	memoryBounds     = report.AtMost(256, 330)  // MiB.
	idleCPUBounds    = report.AtMost(0.25, 0.4) // Cores.
	returnBounds     = report.AtMost(60, 90)    // Seconds.
)
