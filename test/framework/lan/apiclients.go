package lan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/netns"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"
)

const (
	// APIWriters is the number of clients that read and write. As many others only wait on a watch.
	APIWriters = 3
	// apiRequestTimeout is the kubelet's timeout for its heartbeats.
	apiRequestTimeout = 10 * time.Second
	apiReadInterval   = 10 * time.Millisecond
	apiWriteInterval  = 200 * time.Millisecond
	// apiRecoveryStreak is how long every client must have succeeded for AwaitRecovery to end.
	apiRecoveryStreak = 3 * time.Second
)

// APIClients are client-go clients that each hold one HTTP/2 connection, as kubelets and controllers do.
type APIClients struct {
	// Stop ends the requests and closes the connections. It can be called more than once.
	Stop func()

	mu      sync.Mutex
	results APIResults
	// succeeded holds the time of the last success of each reader, writer and watch.
	succeeded []time.Time
}

// APIResults counts the requests of APIClients.
type APIResults struct {
	Reads, FailedReads, Writes, FailedWrites int
	// InterruptedReads counts those of the failed reads whose connection was reset after the response had begun.
	// client-go repeats a read only if the reset comes before the response's headers.
	InterruptedReads int
	// LongestGap is the longest time in which one client's reads or writes did not succeed, or its watch got no event.
	LongestGap time.Duration
	// LastError may be nil.
	LastError error
}

// Failures returns the number of failed reads and writes.
func (r APIResults) Failures() int { return r.FailedReads + r.FailedWrites }

func (r *APIResults) addRead(err error) {
	r.Reads++
	if err == nil {
		return
	}
	r.FailedReads++
	r.LastError = err

	// The HTTP client wraps every error that precedes the response in a url.Error.
	_, beforeResponse := errors.AsType[*url.Error](err)
	if errors.Is(err, syscall.ECONNRESET) && !beforeResponse {
		r.InterruptedReads++
	}
}

func (r *APIResults) addWrite(err error) {
	r.Writes++
	if err != nil {
		r.FailedWrites++
		r.LastError = err
	}
}

// newClient returns a client with its own connection from a host to an endpoint.
func (s *APIServers) newClient(from *netns.Namespace, to netip.AddrPort) (_ *corev1client.CoreV1Client, closeConnections func(), _ error) {
	dialer := connrotation.NewDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		return from.Dial(ctx, net.Dialer{KeepAlive: 30 * time.Second}, network, address) // Like client-go's own dialer.
	})
	config := s.plane.RESTConfig()
	config.Host = "https://" + to.String()
	config.ServerName = s.plane.APIServerAddress().Addr().String()
	config.Dial = dialer.DialContext
	config.WarningHandler = rest.NoWarnings{}
	api, err := corev1client.NewForConfig(config)
	return api, dialer.CloseAll, err
}

// Connect starts clients on the host Remote, and returns once all have succeeded. They connect one after the
// other, so that round robin gives each server one client of each kind.
func (s *APIServers) Connect(ctx context.Context, endpoint netip.AddrPort) (*APIClients, error) {
	direct, err := corev1client.NewForConfig(s.plane.RESTConfig())
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	c := &APIClients{Stop: func() { cancel(); tasks.Wait() }}
	s.lab.Defer(c.Stop)

	// The watches get their events from writes that do not pass the endpoint.
	const clock = "clock"
	tasks.Go(func() {
		for backoff.Sleep(running, apiWriteInterval) {
			_ = writeConfigMap(running, direct, clock) // A failure shows as a gap in all watches.
		}
	})

	for i := range 2 * APIWriters {
		api, closeConnections, err := s.newClient(s.lab.Remote, endpoint)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(running, closeConnections)
		name := fmt.Sprint("client-", i)
		write := func(ctx context.Context) error { return writeConfigMap(ctx, api, name) }
		if err := Wait(ctx, "the endpoint "+endpoint.String()+" answers", func() error { return write(ctx) }); err != nil {
			return nil, err
		}

		if i >= APIWriters {
			succeed := c.addActivity()
			tasks.Go(func() { watchConfigMap(running, api, clock, succeed) })
			continue
		}
		read := func(ctx context.Context) error { return readConfigMap(ctx, api, name) }
		tasks.Go(c.repeat(running, apiReadInterval, read, c.results.addRead))
		tasks.Go(c.repeat(running, apiWriteInterval, write, c.results.addWrite))
	}
	return c, nil
}

func readConfigMap(ctx context.Context, api *corev1client.CoreV1Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, apiRequestTimeout)
	defer cancel()
	_, err := api.ConfigMaps("default").Get(ctx, name, metav1.GetOptions{})
	return err
}

func writeConfigMap(ctx context.Context, api *corev1client.CoreV1Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, apiRequestTimeout)
	defer cancel()
	content := corev1apply.ConfigMap(name, "default").WithData(map[string]string{"time": time.Now().String()})
	_, err := api.ConfigMaps("default").Apply(ctx, content, metav1.ApplyOptions{FieldManager: "test"})
	return err
}

// watchConfigMap calls changed for each update. Like an informer, it starts a new watch only when one has ended.
func watchConfigMap(ctx context.Context, api *corev1client.CoreV1Client, name string, changed func()) {
	for backoff.Sleep(ctx, apiWriteInterval) {
		w, err := api.ConfigMaps("default").Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
		if err != nil {
			continue
		}
		for event := range w.ResultChan() {
			if event.Type == watch.Modified {
				changed()
			}
		}
	}
}

// addActivity registers a reader, writer or watch, and returns the function that records its successes.
func (c *APIClients) addActivity() (succeed func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := len(c.succeeded)
	c.succeeded = append(c.succeeded, time.Now())

	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.results.LongestGap = max(c.results.LongestGap, time.Since(c.succeeded[i]))
		c.succeeded[i] = time.Now()
	}
}

// repeat returns a function that sends one request at a time until ctx ends. It holds c.mu while it calls record.
func (c *APIClients) repeat(ctx context.Context, interval time.Duration, request func(context.Context) error, record func(error)) func() {
	succeed := c.addActivity()
	return func() {
		for backoff.Sleep(ctx, interval) {
			err := request(ctx)
			if ctx.Err() != nil {
				return
			}
			if err == nil {
				succeed()
			}

			c.mu.Lock()
			record(err)
			c.mu.Unlock()
		}
	}
}

// Results returns the results so far. LongestGap includes the gaps that have not ended.
func (c *APIClients) Results() APIResults {
	c.mu.Lock()
	defer c.mu.Unlock()
	results := c.results
	results.LongestGap = max(results.LongestGap, c.currentGapLocked())
	return results
}

func (c *APIClients) currentGapLocked() (longest time.Duration) {
	for _, last := range c.succeeded {
		longest = max(longest, time.Since(last))
	}
	return longest
}

// AwaitRecovery waits until all clients have kept succeeding for some seconds. It returns false after limit.
func (c *APIClients) AwaitRecovery(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	lastStall := time.Now()
	for backoff.Sleep(ctx, 100*time.Millisecond) {
		c.mu.Lock()
		gap := c.currentGapLocked()
		c.mu.Unlock()

		if gap > time.Second {
			lastStall = time.Now()
		} else if time.Since(lastStall) >= apiRecoveryStreak {
			return true
		}
	}
	return false
}

// AwaitReads waits until the clients have sent n reads.
func (c *APIClients) AwaitReads(ctx context.Context, n int) error {
	return Wait(ctx, fmt.Sprintf("the clients have sent %d reads", n), func() error {
		if sent := c.Results().Reads; sent < n {
			return fmt.Errorf("they have sent %d", sent)
		}
		return nil
	})
}
