package main

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/model/tenancy"
)

// measureLeases measures what the Leases of idle agents cost the hub. Every second renewal also checks the hub's
// identity. The comparison omits the renewals in between, which let status name a stopped agent in 90 seconds.
func (h *tenantSimulator) measureLeases(ctx context.Context) error {
	const period = 2 * tenancy.AgentRenewInterval * 9 / 10 // Agents shorten each interval by 10% on average.
	var cores [2]float64
	for i, renewsTwice := range []bool{false, true} {
		h.progress("renewing %d Leases for %s", len(h.tenants), period)
		before, began := h.readCPUTimes(), time.Now()
		ticks := time.Tick(period / time.Duration(len(h.tenants)))
		err := forEach(h.tenants, concurrency, func(t *simulatedTenant) error {
			<-ticks
			if err := t.renewAndIdentify(ctx); err != nil || !renewsTwice {
				return err
			}
			return t.renewLease(ctx)
		})
		if err != nil {
			return err
		}

		used := h.readCPUTimes().since(before)
		delete(used, "this benchmark")
		cores[i] = used.total().Seconds() / time.Since(began).Seconds()
	}

	name := fmt.Sprintf("%d tenants: CPU usage of the hub for Leases, relative to half as many renewals", len(h.tenants))
	h.results.Note(name, "", cores[1]/cores[0], fmt.Sprintf("%.3f and %.3f cores for etcd, the API server and the manager", cores[1], cores[0]))
	return nil
}
