package envoy

import (
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	commonmatcherv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/matcher/v3"
	httpv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Least request and ejection need each other. Least request avoids a Pod that hangs, because its requests accumulate,
// but it prefers a Pod that fails at once. Ejection removes such a Pod, but cannot tell a hang from a slow request.
const (
	// failuresToEject is the number of consecutive requests that an endpoint must fail to answer.
	failuresToEject = 5
	// An endpoint is ejected for ejectionTime, or for twice as long if it fails again at once. It returns at the
	// next ejectionInterval after that.
	ejectionTime     = 15 * time.Second
	ejectionInterval = 2 * time.Second
	// maxEjectedPercent also protects the only endpoint of a backend.
	maxEjectedPercent = 50
)

// applyBalancing sets how a cluster with the given protocol options chooses an endpoint for a request.
func applyBalancing(c *clusterv3.Cluster, options *httpv3.HttpProtocolOptions, kind useKind, b *layer7.Backend) {
	// Every node port leads to all Pods, so one bad Pod would make healthy Nodes look busy, and get them ejected.
	if b.NodePort {
		return
	}
	// Envoy counts each WebSocket that a Pod closes as a failure, even after the closing handshake.
	if kind != forUpgrades {
		ejectFailingEndpoints(c, options, b)
	}

	var slowStart *clusterv3.Cluster_SlowStartConfig
	if b.SlowStart > 0 {
		slowStart = &clusterv3.Cluster_SlowStartConfig{SlowStartWindow: durationpb.New(b.SlowStart)}
	}

	switch {
	case b.Hashed:
		c.LbPolicy = clusterv3.Cluster_RING_HASH
	case b.RoundRobin, kind == forUpgrades: // Without ejection, least request would prefer a Pod that refuses upgrades.
		settings := &clusterv3.Cluster_RoundRobinLbConfig{SlowStartConfig: slowStart}
		c.LbConfig = &clusterv3.Cluster_RoundRobinLbConfig_{RoundRobinLbConfig: settings}
	default:
		c.LbPolicy = clusterv3.Cluster_LEAST_REQUEST
		settings := &clusterv3.Cluster_LeastRequestLbConfig{SlowStartConfig: slowStart}
		c.LbConfig = &clusterv3.Cluster_LeastRequestLbConfig_{LeastRequestLbConfig: settings}
	}
}

// ejectFailingEndpoints makes Envoy take an endpoint out of rotation for a while (eject it) after failed
// connections and resets. Error responses of the backend must not count, although they do by default, because
// clients could provoke them to get healthy endpoints ejected.
func ejectFailingEndpoints(c *clusterv3.Cluster, options *httpv3.HttpProtocolOptions, b *layer7.Backend) {
	detection := &clusterv3.OutlierDetection{
		EnforcingConsecutive_5Xx: wrapperspb.UInt32(0),
		EnforcingSuccessRate:     wrapperspb.UInt32(0),
		Interval:                 durationpb.New(ejectionInterval),
		BaseEjectionTime:         durationpb.New(ejectionTime),
		MaxEjectionTime:          durationpb.New(2 * ejectionTime),
		MaxEjectionPercent:       wrapperspb.UInt32(maxEjectedPercent),
	}
	if b.HTTP2 {
		countLocalFailures(detection)
	} else {
		countGatewayFailures(detection, options)
	}
	c.OutlierDetection = detection

	// Envoy checks the percentage only when it ejects an endpoint. If the others are removed afterward, for example in
	// a rollout, this threshold makes it use the ejected ones again.
	c.CommonLbConfig.HealthyPanicThreshold = &typev3.Percent{Value: 100 - maxEjectedPercent}
}

// countGatewayFailures ejects an endpoint after consecutive failures, at any rate of requests. A backend's status 502
// to 504 would count too, so the matcher makes every response a success.
func countGatewayFailures(detection *clusterv3.OutlierDetection, options *httpv3.HttpProtocolOptions) {
	detection.ConsecutiveGatewayFailure = wrapperspb.UInt32(failuresToEject)
	detection.EnforcingConsecutiveGatewayFailure = wrapperspb.UInt32(100)

	always := &commonmatcherv3.MatchPredicate{Rule: &commonmatcherv3.MatchPredicate_AnyMatch{AnyMatch: true}}
	never := &commonmatcherv3.MatchPredicate{Rule: &commonmatcherv3.MatchPredicate_NotMatch{NotMatch: always}}
	options.OutlierDetection = &httpv3.HttpProtocolOptions_OutlierDetection{ErrorMatcher: never}
}

// countLocalFailures sets when Envoy ejects an endpoint of an HTTP/2 backend, which may speak gRPC. Only the
// failures that Envoy itself sees ("local" ones) count. countGatewayFailures does not work here, because Envoy
// would count the gRPC statuses UNAVAILABLE and DEADLINE_EXCEEDED, which a client can provoke.
//
// Here, a request first counts as a success when it gets a connection. Resets are therefore never consecutive,
// and an endpoint that resets every request fails half of its events. That share is checked once per
// ejectionInterval.
func countLocalFailures(detection *clusterv3.OutlierDetection) {
	const minResets, failurePercent = 3, 45

	detection.SplitExternalLocalOriginErrors = true
	detection.ConsecutiveLocalOriginFailure = wrapperspb.UInt32(failuresToEject)
	detection.EnforcingLocalOriginSuccessRate = wrapperspb.UInt32(0)

	detection.EnforcingFailurePercentageLocalOrigin = wrapperspb.UInt32(100)
	detection.FailurePercentageThreshold = wrapperspb.UInt32(failurePercent)
	detection.FailurePercentageRequestVolume = wrapperspb.UInt32(2 * minResets)
	detection.FailurePercentageMinimumHosts = wrapperspb.UInt32(1)
}
