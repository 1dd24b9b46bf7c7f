//go:build long

package providers_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const targetPort = 9000

// fooFixture is a load balancer of the example provider, Foo, with echo servers as targets.
type fooFixture struct {
	*hub
	t        *testing.T
	control  string
	endpoint clusterv1.Endpoint
	foo      *api.FooLoadBalancer
	group    *v1alpha1.TargetGroup
	machines map[string]net.Listener
}

// newFooFixture creates a load balancer and waits until its targets are active. n is the last octet
// of its IP address, and machines holds the last octet of each target's address. control is the URL
// of the simulated cloud's settings API, and delay is how long that cloud takes to change a target.
func (h *hub) newFooFixture(t *testing.T, control, name string, n byte, delay time.Duration, machines ...byte) *fooFixture {
	t.Helper()
	h.Create(t, kubetest.Namespace(name))
	in := metav1.ObjectMeta{Namespace: name, Name: name, Labels: map[string]string{"scenario": name}}
	f := &fooFixture{
		hub: h, t: t, control: control, endpoint: clusterv1.Endpoint{Host: h.Address(n).String(), Port: 7443},
		foo: &api.FooLoadBalancer{ObjectMeta: in}, group: &v1alpha1.TargetGroup{ObjectMeta: in}, machines: map[string]net.Listener{},
	}
	f.set(balancer.Settings{ApplyDelay: delay.String()})
	t.Cleanup(func() { f.set(balancer.Settings{ApplyDelay: "0s"}) })
	for _, m := range machines {
		f.add(m)
	}
	h.Create(t, f.foo, f.group, &clusterv1.LoadBalancer{ObjectMeta: in, Spec: clusterv1.LoadBalancerSpec{
		Endpoint:          &f.endpoint,
		InfrastructureRef: &clusterv1.ObjectReference{APIGroup: api.GroupVersion.Group, Kind: "FooLoadBalancer", Name: name},
		Selector:          &metav1.LabelSelector{MatchLabels: in.Labels},
		Ports:             []clusterv1.Port{{Port: f.endpoint.Port, TargetPort: targetPort, Protocol: clusterv1.ProtocolTCP}},
	}})
	for _, m := range machines {
		f.waitForState(m, "active")
	}
	return f
}

// set configures the latency and injected failures of the simulated cloud API.
func (f *fooFixture) set(s balancer.Settings) {
	f.t.Helper()
	b, err := json.Marshal(s)
	kubetest.Must(f.t, err)
	// Retry until the cloud is listening. Avoid t.Context, which is already canceled during cleanup.
	var last error
	for until := time.Now().Add(waitTimeout); time.Now().Before(until); <-time.After(20 * time.Millisecond) {
		req, err := http.NewRequest(http.MethodPut, f.control, bytes.NewReader(b))
		kubetest.Must(f.t, err)
		resp, err := http.DefaultClient.Do(req)
		last = err
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusNoContent {
				return
			}
			last = fmt.Errorf("got status %s", resp.Status)
		}
	}
	f.t.Fatalf("setting the cloud to %s: %v", b, last)
}

// add starts an echo server on the test address that ends in n, and adds it to the in-memory
// TargetGroup.
func (f *fooFixture) add(n byte) {
	f.t.Helper()
	a := f.Address(n).String()
	f.machines[a] = serve(f.t, f.Address(n))
	f.group.Spec.Targets = append(f.group.Spec.Targets, v1alpha1.Target{Name: a, UID: a, Addresses: []string{a}})
}

func (f *fooFixture) updateGroup(mutate func(*v1alpha1.TargetGroup)) {
	f.t.Helper()
	targets := f.group.Spec.Targets
	kubetest.Update(f.t, f.API, f.group, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = targets
		mutate(g)
	})
}

// drain starts draining the target whose IP address ends in n.
func (f *fooFixture) drain(n byte) {
	f.t.Helper()
	f.updateGroup(func(g *v1alpha1.TargetGroup) {
		for i := range g.Spec.Targets {
			if g.Spec.Targets[i].Name == f.Address(n).String() {
				g.Spec.Targets[i].State = v1alpha1.TargetDraining
			}
		}
	})
}

// waitForState waits until the provider reports the given state for the target whose IP address
// ends in n.
func (f *fooFixture) waitForState(n byte, want string) {
	f.t.Helper()
	machine := f.Address(n).String()
	kubetest.WaitFast(f.t, f.API, f.foo, machine+" to be "+want, func(o *api.FooLoadBalancer) error {
		for _, x := range o.Status.Targets {
			if x.Name == machine && x.State == want {
				return nil
			}
		}
		return fmt.Errorf("got targets %v, conditions %v", o.Status.Targets, o.Status.Conditions)
	})
}

