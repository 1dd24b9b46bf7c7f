//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hostileFixture is a hub with a manager, a proxy, a hostile tenant and a well-behaved tenant.
type hostileFixture struct {
	*hub
	// mallory authenticates as the hostile tenant's agent.
	mallory              client.Client
	managerLog           string
	alpha, beta          netip.AddrPort // Targets that respond with their names.
	web, own             *clusterv1.LoadBalancer
	webAt, ownAt         netip.AddrPort
	private, requestable *v1alpha1.AddressPool
}

// TestHostileTenant checks that disallowed requests are rejected with a useful message and do not
// affect any other load balancer.
func TestHostileTenant(t *testing.T) {
	h := startHub(t, testkit.Options{Name: "hub", Audit: true})
	mallory, quiet, wide := tenant("mallory", nil), tenant("quiet", nil), tenant("wide", nil)
	mallory.Spec.TargetCIDRs, mallory.Spec.Classes = []string{"127.0.0.1/32", "127.0.0.2/32"}, []string{class, "requests"}
	wide.Spec.TargetCIDRs = []string{"0.0.0.0/0", "::/0"}
	h.createDefaults(mallory, quiet, wide)
	s := &hostileFixture{hub: h, managerLog: filepath.Join(t.TempDir(), "manager.log")}
	s.alpha, s.beta = startTargetPair(t)
	s.requestable = &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "requestable"}, Spec: v1alpha1.AddressPoolSpec{Requestable: true, Ranges: []string{h.Address(200).String() + "-" + h.Address(209).String()}}}
	s.private = &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "private"}, Spec: v1alpha1.AddressPoolSpec{
		Requestable: true, Ranges: []string{h.Address(210).String() + "-" + h.Address(219).String()}, AllowedConsumers: &v1alpha1.AllowedConsumers{Tenants: &metav1.LabelSelector{MatchLabels: map[string]string{"tier": "gold"}}}}}
	h.Create(h.t, s.requestable, s.private, proxyClass("requests", "requestable"), proxyClass("closed", "requestable"))
	startSupervised(t, testkit.Command{Name: "manager", Path: fairleadBinary, Log: s.managerLog, Args: []string{"manager", "--kubeconfig=" + h.managerKubeconfig(), "--metrics-address="}})
	startSupervised(t, h.proxyCommand("edge-1", h.ProxyKubeconfig(h.t, "edge-1"), t.TempDir()))
	s.mallory = kubetest.Client(h.t, h.ConfigFor(h.t, "mallory", v1alpha1.AgentServiceAccount))

	s.web, s.own = loadBalancer("quiet", "web", s.alpha), loadBalancer("mallory", "own", s.alpha)
	h.Create(h.t, kubetest.NodeTargets("quiet", s.alpha.Addr()), kubetest.NodeTargets("mallory", s.alpha.Addr()), s.web, s.own)
	s.webAt, s.ownAt = h.waitForServing(s.web), h.waitForServing(s.own)
	stop := s.monitorTraffic()
	for _, test := range []struct {
		name string
		run  func(*testing.T, *hostileFixture)
	}{
		{"targets", testHostileTargets},
		{"address requests", testHostileAddressRequests},
		{"RBAC", testHostileRBAC},
		{"metadata", testHostileMetadata},
		{"strings", testHostileStrings},
		{"sizes", testHostileSizes},
		{"target churn", testTargetChurn},
	} {
		t.Run(test.name, func(t *testing.T) {
			on := *s.hub
			on.t = t
			test.run(t, &hostileFixture{hub: &on, mallory: s.mallory, managerLog: s.managerLog, alpha: s.alpha, beta: s.beta, web: s.web, own: s.own, webAt: s.webAt, ownAt: s.ownAt, private: s.private, requestable: s.requestable})
		})
	}
	stop()
	// None of the manager's writes may have failed API validation.
	output, err := os.ReadFile(s.managerLog)
	kubetest.Must(t, err)
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, "is invalid") || strings.Contains(line, "panic") {
			t.Errorf("unexpected line in the manager's log: %s", line)
		}
	}
}

func proxyClass(name string, pools ...string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: pools}}
}

// monitorTraffic keeps connecting to both tenants' load balancers until stop is called. Any
// connection error fails the test.
func (s *hostileFixture) monitorTraffic() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	for _, at := range []netip.AddrPort{s.webAt, s.ownAt} {
		all.Go(func() {
			tries := 0
			for pace := time.NewTicker(20 * time.Millisecond); ctx.Err() == nil; tries++ {
				if err := checkResponds(ctx, at); err != nil && ctx.Err() == nil {
					s.t.Errorf("a connection to %s failed: %v", at, err)
				}
				<-pace.C
			}
			s.t.Logf("%d connections to %s", tries, at)
		})
	}
	return func() {
		s.t.Helper()
		cancel()
		all.Wait()
	}
}

