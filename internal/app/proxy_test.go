package app_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hub is a real API server with Fairlead's CRDs, a class, a namespace and an echo server as the
// target.
type hub struct {
	*kubetest.Cluster
	echo netip.AddrPort
	// kubeconfigs are cached by proxy name, so that a proxy can restart while the hub is down.
	kubeconfigs map[string]string
}

const namespace = "shop"

// waitTimeout is generous to allow for busy machines. It is not a performance requirement.
const waitTimeout = time.Minute

func startHub(t *testing.T) *hub {
	t.Helper()
	c := kubetest.StartHub(t, testkit.Options{Name: "hub"})
	h := &hub{Cluster: c, kubeconfigs: map[string]string{}, echo: startEcho(t, "one")}
	h.Create(t, kubetest.Namespace(namespace), kubetest.ProxyClass("edge", "edge", "public"), kubetest.NodeTargets(namespace, h.echo.Addr()))
	return h
}

// createLoadBalancer creates a LoadBalancer and its Address, as the agent and the manager would.
func (h *hub) createLoadBalancer(t *testing.T, name string, at netip.AddrPort) {
	t.Helper()
	port := int32(at.Port())
	h.Create(t, &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: "edge",
			Selector:  &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}},
			Ports:     []clusterv1.Port{{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: port, TargetPort: int32(h.echo.Port())}},
		},
	})
	h.Create(t, &v1alpha1.Address{
		ObjectMeta: metav1.ObjectMeta{Name: at.Addr().String()},
		Spec: v1alpha1.AddressSpec{
			Address: at.Addr().String(), Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
			Holders: []v1alpha1.Holder{{Namespace: namespace, Name: name, Ports: []string{"TCP/" + strconv.Itoa(int(port))}}},
		},
	})
}

// startProxy runs a proxy until the test ends or the returned function is called.
func (h *hub) startProxy(t *testing.T, name string, o app.ProxyOptions) (stop func()) {
	t.Helper()
	if h.kubeconfigs[name] == "" {
		h.kubeconfigs[name] = h.ProxyKubeconfig(t, name)
	}
	o.Kubeconfig, o.Name, o.Pool, o.Dataplane = h.kubeconfigs[name], name, "edge", "builtin"
	o.HTTP.Dataplane = "builtin"
	o.ShutdownTimeout = time.Second
	o.AllowTargets = []string{"127.0.0.0/8", "::1/128"}
	o.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelInfo}))
	return kubetest.Run(t, "proxy", func(ctx context.Context) error { return app.RunProxy(ctx, o) })
}

func startEcho(t *testing.T, name string) netip.AddrPort {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	kubetest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				r := bufio.NewReader(c)
				for {
					line, err := r.ReadString('\n')
					if err != nil {
						return
					}
					fmt.Fprintf(c, "%s %s", name, line)
				}
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr).AddrPort()
}

func sendEcho(c net.Conn) error {
	c.SetDeadline(time.Now().Add(2 * time.Second))
	if _, err := fmt.Fprintln(c, "hello"); err != nil {
		return err
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if err == nil && line != "one hello\n" {
		err = fmt.Errorf("answer %q", line)
	}
	return err
}

// checkEcho sends one request on a new connection.
func checkEcho(at netip.AddrPort) error {
	c, err := net.DialTimeout("tcp", at.String(), 2*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	return sendEcho(c)
}

func checkRefused(at netip.AddrPort) error {
	c, err := net.DialTimeout("tcp", at.String(), 2*time.Second)
	if err == nil {
		c.Close()
		return errors.New("the port still accepts connections")
	}
	return nil
}

func (h *hub) proxy(ctx context.Context, name string) (*v1alpha1.Proxy, error) {
	px := &v1alpha1.Proxy{}
	return px, h.API.Get(ctx, client.ObjectKey{Name: name}, px)
}

func (h *hub) report(ctx context.Context, name string) (*v1alpha1.ProxyReport, error) {
	r := &v1alpha1.ProxyReport{}
	return r, h.API.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, r)
}

// checkApplied returns an error if the applied resource version is older than version.
func checkApplied(applied, version string) error {
	a, _ := strconv.ParseUint(applied, 10, 64)
	b, err := strconv.ParseUint(version, 10, 64)
	if err == nil && a < b {
		err = fmt.Errorf("got applied version %q, want at least %s", applied, version)
	}
	return err
}
