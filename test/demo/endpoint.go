package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/traffic"
	"k8s.io/client-go/rest"
)

const (
	// clientsPerProxy is enough for both API servers to have clients.
	clientsPerProxy = 4
	// apiRequestInterval is the time between the requests of each client.
	apiRequestInterval = 200 * time.Millisecond
)

// apiClients read from a cluster through its control plane endpoint. Like kubelets, they keep their connections.
type apiClients struct {
	// stop ends the clients, and waits for them.
	stop func()

	mu sync.Mutex
	// counts has an entry for each proxy.
	counts    []traffic.Count
	lastError error
}

func startAPIClients(ctx context.Context, f *fleet.Fleet, endpoint *fleet.APIEndpoint) (*apiClients, error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	c := &apiClients{counts: make([]traffic.Count, len(f.Proxies))}
	c.stop = func() {
		cancel()
		running.Wait()
	}

	for i, proxy := range f.Proxies {
		c.counts[i].Route = proxy.Name
		for range clientsPerProxy {
			api, err := endpoint.NewClient(proxy)
			if err != nil {
				c.stop()
				return nil, err
			}
			running.Go(func() { c.run(ctx, api, i) })
		}
	}
	return c, nil
}

func (c *apiClients) run(ctx context.Context, api rest.Interface, proxyIndex int) {
	for range time.Tick(apiRequestInterval) {
		err := api.Get().AbsPath("/api/v1/namespaces/default").Timeout(time.Minute).Do(ctx).Error()
		if ctx.Err() != nil {
			return
		}

		c.mu.Lock()
		c.counts[proxyIndex].Sent++
		if err != nil {
			c.counts[proxyIndex].Failed++
			c.lastError = err
		}
		c.mu.Unlock()
	}
}

// results returns the numbers of requests through each proxy, and the error of the last one that failed.
func (c *apiClients) results() (_ []traffic.Count, lastError error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.counts), c.lastError
}

// waitForRequests waits until the clients have sent some more requests through each proxy, and returns the total.
func (c *apiClients) waitForRequests(ctx context.Context) (total int64, err error) {
	before, _ := c.results()
	err = waitFor(ctx, "requests to the API servers", func(context.Context) error {
		counts, _ := c.results()
		total = 0
		for i, count := range counts {
			if count.Sent < before[i].Sent+2*clientsPerProxy {
				return fmt.Errorf("%d requests were sent through %s", count.Sent, count.Route)
			}
			total += count.Sent
		}
		return nil
	})
	return total, err
}

// stopAPIServer is the tour step in which one of two API servers stops, while clients of their endpoint keep working.
func (t *tour) stopAPIServer(ctx context.Context) (string, error) {
	if err := t.endpoint.Create(ctx); err != nil {
		return "", err
	}
	clients, err := startAPIClients(ctx, t.Fleet, t.endpoint)
	if err != nil {
		return "", err
	}
	defer clients.stop()
	if _, err := clients.waitForRequests(ctx); err != nil {
		return "", err
	}

	if err := t.endpoint.StopServer(ctx); err != nil {
		return "", err
	}
	if err := t.waitForDashboard(ctx, "health checks fail for "+t.endpoint.Servers[1].String()); err != nil {
		return "", err
	}
	sent, err := clients.waitForRequests(ctx)
	_, failure := clients.results()
	return fmt.Sprintf("%s has two behind %s; the dashboard shows the stopped one; 0 of %d requests failed", t.eu.Name(), t.endpoint.Address, sent),
		errors.Join(err, failure)
}

// waitForDashboard serves the dashboard until its overview contains a text.
func (t *tour) waitForDashboard(ctx context.Context, text string) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	url, err := startDashboard(ctx, &screen{out: io.Discard}, t.Fleet, &running)
	if err != nil {
		return err
	}

	browser := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // It ignores HTTP_PROXY.
	return waitFor(ctx, "the dashboard to show "+text, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		response, err := browser.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		page, err := io.ReadAll(response.Body)
		if err == nil && !strings.Contains(string(page), text) {
			return errors.New("the overview does not have that problem")
		}
		return err
	})
}
