//go:build e2e

package layer7test

import (
	"context"
	"fmt"

	contract "fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

func countsDials(d *dataplane) bool {
	_, ok := d.Server.(contract.DialCounter)
	return ok
}

func (e *env) awaitDials(backend string, completed, failed uint64) {
	e.Helper()
	want := contract.Outcomes{Completed: completed, Failed: failed, Target: closedPort()[0]}
	poll.Eventually(e.T, timeout, fmt.Sprintf("the dials %+v", want), func(context.Context) error {
		e.counters("") // Otherwise Dials can lag by several seconds.
		totals, err := e.Server.(contract.DialCounter).Dials()
		if totals[contract.PoolRef{Tenant: tenant, Pool: lb.PoolID(backend)}] != want {
			return fmt.Errorf("got %+v", totals)
		}
		return err
	})
}

func testDials(e *env) {
	for _, name := range []string{"refusing", "refusing-tls"} {
		b := e.backend(name, lb.Backend{})
		b.Endpoints = closedPort()
		b.Route = name
	}
	shares := []lb.Share{{Backend: backendID("refusing-tls"), Weight: 1}}
	e.apply(
		e.host("a.test",
			e.rule(lb.PathPrefix, "/up", "a", inRoute("refusing")),
			e.rule(lb.PathPrefix, "/down", "refusing", inRoute("refusing"))),
		&lb.Host{Name: "b.test", Tenant: tenant, Passthrough: shares, PassthroughRoute: "refusing-tls"})

	// Retries count once, and each request on a reused connection counts.
	e.get("http://a.test/down")
	for range 5 {
		e.expect("a", "http://a.test/up")
	}
	e.awaitDials("refusing", 5, 1)

	e.expect("error", "https://b.test/")
	e.awaitDials("refusing-tls", 0, 1)
}
