//go:build long

package announce_test

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

// TestClientsLeaveFailedAPIServer connects client-go clients to one of three real API servers, and makes that one fail.
func TestClientsLeaveFailedAPIServer(t *testing.T) {
	const (
		drainTimeout = 15 * time.Second
		controlPlane = "role: ControlPlane, drainTimeout: 15s"
		workload     = "role: Workload, drainTimeout: 15s"
		// reaction is the time that a proxy may need apart from a drain timeout.
		reaction = 15 * time.Second
		minReads = 5000
	)
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
	servers, err := e.StartAPIServers(e.ctx)
	e.must(err)
	expose := func(e env, fields string) *lan.APIEndpoint {
		endpoint, err := servers.Expose(e.ctx, fields)
		e.must(err)
		e.t.Cleanup(func() { e.must(endpoint.Close(e.ctx)) })
		return endpoint
	}

	for _, c := range []struct {
		name  string
		cause func()
		limit time.Duration
	}{
		{"the host vanishes", servers.Unplug, reaction},
		{"the server loses etcd", servers.BlockEtcd, drainTimeout + reaction},
	} {
		e.step(c.name, func(e env) {
			endpoint, control := expose(e, controlPlane), expose(e, workload)
			c.cause()
			time.Sleep(c.limit + time.Second)

			got := endpoint.Results()
			e.t.Logf("%+v", got)
			if got.LongestGap > c.limit {
				e.t.Errorf("a client did not succeed for %s, want at most %s", got.LongestGap, c.limit)
			}
			if gap := control.Results().LongestGap; gap <= c.limit {
				e.t.Errorf("the clients of a workload recovered after %s, but its connections must not be reset", gap)
			}
			e.must(servers.Repair(e.ctx))
		})
	}

	awaitResults := func(e env, endpoint *lan.APIEndpoint) lan.APIResults {
		e.must(endpoint.AwaitReads(e.ctx, minReads))
		if !endpoint.AwaitRecovery(e.ctx, reaction) {
			e.t.Errorf("some clients do not work after %s", reaction)
		}
		got := endpoint.Results()
		e.t.Logf("%+v", got)
		return got
	}
	e.step("a rollout replaces the server", func(e env) {
		// The proxies reset the connections within this time before or after the drain timeout.
		const margin = 3 * time.Second
		endpoint := expose(e, controlPlane)
		e.must(endpoint.DrainFirst(e.ctx))

		time.Sleep(drainTimeout - margin)
		if got := endpoint.Results(); got.Failures() > 0 {
			e.t.Errorf("requests failed before the drain timeout: %+v", got)
		}

		// A layer 4 proxy cannot see where a response ends. The reset can therefore fail the one write, and the
		// one read whose response has begun, that each client has in flight.
		time.Sleep(2 * margin)
		atReset := endpoint.Results()
		if atReset.FailedReads > atReset.InterruptedReads || max(atReset.FailedReads, atReset.FailedWrites) > lan.APIWriters {
			e.t.Errorf("the reset failed more requests than were in flight: %+v", atReset)
		}

		servers.Unplug()
		if awaitResults(e, endpoint).Failures() > atReset.Failures() {
			e.t.Error("requests failed after the drain had ended")
		}
		e.must(servers.Repair(e.ctx))
	})
	e.step("the server shuts down", func(e env) {
		endpoint := expose(e, "role: ControlPlane")
		e.must(servers.ShutDown(e.ctx))
		if awaitResults(e, endpoint).Failures() > 0 {
			e.t.Error("requests failed during a graceful shutdown")
		}
	})
}
