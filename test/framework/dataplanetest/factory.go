package dataplanetest

import (
	"encoding/gob"
	"log/slog"
	"net/netip"
	"os"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
)

// Factory describes a data plane under test.
type Factory struct {
	// Name must equal the result of the data plane's Name method.
	Name string
	// New creates the data plane. It is called in a child process with its own network namespace.
	New func(Options) (dataplane.Dataplane, error)
	// Addresses specifies how load balancer addresses must be set up on the host.
	Addresses AddressMode
	// Limits lists the scenarios that the data plane cannot pass by design, such as surviving a
	// crash, each with a reason for the documentation. The suite runs a weaker test for them.
	// Unsupported API fields do not belong here, because Dataplane.Check reports them.
	Limits map[string]string
}

// Options holds the dependencies that the suite passes to a data plane.
type Options struct {
	Logger *slog.Logger
	// Suspect notifies the health checker that a target refused a connection or timed out. Calling it
	// is optional, and it does not block.
	Suspect func(netip.Addr)
}

// AddressMode specifies how load balancer addresses are set up on the host.
type AddressMode int

const (
	// Routed means that the addresses are routed to the host but not assigned to an interface.
	Routed AddressMode = iota
	// Local means that the addresses are assigned to the host's loopback interface.
	Local
)

// hostEnv is the environment variable that makes the test binary run the named data plane instead
// of tests.
const hostEnv = "FAIRLEAD_DATAPLANETEST_HOST"

// Main must be called from TestMain in packages that use Run. It does not return.
func Main(m *testing.M, factories []Factory) {
	gob.Register(netip.Prefix{}) // Scenarios send it to the child process as an lb.AddressSet.
	name := os.Getenv(hostEnv)
	if name == "" {
		os.Exit(m.Run())
	}
	for _, f := range factories {
		if f.Name == name {
			os.Exit(runHost(f))
		}
	}
	os.Exit(2)
}
