//go:build e2e || long

package announce_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type env struct {
	*lan.Lab
	t   *testing.T
	ctx context.Context
}

func start(t *testing.T, dataplane string) env {
	return startWith(t, lan.Options{Dataplane: dataplane, Proxies: 3})
}

// startPair starts two proxies with nftables and Envoy.
func startPair(t *testing.T) env {
	return startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2, Envoy: true})
}

func startWith(t *testing.T, o lan.Options) env {
	t.Parallel()
	l, err := lan.Start(t.Context(), t.TempDir(), o)
	kubetest.Must(t, err)
	t.Cleanup(func() {
		for _, p := range l.Proxies {
			if t.Failed() {
				t.Logf("%s:\n%s", p.Name(), p.LogTail())
			}
			if t.Failed() && p.Envoy != nil {
				t.Logf("%s:\n%s", p.Envoy.Name(), p.Envoy.LogTail())
			}
		}
		l.Close()
	})
	return env{l, t, t.Context()}
}

// step runs a subtest. Later steps depend on it, so a failure ends the test.
func (e env) step(name string, f func(env)) {
	if !e.t.Run(name, func(t *testing.T) { f(env{e.Lab, t, e.ctx}) }) {
		e.t.FailNow()
	}
}

func (e env) must(err error) {
	e.t.Helper()
	kubetest.Must(e.t, err)
}

func (e env) shell(host *netns.Namespace, script string) string {
	e.t.Helper()
	out, err := lan.Shell(host, script)
	e.must(err)
	return out
}

func (e env) expose(from *netns.Namespace, name, fields string) []traffic.Route {
	e.t.Helper()
	routes, err := e.Expose(e.ctx, from, name, fields)
	e.must(err)
	return routes
}

func (e env) owner(r traffic.Route, ok func(*lan.Proxy) bool) *lan.Proxy {
	e.t.Helper()
	p, err := e.Owner(e.ctx, r.Address.Addr(), ok)
	e.must(err)
	return p
}

func (e env) settledOwner(r traffic.Route) *lan.Proxy {
	e.t.Helper()
	p, err := e.SettledOwner(e.ctx, r.Address.Addr())
	e.must(err)
	return p
}

// inject causes a fault on a host.
func (e env) inject(host *netns.Namespace, f lan.Fault) (repair func()) {
	e.t.Helper()
	e.shell(host, f.Cause)
	return func() { e.shell(host, f.Repair) }
}

func is(p *lan.Proxy) func(*lan.Proxy) bool    { return func(o *lan.Proxy) bool { return o == p } }
func isNot(p *lan.Proxy) func(*lan.Proxy) bool { return func(o *lan.Proxy) bool { return o != p } }

// lost holds 60 connections open during event and returns those that failed.
func (e env) lost(routes []traffic.Route, event func()) []string {
	e.t.Helper()
	held, err := traffic.Hold(e.ctx, traffic.Service{Routes: routes, Held: 60})
	e.must(err)
	defer held.Close()
	event()
	awaitPings()
	return held.Lost()
}

// awaitPings waits until every held connection has been used.
func awaitPings() { time.Sleep(1500 * time.Millisecond) }

func (e env) keepsConnections(routes []traffic.Route, event func()) {
	e.t.Helper()
	if lost := e.lost(routes, event); len(lost) > 0 {
		e.t.Errorf("%d of 60 connections were lost: %s", len(lost), lost[0])
	}
}

func (e env) fairlead(args ...string) (string, error) {
	out, err := exec.CommandContext(e.ctx, e.Binary, append(args, "--kubeconfig", e.Hub.Kubeconfig())...).CombinedOutput()
	return string(out), err
}

// waitForOutput waits until a fairlead command prints want.
func (e env) waitForOutput(want string, args ...string) {
	e.t.Helper()
	e.must(lan.Wait(e.ctx, "the output contains "+want, func() error {
		if out, _ := e.fairlead(args...); !strings.Contains(out, want) {
			return fmt.Errorf("output:\n%s", out)
		}
		return nil
	}))
}

// waitForReason waits for the reason of a Proxy's Announcing condition, and for text in its message.
func (e env) waitForReason(p *lan.Proxy, reason, text string) {
	e.t.Helper()
	e.must(e.WaitForProxy(e.ctx, p, func(px *v1alpha1.Proxy) bool {
		c := meta.FindStatusCondition(px.Status.Conditions, v1alpha1.ConditionAnnouncing)
		return c != nil && c.Reason == reason && strings.Contains(c.Message, text)
	}))
}

func named(name string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
}

func (e env) waitForDegraded(name, reason string) {
	e.t.Helper()
	kubetest.Wait(e.t, e.API, named(name), "Degraded with reason "+reason, func(l *clusterv1.LoadBalancer) error {
		if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionDegraded); c == nil || c.Reason != reason {
			return fmt.Errorf("condition %+v", c)
		}
		return nil
	})
}

func (e env) waitForMetric(p *lan.Proxy, line string) {
	e.t.Helper()
	e.must(lan.Wait(e.ctx, "the metrics contain "+line, func() error {
		c, err := p.Host.Dial(e.ctx, net.Dialer{}, "tcp", "127.0.0.1:9443")
		if err != nil {
			return err
		}
		defer c.Close()
		fmt.Fprint(c, http.MethodGet+" /metrics HTTP/1.0\r\n\r\n")
		if text, _ := io.ReadAll(c); !strings.Contains(string(text), line) {
			return fmt.Errorf("not among %d bytes", len(text))
		}
		return nil
	}))
}
