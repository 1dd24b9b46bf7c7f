//go:build long

package limits_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// waitTimeout is long enough for a heavily loaded machine.
const waitTimeout = 2 * time.Minute

// fairleadBinary is the path of the binary under test.
var fairleadBinary string

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if fairleadBinary, err = testkit.Build(context.Background(), "cmd/fairlead"); err != nil {
		return 1, err
	}
	ctrllog.SetLogger(logr.Discard()) // Without a logger, controller-runtime prints a stack trace.
	return m.Run(), nil
}

// hub is a control plane with Fairlead's CRDs and RBAC roles.
type hub struct {
	*kubetest.Cluster
	t *testing.T
}

func startHub(t *testing.T, o testkit.Options) *hub {
	t.Helper()
	return &hub{Cluster: kubetest.StartHub(t, o), t: t}
}

const pool, class = "public", "edge"

// createDefaults creates an AddressPool, a default class and the given Tenants.
func (h *hub) createDefaults(tenants ...*v1alpha1.Tenant) {
	h.t.Helper()
	h.Create(h.t,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: pool}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{h.Address(100).String() + "-" + h.Address(199).String()}}},
		&v1alpha1.LoadBalancerClass{
			ObjectMeta: metav1.ObjectMeta{Name: class, Annotations: map[string]string{v1alpha1.AnnotationDefaultClass: "true"}},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{pool}},
		},
	)
	for _, tn := range tenants {
		h.Create(h.t, tn)
	}
}

func tenant(name string, quota *v1alpha1.TenantQuota) *v1alpha1.Tenant {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.TenantSpec{ShareTargets: true, TargetCIDRs: []string{"127.0.0.0/8"}, Quota: quota}}
}

// startSupervised starts a command and restarts it one second after each exit.
func startSupervised(t *testing.T, c testkit.Command) *testkit.Process {
	t.Helper()
	p := kubetest.StartProcess(t, c)
	kubetest.Supervise(t, p)
	return p
}

func (h *hub) startManager(kubeconfig string) *testkit.Process {
	h.t.Helper()
	return startSupervised(h.t, testkit.Command{Name: "manager", Path: fairleadBinary, Args: []string{"manager", "--kubeconfig=" + kubeconfig, "--metrics-address="}})
}

func (h *hub) managerKubeconfig() string {
	return h.KubeconfigFor(h.t, v1alpha1.SystemNamespace, "fairlead-manager")
}

func (h *hub) proxyCommand(name, kubeconfig, state string, flags ...string) testkit.Command {
	return testkit.Command{Name: name, Path: fairleadBinary, Args: append([]string{
		"proxy", "--dataplane=builtin", "--http-dataplane=builtin",
		"--announce=false", "--name=" + name, "--allow-targets=127.0.0.0/8", "--pool=edge", "--kubeconfig=" + kubeconfig, "--state-dir=" + state, "--metrics-address=",
	}, flags...)}
}

// loadBalancer returns a LoadBalancer that selects the node targets in its namespace.
func loadBalancer(namespace, name string, target netip.AddrPort) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Finalizers: []string{clusterv1.Finalizer}},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: class, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}},
			Ports: []clusterv1.Port{{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 8080, TargetPort: int32(target.Port())}},
		},
	}
}

// startTarget starts a server that writes a greeting to each connection and closes it.
func startTarget(t *testing.T) netip.AddrPort {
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
			_, _ = c.Write([]byte("hello"))
			c.Close()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String())
}

// checkResponds returns an error unless a connection to the address receives data.
func checkResponds(ctx context.Context, at netip.AddrPort) error {
	d := net.Dialer{Timeout: 5 * time.Second}
	c, err := d.DialContext(ctx, "tcp", at.String())
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	b := make([]byte, 5)
	_, err = c.Read(b)
	return err
}

// waitForServing waits until a LoadBalancer's first port responds, and returns that endpoint.
func (h *hub) waitForServing(l *clusterv1.LoadBalancer) netip.AddrPort {
	h.t.Helper()
	var at netip.AddrPort
	poll.Every(h.t, 50*time.Millisecond, waitTimeout, l.Namespace+"/"+l.Name+" to be served", func(ctx context.Context) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		if len(l.Status.Addresses) == 0 {
			return fmt.Errorf("no address; %+v", l.Status.Conditions)
		}
		a, err := netip.ParseAddr(l.Status.Addresses[0].Value)
		if err != nil {
			return err
		}
		at = netip.AddrPortFrom(a, uint16(l.Spec.Ports[0].Port))
		return checkResponds(ctx, at)
	})
	return at
}
