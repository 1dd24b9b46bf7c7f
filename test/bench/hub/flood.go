package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// floodSamples is the number of Services timed while another tenant floods the hub with writes.
	floodSamples = 15
	// floodedObjects is the number of LoadBalancers that the misbehaving tenant patches repeatedly.
	floodedObjects = 20
)

// measureFlood measures how long a new Service takes to become reachable while another tenant
// floods the hub with LoadBalancer updates.
func (h *tenantSimulator) measureFlood(ctx context.Context) error {
	baseline, baselineSteps, err := h.sampleLatency(ctx, "alone")
	if err != nil {
		return err
	}
	stop := h.flood(ctx)
	start, done := time.Now(), h.startProfiles("flood")
	flooded, floodedSteps, err := h.sampleLatency(ctx, "beside")
	err = errors.Join(err, done())
	accepted := stop()
	if err != nil {
		return err
	}
	if accepted == 0 {
		return fmt.Errorf("invalid measurement: the hub accepted no writes from the flooding tenant")
	}
	h.results.Note(fmt.Sprintf("new Service during another tenant's write flood, %d LoadBalancers: time until reachable, median of %d", h.options.loadBalancers, floodSamples), "ms",
		milliseconds(flooded), fmt.Sprintf("without the flood: %.1f ms, %s; with the flood: %s; %d clients sent %.0f updates per second",
			milliseconds(baseline), baselineSteps, floodedSteps, concurrency, float64(accepted)/time.Since(start).Seconds()))
	h.results.Note("new Service during a flood: ratio to no flood", "times", flooded.Seconds()/baseline.Seconds(), "")
	return nil
}

// sampleLatency returns the median time until a new Service is reachable, and a description of the
// median times of the intermediate steps.
func (h *tenantSimulator) sampleLatency(ctx context.Context, prefix string) (_ time.Duration, steps string, _ error) {
	var took, synced, allocated []time.Duration
	for i := range floodSamples {
		name := fmt.Sprintf("%s-%02d", prefix, i)
		start := time.Now()
		if err := h.bench.tenant.API.Create(ctx, newService(name, benchClass)); err != nil {
			return 0, "", fmt.Errorf("creating %s: %w", name, err)
		}
		want, err := h.events.await(ctx, loadBalancerCreated, name)
		if err != nil {
			return 0, "", err
		}
		allocation, err := h.events.await(ctx, addressAllocated, name)
		if err != nil {
			return 0, "", err
		}
		answered, err := h.waitUntilReachable(ctx, allocation.address)
		if err != nil {
			return 0, "", err
		}
		took, synced, allocated = append(took, answered.Sub(start)), append(synced, want.at.Sub(start)), append(allocated, allocation.at.Sub(start))
		if err := h.deleteAll(ctx, []string{name}); err != nil {
			return 0, "", err
		}
	}
	return quantile(took, 0.5), fmt.Sprintf("LoadBalancer created after %.0f ms, address allocated after %.0f ms", milliseconds(quantile(synced, 0.5)), milliseconds(quantile(allocated, 0.5))), nil
}

// flood patches the first tenant's LoadBalancers as fast as possible until stop is called. stop
// returns the number of successful writes.
func (h *tenantSimulator) flood(ctx context.Context) (stop func() int64) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	var accepted atomic.Int64
	t := h.tenants[0]
	for i := range concurrency {
		all.Go(func() {
			for n := i; ctx.Err() == nil; n += concurrency {
				original := t.loadBalancer(n % min(floodedObjects, t.created))
				l := &clusterv1.LoadBalancer{}
				l.Namespace, l.Name = original.Namespace, original.Name
				patch := fmt.Sprintf(`{"spec":{"ports":[{"name":"http","port":%d,"protocol":"TCP","targetPort":80}]}}`, simulatedPort+n%1000)
				if t.hub.Patch(ctx, l, client.RawPatch(types.MergePatchType, []byte(patch))) == nil {
					accepted.Add(1)
				}
			}
		})
	}
	return func() int64 {
		cancel()
		all.Wait()
		return accepted.Load()
	}
}