// startTargetPair starts two targets with the same port on different addresses.
func startTargetPair(t *testing.T) (alpha, beta netip.AddrPort) {
	t.Helper()
	for range 100 {
		a, err := net.Listen("tcp", "127.0.0.1:0")
		kubetest.Must(t, err)
		at := netip.MustParseAddrPort(a.Addr().String())
		b, err := net.Listen("tcp", fmt.Sprintf("127.0.0.2:%d", at.Port()))
		if err != nil {
			a.Close()
			continue
		}
		serveGreeting(t, a, "alpha")
		serveGreeting(t, b, "beta.")
		return at, netip.MustParseAddrPort(b.Addr().String())
	}
	t.Fatal("found no port that is free on both addresses")
	return alpha, beta
}

// serveGreeting writes a five-byte greeting to each connection and closes it.
func serveGreeting(t *testing.T, l net.Listener, word string) {
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte(word))
			c.Close()
		}
	}()
}

// conditionOf returns a LoadBalancer's condition, or an error if it is missing or stale.
func (s *hostileFixture) conditionOf(ctx context.Context, l *clusterv1.LoadBalancer, kind string) (*metav1.Condition, error) {
	if err := s.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
		return nil, err
	}
	c := meta.FindStatusCondition(l.Status.Conditions, kind)
	if c == nil || c.ObservedGeneration != l.Generation {
		return nil, fmt.Errorf("condition %s is missing or stale: %+v", kind, l.Status.Conditions)
	}
	return c, nil
}

// waitForRejection waits until a condition reports a problem with the given reason and message
// substrings. The message must not name another tenant's objects.
func (s *hostileFixture) waitForRejection(l *clusterv1.LoadBalancer, kind, reason string, wantText ...string) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, l.Namespace+"/"+l.Name+" to be rejected", func(ctx context.Context) error {
		c, err := s.conditionOf(ctx, l, kind)
		if err != nil {
			return err
		}
		if no := c.Status == metav1.ConditionFalse; no == (kind == clusterv1.ConditionDegraded) || c.Reason != reason {
			return fmt.Errorf("%s is %s/%s: %s", kind, c.Status, c.Reason, c.Message)
		}
		for _, x := range wantText {
			if !strings.Contains(c.Message, x) {
				return fmt.Errorf("condition %s does not contain %q: %s", kind, x, c.Message)
			}
		}
		for _, name := range []string{"quiet", "web"} {
			if strings.Contains(c.Message, name) {
				return fmt.Errorf("the message names another tenant's object: %s", c.Message)
			}
		}
		return nil
	})
}

func (s *hostileFixture) allocatedAddresses(ctx context.Context, namespace, name string) ([]string, error) {
	all := &v1alpha1.AddressList{}
	if err := s.API.List(ctx, all); err != nil {
		return nil, err
	}
	var out []string
	for _, a := range all.Items {
		for _, h := range a.Spec.Holders {
			if h.Namespace == namespace && h.Name == name {
				out = append(out, a.Spec.Address)
			}
		}
	}
	return out, nil
}

func readGreeting(ctx context.Context, at netip.AddrPort) (string, error) {
	d := net.Dialer{Timeout: 5 * time.Second}
	c, err := d.DialContext(ctx, "tcp", at.String())
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", err
	}
	b := make([]byte, 5)
	n, err := c.Read(b)
	return string(b[:n]), err
}

func (s *hostileFixture) waitForNoResponse(at netip.AddrPort) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, at.String()+" to stop responding", func(ctx context.Context) error {
		if response, err := readGreeting(ctx, at); err == nil {
			return fmt.Errorf("got response %q, want a connection error", response)
		}
		return nil
	})
}

// checkNotForwarded waits until the proxies have applied a LoadBalancer. The test fails if a
// connection reaches a target.
func (s *hostileFixture) checkNotForwarded(l *clusterv1.LoadBalancer) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, l.Name+" to reject connections", func(ctx context.Context) error {
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		if len(l.Status.Addresses) == 0 {
			return errors.New("the LoadBalancer has no address yet")
		}
		at, err := netip.ParseAddr(l.Status.Addresses[0].Value)
		if err != nil {
			return err
		}
		if response, err := readGreeting(ctx, netip.AddrPortFrom(at, uint16(l.Spec.Ports[0].Port))); err == nil {
			s.t.Fatalf("%s: a client reached a disallowed target and received %q", l.Name, response)
		}
		if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionProgrammed); c == nil || c.Reason == clusterv1.ReasonWaitingForProxies || c.Reason == clusterv1.ReasonPending {
			return fmt.Errorf("the proxies have not applied the LoadBalancer: %+v", c)
		}
		return nil
	})
}
