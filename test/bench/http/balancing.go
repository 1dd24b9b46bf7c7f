package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/bench/report"
)

const (
	balancedPods = 6
	// The clients send balancingRate POST requests per second, whatever the answers, and wait for balancingTimeout.
	balancingRate, balancingSeconds = 100, 40
	balancingTimeout                = 5 * time.Second
	// podLatency is the time that a healthy Pod takes.
	podLatency = 20 * time.Millisecond
)

// balancing measures the share of requests that one bad Pod affects. The controls are treated as node ports, which
// get neither least request nor ejection. The run is long enough for an ejected Pod to return.
func (b *bench) balancing() {
	defer b.startWithoutClusters()()

	hang := func(_ http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*balancingTimeout)
		defer cancel()
		<-ctx.Done()
	}
	reset := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	cases := []struct {
		name     string
		badPod   http.HandlerFunc
		nodePort bool
		bounds   report.Bounds
	}{
		{name: "requests affected when one Pod of six hangs", badPod: hang, bounds: hangingPodBounds},
		{name: "control: the same with round robin", badPod: hang, nodePort: true, bounds: badPodControl},
		{name: "requests affected when one Pod of six resets them", badPod: reset, bounds: resettingPodBounds},
		{name: "control: the same without ejection", badPod: reset, nodePort: true, bounds: badPodControl},
	}

	var envoys []*meteredEnvoy
	for i, c := range cases {
		e := b.startMetered(fmt.Sprint("127.0.0.", 2+i), envoy.Options{})
		defer e.server.Close(b.ctx)
		endpoints, stop := startPods(c.badPod)
		defer stop()
		e.backend = &layer7.Backend{Backend: lb.Backend{NodePort: c.nodePort}, Endpoints: endpoints}
		b.configureMetered(e, 1)
		envoys = append(envoys, e)
	}

	failed := make([]atomic.Int64, len(cases))
	var clients sync.WaitGroup
	tick := time.NewTicker(time.Second / balancingRate)
	defer tick.Stop()
	const requests = balancingRate * balancingSeconds
	for range requests {
		<-tick.C
		for i, e := range envoys {
			clients.Go(func() {
				client := newClient(e.host, false)
				client.Timeout = balancingTimeout
				if _, err := post(b.ctx, client, e.url, e.host); err != nil {
					failed[i].Add(1)
				}
			})
		}
	}
	clients.Wait()

	for i, c := range cases {
		details := fmt.Sprintf("%d of %d", failed[i].Load(), requests)
		b.results.Add(c.name, "%", 100*float64(failed[i].Load())/requests, c.bounds, details)
	}
}

// startPods starts balancedPods servers, of which one uses the handler bad.
func startPods(bad http.HandlerFunc) (endpoints []netip.AddrPort, stop func()) {
	healthy := func(http.ResponseWriter, *http.Request) { <-time.After(podLatency) }

	servers := []*httptest.Server{httptest.NewServer(bad)}
	for len(servers) < balancedPods {
		servers = append(servers, httptest.NewServer(http.HandlerFunc(healthy)))
	}
	for _, server := range servers {
		endpoints = append(endpoints, netip.MustParseAddrPort(server.Listener.Addr().String()))
	}
	slices.SortFunc(endpoints, netip.AddrPort.Compare)

	return endpoints, func() {
		for _, server := range servers {
			_ = server.Config.Close()
		}
	}
}
