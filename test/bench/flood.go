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
	// floodSamples is the number of Services created with a flood, and again without one.
	floodedSingles = 15
	// floodedObjects is the number of LoadBalancers that the flood patches repeatedly.
	floodedObjects = 20
)

// measureFlood measures how long a new Service takes to become reachable while another tenant
// floods the hub with LoadBalancer updates.
func (h *hollow) measureFlood(ctx context.Context) error {
	alone, aloneWay, err := h.answers(ctx, "alone")
	if err != nil {
		return err
	}
	stop := h.flood(ctx)
	began, done := time.Now(), h.startProfiles("flood")
	beside, way, err := h.answers(ctx, "beside")
	err = errors.Join(err, done())
	taken := stop()
	if err != nil {
		return err
	}
	if taken == 0 {
		return fmt.Errorf("invalid measurement: the hub accepted no writes from the flooding tenant")
	}
	h.add(fmt.Sprintf("new Service during another tenant's write flood, %d LoadBalancers: time until reachable, median of %d", h.options.loadBalancers, floodedSingles), "ms",
		milliseconds(beside), 0, fmt.Sprintf("without the flood: %.1f ms, %s; with the flood: %s; %d clients sent %.0f updates per second",
			milliseconds(alone), aloneWay, way, many, float64(taken)/time.Since(began).Seconds()))
	h.add("new Service during a flood: ratio to no flood", "times", beside.Seconds()/alone.Seconds(), 0, "")
	return nil
}

// sampleLatency returns the median time until a new Service is reachable, and a description of the
// median times of the intermediate steps.
func (h *hollow) answers(ctx context.Context, prefix string) (_ time.Duration, way string, _ error) {
	var took, asked, given []time.Duration
	for i := range floodedSingles {
		name := fmt.Sprintf("%s-%02d", prefix, i)
		began := time.Now()
		if err := h.bench.tenant.API.Create(ctx, service(name, benchClass)); err != nil {
			return 0, "", fmt.Errorf("creating %s: %w", name, err)
		}
		want, err := h.events.await(ctx, wanted, name)
		if err != nil {
			return 0, "", err
		}
		grant, err := h.events.await(ctx, granted, name)
		if err != nil {
			return 0, "", err
		}
		answered, err := h.answered(ctx, grant.address)
		if err != nil {
			return 0, "", err
		}
		took, asked, given = append(took, answered.Sub(began)), append(asked, want.at.Sub(began)), append(given, grant.at.Sub(began))
		if err := h.deleteAll(ctx, []string{name}); err != nil {
			return 0, "", err
		}
	}
	return quantile(took, 0.5), fmt.Sprintf("LoadBalancer created after %.0f ms, address allocated after %.0f ms", milliseconds(quantile(asked, 0.5)), milliseconds(quantile(given, 0.5))), nil
}

// flood patches the first tenant's LoadBalancers as fast as possible until stop is called. stop
// returns the number of successful writes.
func (h *hollow) flood(ctx context.Context) (stop func() int64) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	var taken atomic.Int64
	t := h.tenants[0]
	for i := range many {
		all.Go(func() {
			for n := i; ctx.Err() == nil; n += many {
				was := t.loadBalancer(n % min(floodedObjects, t.made))
				l := &clusterv1.LoadBalancer{}
				l.Namespace, l.Name = was.Namespace, was.Name
				patch := fmt.Sprintf(`{"spec":{"ports":[{"name":"http","port":%d,"protocol":"TCP","targetPort":80}]}}`, hollowPort+n%1000)
				if t.hub.Patch(ctx, l, client.RawPatch(types.MergePatchType, []byte(patch))) == nil {
					taken.Add(1)
				}
			}
		})
	}
	return func() int64 {
		cancel()
		all.Wait()
		return taken.Load()
	}
}
