//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

const (
	envoyDrainTime = time.Minute
	envoyPods      = "-n fairlead-hosts get pods -l app.kubernetes.io/component=envoy"
	openHost       = "open.example.com"
	privateHost    = "private.example.com"
)

// envoyLab is a hub with two nodes, each of which runs a proxy and Envoy.
type envoyLab struct {
	env
	address string
}

func TestEnvoyUpgrade(t *testing.T) {
	l := newEnvoyLab(t)
	for _, step := range []struct {
		name string
		run  func(envoyLab)
	}{
		{"helm upgrade replaces the proxies and Envoy", envoyLab.upgrade},
		{"an Envoy that never becomes ready replaces nothing", envoyLab.upgradeToBrokenEnvoy},
		{"idle Pods end early", envoyLab.deletePods},
		{"a proxy takes a minute to restart", envoyLab.restartProxySlowly},
		{"a hung Envoy is restarted", envoyLab.hang},
		{"a frozen container is restarted", envoyLab.freeze},
		{"control: killing Envoy fails requests", envoyLab.kill},
	} {
		t.Run(step.name, func(t *testing.T) {
			l.t = t
			l.waitUntilSettled()
			step.run(l)
			if t.Failed() {
				t.Log(l.kubectl("-n fairlead-hosts logs -l app.kubernetes.io/name=fairlead --prefix --tail=30 || true"))
			}
		})
	}
}

func newEnvoyLab(t *testing.T) envoyLab {
	c, err := network.Create(t.Context(), "hub", 2)
	hub, _ := setupWith(t, func() ([2]*cluster.Cluster, error) { return [2]*cluster.Cluster{c, c}, err })
	hub.on(client, fmt.Sprintf("KUBECONFIG=%s RANGE=%s ECHO_IMAGE=%s DRAIN_SECONDS=%.0f bash test/real/cluster/testdata/envoy-upgrade.sh",
		hub.Kubeconfig, addressRange, cluster.EchoImage, envoyDrainTime.Seconds()))
	return envoyLab{env: hub, address: hub.kubectl("get ingress open -o jsonpath='{..ingress[0].ip}'") + ":80"}
}

func (l envoyLab) upgrade() {
	before := strings.Fields(l.kubectl(envoyPods + " -o name"))
	started, closed := time.Now(), l.holdWebSocket()
	l.expectNoFailures(5000, func() {
		l.helmUpgrade("--set image=fairlead:next,envoy.podLabels.revision=next --wait")
		l.waitUntilSettled()
	})

	if remaining := l.kubectl("-n fairlead-hosts get --ignore-not-found %s", strings.Join(before, " ")); remaining != "" {
		l.t.Fatalf("these Pods were not replaced:\n%s", remaining)
	}
	lasted := (<-closed).Sub(started)
	l.t.Logf("the WebSocket lasted %s", lasted.Round(time.Second))
	if lasted < envoyDrainTime {
		l.t.Errorf("the WebSocket ended before the drain time of %s", envoyDrainTime)
	}
}

func (l envoyLab) upgradeToBrokenEnvoy() {
	before := l.kubectl(envoyPods + " -o name")
	l.expectNoFailures(1000, func() {
		// Another user cannot share the ports.
		l.helmUpgrade("--set envoy.securityContext.runAsUser=1234")
		l.eventually("the new Envoy fails", func() error { return contains("the restarts", l.envoyRestarts(), "1") })
		l.helmUpgrade("--set envoy.securityContext.runAsUser=65529")
		l.waitUntilSettled()
	})
	kubetest.Must(l.t, contains("the Pods", l.kubectl(envoyPods+" -o name"), before))
}

func (l envoyLab) deletePods() {
	l.expectNoFailures(1000, func() {
		l.kubectl("-n fairlead-hosts delete pods -l app.kubernetes.io/component=envoy --timeout=%s", envoyDrainTime)
	})
}

func (l envoyLab) restartProxySlowly() {
	owner := l.owner()
	idle := l.newClient()
	kubetest.Must(l.t, post(idle, privateHost))
	closed := l.holdWebSocket()

	l.expectNoFailures(5000, func() {
		l.signal(owner, "STOP", "[^ ]*kubelet ")
		l.signal(owner, "TERM", "/fairlead proxy ")
		<-time.After(20 * time.Second)
		if err := post(idle, privateHost); err != nil {
			l.t.Errorf("the client with an idle connection: %v", err)
		}
		<-time.After(45 * time.Second)
		l.signal(owner, "CONT", "[^ ]*kubelet ")

		l.eventually("the proxy runs again", func() error {
			_, err := shell(owner, "pgrep -f '^/fairlead proxy '")
			return err
		})
		l.waitUntilSettled()
	})
	if len(closed) > 0 {
		l.t.Error("the WebSocket has ended")
	}
	kubetest.Must(l.t, contains("Envoy's restarts", l.envoyRestarts(), "0 0"))
}

func (l envoyLab) hang() {
	l.signal(l.owner(), "STOP", "envoy ")
	started := time.Now()
	l.eventually("requests succeed", func() error { return post(l.newClient(), privateHost) })
	outage := time.Since(started)
	l.t.Logf("requests succeeded after %s", outage.Round(100*time.Millisecond))
	if outage > 30*time.Second {
		l.t.Error("the address did not move promptly")
	}
	l.eventually("Envoy restarts", func() error { return contains("the restarts", l.envoyRestarts(), "1") })
}

