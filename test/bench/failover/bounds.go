package main

import (
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
)

// Each entry has a goal and then a limit. Its comment gives the recorded results that the limit
// follows. Read "Run benchmarks" in CONTRIBUTING.md before you change one.

// The median gap after a lost link. The first is relative to keepalived's, and the others to the first.
// A gap varies from 0.3 to 0.4 s with its position in the heartbeat interval.
var (
	linkLostBounds      = report.AtMost(0.2, 0.15) // 0.10
	hubDownBounds       = report.AtMost(2, 1.5)    // 1.11
	manyAddressesBounds = report.AtMost(2, 1.6)    // 1.22
)

// The longest gap after a partial fault, in seconds. A fault starts at a random time within a second.
var (
	targetUnreachableBounds = report.AtMost(5, 3)   // 2.0 and 2.1
	tenantUnreachableBounds = report.AtMost(5, 5)   // 3.6 and 4.2
	firewallBounds          = report.AtMost(5, 4.3) // 3.4 twice
	forwardingOffBounds     = report.AtMost(5, 3.4) // 2.4 and 2.5
)

// The longest reaction to the loss of the hub, of a tunnel's path and of Envoy, in seconds.
// The first is mostly deliberate: a proxy waits about 20 seconds, so that a slow hub moves no address.
var (
	hubLostBounds     = report.AtMost(30, 27) // 24.4
	tunnelLostBounds  = report.AtMost(8, 7.5) // 6.0
	envoyKilledBounds = report.AtMost(5, 2)   // 0.4
)

// The longest reaction to a fault that no health check sees, in seconds.
var (
	warningBounds   = report.AtMost(30, 26) // 20.5
	blackholeBounds = report.AtMost(15, 13) // 10.0
)

// The connections that are lost if a host dies deathDelay after a change of the targets.
var lostAfterChangeBounds = report.AtMost(5, 2).AllowingZero().AtEverySize() // 0 twice

// The median gap while a host's packets are dropped, relative to MetalLB's.
var packetsDroppedBounds = report.AtMost(0.1, 0.1) // 0.054

var (
	// The longest gap in seconds after the owner has lost its router.
	routerLostBounds = report.AtMost(5, 4.5) // 3.4
	// The moves of an address in ten minutes of a lossy path to the hub.
	lossyHubBounds = report.AtMost(4, 4)
	// The seconds until status names an agent that has stopped, or has lost its API server.
	agentLostBounds = report.AtMost(90, 90) // 81 and 43
)

var (
	// The longest gap of a connected client in seconds, if its API server's host vanishes, or the server loses etcd.
	apiHostLostBounds = report.AtMost(15, 12) // 8.2 and 8.7
	apiEtcdLostBounds = report.AtMost(85, 80) // 73.7
	// Each client can have one write and one read in flight when its connection is reset.
	inFlightBounds = report.AtMost(lan.APIWriters, lan.APIWriters).AllowingZero().AtEverySize()
	// The seconds from the start of two proxies without the hub until an address answers.
	coldStartBounds = report.AtMost(30, 15) // 11.2
)

var (
	// The longest run of "fairlead endpoint create", in seconds.
	endpointCreateBounds = report.AtMost(10, 2) // 0.9
	// The longest time in seconds from the removal of an address from its old holder until a proxy answers for it.
	takeoverBounds = report.AtMost(5, 4) // 3.1
)
