package dataplane

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// ErrNotConfigured is the error of telemetry.CounterReader before the first successful Apply.
var ErrNotConfigured = errors.New("the data plane has not applied a configuration yet")

// NewCounterEpoch returns a value that distinguishes the new counters of a frontend from its earlier ones.
func NewCounterEpoch() string { return fmt.Sprintf("%08x", rand.Uint32()) }

// SeriesOf identifies the counters of a frontend.
func SeriesOf(id lb.FrontendID, epoch string) telemetry.Series {
	return telemetry.Series{
		Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(id.Tenant), Name: id.LoadBalancer},
		Part:   id.Socket().String() + " " + epoch,
	}
}