func (l envoyLab) freeze() {
	owner := l.owner()
	pod := l.kubectl(envoyPods+" -o name --field-selector spec.nodeName=%s", owner.Name())
	status := "-n fairlead-hosts get %s -o jsonpath='{.status.containerStatuses[0].restartCount}'"
	restarts, err := strconv.Atoi(l.kubectl(status, pod))
	kubetest.Must(l.t, err)

	l.signal(owner, "STOP", "(/supervisor/fairlead )?envoy ")
	l.kubectl("-n fairlead-hosts wait %s --for=jsonpath='{.status.containerStatuses[0].restartCount}'=%d --timeout=2m", pod, restarts+1)
}

func (l envoyLab) kill() {
	failures := l.sendDuring(500, func() {
		for _, node := range l.Nodes {
			l.signal(node, "KILL", "envoy ")
		}
	})
	if len(failures) == 0 {
		l.t.Error("no request failed")
	}
}

func (l envoyLab) helmUpgrade(flags string) {
	_, err := shellWithin(6*time.Minute, client, "helm upgrade fairlead charts/fairlead -n fairlead --reuse-values --kubeconfig "+l.Kubeconfig+" "+flags)
	kubetest.Must(l.t, err)
}

// signal selects a process by the start of its command line. Each node has its own PID namespace.
func (l envoyLab) signal(node cluster.Host, signal, command string) {
	l.on(node, fmt.Sprintf("kill -%s $(pgrep -f '^%s')", signal, command))
}

func (l envoyLab) envoyRestarts() string {
	return l.kubectl(envoyPods + " -o jsonpath='{..containerStatuses[0].restartCount}'")
}

// owner returns the node that announces the address.
func (l envoyLab) owner() (owner cluster.Host) {
	l.eventually("one proxy announces the address", func() error {
		names := l.kubectl("get proxies -o jsonpath='{.items[?(@.status.announcement.addresses==1)].metadata.name}'")
		for _, node := range l.Nodes {
			if node.Name() == names {
				owner = node
				return nil
			}
		}
		return fmt.Errorf("got %q", names)
	})
	return owner
}

func (l envoyLab) waitUntilSettled() {
	l.eventually("each node has one proxy and one Envoy", func() error {
		ready := l.kubectl("-n fairlead-hosts get pods -o jsonpath='{..containerStatuses[0].ready}'")
		if ready != "true true true true" {
			return fmt.Errorf("the readiness of the Pods is %q", ready)
		}
		_, err := l.fairlead("status")
		return errors.Join(err, post(l.newClient(), openHost), post(l.newClient(), privateHost))
	})
}

func (l envoyLab) newClient() *http.Transport {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return client.Dial(ctx, network, l.address)
	}}
	l.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// post uses a method that the client does not repeat. Its timeout is too short to wait for a slow restart.
func post(transport *http.Transport, host string) error {
	c := http.Client{Transport: transport, Timeout: 15 * time.Second}
	response, err := c.Post("http://alice:secret@"+host, "text/plain", nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", host, response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// holdWebSocket uses a connection until it fails, and then sends the time.
func (l envoyLab) holdWebSocket() <-chan time.Time {
	request, err := http.NewRequestWithContext(l.t.Context(), http.MethodGet, "http://"+openHost+"/hold", nil)
	kubetest.Must(l.t, err)
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	response, err := l.newClient().RoundTrip(request)
	kubetest.Must(l.t, err)
	l.t.Cleanup(func() { response.Body.Close() })
	kubetest.Must(l.t, contains("the status", response.Status, "101"))

	closed := make(chan time.Time, 1)
	go func() {
		for range time.Tick(200 * time.Millisecond) {
			fmt.Fprint(response.Body.(io.Writer), "ping")
			if _, err := response.Body.Read(make([]byte, 4096)); err != nil {
				closed <- time.Now()
				return
			}
		}
	}()
	return closed
}

func (l envoyLab) expectNoFailures(minRequests int, action func()) {
	if failures := l.sendDuring(minRequests, action); len(failures) > 0 {
		l.t.Error(errors.Join(failures[:min(len(failures), 10)]...))
	}
}

// sendDuring sends up to 100 requests per second. Half need a password, and half use kept-alive connections.
func (l envoyLab) sendDuring(minRequests int, action func()) (failures []error) {
	const clients = 4
	var (
		mu      sync.Mutex
		sent    int
		slowest time.Duration
		running sync.WaitGroup
	)
	send := func(transport *http.Transport, host string) {
		started := time.Now()
		err := post(transport, host)
		mu.Lock()
		defer mu.Unlock()
		sent++
		slowest = max(slowest, time.Since(started))
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", started.Format(time.StampMilli), err))
		}
	}

	acting, done := context.WithCancel(l.t.Context())
	defer done()
	for i := range clients {
		transport := l.newClient()
		transport.DisableKeepAlives = i%2 == 0
		running.Go(func() {
			ticks := time.Tick(80 * time.Millisecond)
			for n := 0; acting.Err() == nil || n < minRequests/clients; n += 2 {
				send(transport, openHost)
				send(transport, privateHost)
				<-ticks
			}
		})
	}
	action()
	done()
	running.Wait()

	l.t.Logf("%d of %d requests failed; the slowest took %s", len(failures), sent, slowest.Round(time.Millisecond))
	return failures
}