// testDrain drains a target with an open connection. The connection must survive a controller
// restart and cloud faults, and the target must be removed only after it closes.
func testDrain(t *testing.T, h *hub, control string, controller *testkit.Process) {
	f := h.newFooFixture(t, control, "drain", 197, 100*time.Millisecond, 250, 251)
	id := f.foo.Spec.ID
	open := map[string]net.Conn{} // one connection per target
	poll.Every(t, 50*time.Millisecond, waitTimeout, "a connection through each machine", func(context.Context) error {
		c, responder, err := dial(f.endpoint)
		if err != nil {
			return err
		}
		if open[responder] != nil {
			return errors.Join(errors.New("already connected to "+responder), c.Close())
		}
		open[responder] = c
		t.Cleanup(func() { c.Close() }) // May already be closed.
		if len(open) < 2 {
			return errors.New("connected to only one target")
		}
		return nil
	})
	leaving := h.Address(250).String()
	stop := startTraffic(t, f.endpoint)
	f.drain(250)
	f.waitForState(250, "removing")
	killAndRestart(t, controller)
	for _, faults := range []map[string]balancer.Fault{
		{"SetTargets": balancer.FaultFail, "Ensure": balancer.FaultFail}, {"Get": balancer.FaultFail}, {"SetTargets": balancer.FaultIgnore}, {"SetTargets": balancer.FaultPartial, "Delete": balancer.FaultPartial},
	} {
		f.set(balancer.Settings{ApplyDelay: "100ms", Faults: faults})
		if faults["Get"] != "" {
			kubetest.Wait(t, h.API, f.foo, "to be degraded", func(o *api.FooLoadBalancer) error {
				return errors.Join(kubetest.CheckCondition(o.Status.Conditions, "Degraded", metav1.ConditionTrue, "ProviderError"), kubetest.CheckCondition(o.Status.Conditions, "Ready", metav1.ConditionTrue, "AsExpected"))
			})
		}
		if err := echo(open[leaving]); err != nil {
			t.Fatalf("open connection failed with faults %v: %v", faults, err)
		}
	}
	f.set(balancer.Settings{ApplyDelay: "100ms"})
	kubetest.Wait(t, h.API, f.foo, "to recover and keep draining", func(o *api.FooLoadBalancer) error {
		for _, x := range o.Status.Targets {
			if x.Name == leaving && x.State != "removing" {
				return fmt.Errorf("target with an open connection is %s, want removing", x.State)
			}
		}
		return kubetest.CheckCondition(o.Status.Conditions, "Degraded", metav1.ConditionFalse, "AsExpected")
	})
	kubetest.Must(t, errors.Join(echo(open[leaving]), open[leaving].Close()))
	f.waitForState(250, "removed")
	kubetest.Must(t, f.machines[leaving].Close())
	if err := echo(open[h.Address(251).String()]); err != nil {
		t.Errorf("the other machine's connection: %v", err)
	}
	good, bad := stop()
	if len(bad) > 0 || good == 0 {
		t.Errorf("%d connections were served, and %d lost: %v", good, len(bad), errors.Join(bad...))
	}
	if f.foo.Spec.ID != id {
		t.Errorf("load balancer was recreated: ID = %s, want %s", f.foo.Spec.ID, id)
	}
}

func killAndRestart(t *testing.T, controller *testkit.Process) {
	t.Helper()
	kubetest.Must(t, errors.Join(controller.Kill(), controller.Start()))
}

// serve starts a server that sends its address on each connection and then echoes.
func serve(t *testing.T, a netip.Addr) net.Listener {
	t.Helper()
	return serveAt(t, netip.AddrPortFrom(a, targetPort))
}

func serveAt(t *testing.T, at netip.AddrPort) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", at.String())
	kubetest.Must(t, err)
	t.Cleanup(func() { l.Close() }) // May already be closed.
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // The listener was closed.
			}
			go func() {
				defer c.Close()
				if _, err := fmt.Fprintf(c, "%-16s", at.Addr()); err == nil {
					_, _ = io.Copy(c, c)
				}
			}()
		}
	}()
	return l
}

// dial opens a connection and returns it with the address of the target that accepted it.
func dial(e clusterv1.Endpoint) (net.Conn, string, error) {
	c, err := net.Dial("tcp", net.JoinHostPort(e.Host, fmt.Sprint(e.Port)))
	if err != nil {
		return nil, "", err
	}
	responder := make([]byte, 16)
	if _, err := io.ReadFull(c, responder); err != nil {
		return nil, "", errors.Join(err, c.Close())
	}
	return c, string(bytes.TrimSpace(responder)), nil
}

func echo(c net.Conn) error {
	if _, err := c.Write([]byte("x")); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}

// startTraffic opens connections continuously until stop is called. stop returns the number of
// successes and the errors.
func startTraffic(t *testing.T, e clusterv1.Endpoint) (stop func() (int, []error)) {
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	var good int
	var bad []error
	work.Go(func() {
		ticker := time.NewTicker(5 * time.Millisecond)
		defer ticker.Stop()
		for ctx.Err() == nil {
			<-ticker.C
			c, _, err := dial(e)
			if err == nil {
				err = errors.Join(echo(c), c.Close())
			}
			if err != nil {
				bad = append(bad, err)
			} else {
				good++
			}
		}
	})
	t.Cleanup(cancel)
	return func() (int, []error) {
		cancel()
		work.Wait()
		return good, bad
	}
}
