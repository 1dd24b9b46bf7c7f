//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/ptr"
)

const (
	// cloudDomain follows the IP address in the hostname of a load balancer.
	cloudDomain    = ".cloud.test"
	cloudFinalizer = "service.kubernetes.io/load-balancer-cleanup"
	// cloudSource is the address from which HAProxy connects. It is outside the tenant's targetCIDRs.
	cloudSource = "10.79.0.3"
)

// reconcileServices passes the hub's Services of type LoadBalancer without a class to reconcile, until the test ends.
func (l *cloudLab) reconcileServices(reconcile func(context.Context, []corev1.Service) error) {
	t := l.t
	isForeign := func(s corev1.Service) bool {
		return s.Spec.Type != corev1.ServiceTypeLoadBalancer || s.Spec.LoadBalancerClass != nil
	}

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		ctx := t.Context()
		for ticks := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-ticks {
			services, err := l.api.CoreV1().Services("").List(ctx, metav1.ListOptions{})
			if err == nil {
				err = reconcile(ctx, slices.DeleteFunc(services.Items, isForeign))
			}
			if err != nil && ctx.Err() == nil {
				t.Logf("the load balancer will retry: %v", err)
			}
		}
	})
}

// startRouter stands in for MetalLB's speakers and their router. The client spreads new connections over
// the nodes that have an endpoint, and a connection's mark keeps it on its node.
func (l *cloudLab) startRouter() {
	for i, node := range l.Nodes {
		l.on(client, fmt.Sprintf("ip route add default via %s table %d; ip rule add fwmark %[2]d table %[2]d", node.IP(), i+1))
		l.t.Cleanup(func() { l.on(client, fmt.Sprintf("ip rule delete table %d; ip route flush table %[1]d", i+1)) })
	}
	l.on(l.neighbor, "ip route add 10.77.0.176/28 via "+l.Nodes[0].IP().String())
	l.on(client, `nft 'add table ip router; add chain ip router out { type route hook output priority mangle; }'`)
	l.t.Cleanup(func() { l.on(client, "nft delete table ip router") })

	var applied string
	l.reconcileServices(func(ctx context.Context, services []corev1.Service) error {
		endpoints, err := l.api.DiscoveryV1().EndpointSlices(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		var rules string
		for _, s := range services {
			rules += l.routerRule(&s, endpoints.Items)
		}
		if rules == applied {
			return nil
		}

		l.t.Logf("%s: the router's rules are:\n%s", time.Now().Format(time.StampMilli), rules)
		_, err = shell(client, "nft -f - <<END\nflush chain ip router out\n"+rules+"add rule ip router out meta mark set ct mark\nEND")
		if err == nil {
			applied = rules
		}
		return err
	})
}

func (l *cloudLab) routerRule(s *corev1.Service, all []discoveryv1.EndpointSlice) string {
	serving := map[string]bool{}
	for _, slice := range all {
		for _, e := range slice.Endpoints {
			canServe := ptr.Deref(e.Conditions.Ready, true) || ptr.Deref(e.Conditions.Serving, false)
			if canServe && slice.Labels[discoveryv1.LabelServiceName] == s.Name {
				serving[ptr.Deref(e.NodeName, "")] = true
			}
		}
	}

	var marks []string
	for i, node := range l.Nodes {
		if serving[node.Name()] {
			marks = append(marks, fmt.Sprintf("%d : %d", len(marks), i+1))
		}
	}
	if len(marks) == 0 || len(s.Status.LoadBalancer.Ingress) == 0 {
		return ""
	}
	return fmt.Sprintf("add rule ip router out ip daddr %s ct mark 0 ct mark set numgen inc mod %d map { %s }\n",
		s.Status.LoadBalancer.Ingress[0].IP, len(marks), strings.Join(marks, ", "))
}

// haproxyCloud behaves like the Service controller of k8s.io/cloud-provider, for a cloud without UDP.
type haproxyCloud struct {
	*cloudLab
	dir       string
	events    record.EventRecorder
	balancers map[types.UID]*cloudBalancer
}

type cloudBalancer struct {
	ip string
	// listeners holds the function that stops each HAProxy, by configuration. Each port has its own process.
	listeners map[string]func()
	// ensured identifies the version of the Service that is in effect. It is empty after a failure.
	ensured string
	retryAt time.Time
}

func (l *cloudLab) startHAProxyCloud() {
	l.on(l.cloud, "ip address add "+cloudSource+"/32 dev eth0")
	for _, node := range l.Nodes {
		l.on(l.cloud, fmt.Sprintf("ip route add %s dev eth0 src %s", node.IP(), cloudSource))
		l.on(node, fmt.Sprintf("ip route add %s via %s", cloudSource, l.cloud.IP()))
	}

	broadcaster := record.NewBroadcaster(record.WithContext(l.t.Context()))
	broadcaster.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: l.api.CoreV1().Events("")})
	c := &haproxyCloud{
		cloudLab:  l,
		dir:       l.t.TempDir(),
		events:    broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "service-controller"}),
		balancers: map[types.UID]*cloudBalancer{},
	}
	l.t.Cleanup(func() {
		for _, b := range c.balancers {
			if len(b.listeners) > 0 {
				l.t.Errorf("the load balancer %s was left behind", b.ip)
			}
			b.keepOnly(nil)
		}
	})

	l.reconcileServices(func(ctx context.Context, services []corev1.Service) (err error) {
		for _, s := range services {
			err = errors.Join(err, c.reconcile(ctx, &s))
		}
		return err
	})
}

func (c *haproxyCloud) reconcile(ctx context.Context, s *corev1.Service) error {
	b := c.balancers[s.UID]
	if b == nil {
		b = &cloudBalancer{ip: fmt.Sprint("10.77.0.", 150+len(c.balancers)), listeners: map[string]func(){}}
		c.balancers[s.UID] = b
	}
	if s.DeletionTimestamp != nil {
		b.keepOnly(nil)
		c.events.Event(s, corev1.EventTypeNormal, "DeletedLoadBalancer", "Deleted load balancer")
		return c.patch(ctx, s, `{"metadata": {"$deleteFromPrimitiveList/finalizers": [%q]}}`, cloudFinalizer)
	}

	version := fmt.Sprint(s.Spec.String(), s.Annotations)
	if b.ensured == version || time.Now().Before(b.retryAt) {
		return nil
	}
	c.events.Event(s, corev1.EventTypeNormal, "EnsuringLoadBalancer", "Ensuring load balancer")
	if err := c.ensure(ctx, s, b); err != nil {
		b.ensured, b.retryAt = "", time.Now().Add(5*time.Second)
		c.events.Eventf(s, corev1.EventTypeWarning, "SyncLoadBalancerFailed", "Error syncing load balancer: %v", err)
		return err
	}
	b.ensured = version
	c.events.Event(s, corev1.EventTypeNormal, "EnsuredLoadBalancer", "Ensured load balancer")
	return nil
}

func (c *haproxyCloud) patch(ctx context.Context, s *corev1.Service, format, value string) error {
	_, err := c.api.CoreV1().Services(s.Namespace).Patch(ctx, s.Name, types.StrategicMergePatchType,
		fmt.Appendf(nil, format, value), metav1.PatchOptions{}, "status")
	return err
}

func (c *haproxyCloud) ensure(ctx context.Context, s *corev1.Service, b *cloudBalancer) error {
	if err := c.patch(ctx, s, `{"metadata": {"finalizers": [%q]}}`, cloudFinalizer); err != nil {
		return err
	}
	var configs []string
	for _, port := range s.Spec.Ports {
		if port.Protocol != corev1.ProtocolTCP {
			return errors.New("mixed protocol is not supported for LoadBalancer")
		}
		configs = append(configs, c.config(s, b.ip, port))
	}

	if _, err := shell(c.cloud, "ip address replace "+b.ip+"/32 dev eth0"); err != nil {
		return err
	}
	b.keepOnly(configs)
	for _, config := range configs {
		if b.listeners[config] != nil {
			continue
		}
		stop, err := c.start(ctx, config)
		if err != nil {
			return err
		}
		b.listeners[config] = stop
	}
	return c.patch(ctx, s, `{"status": {"loadBalancer": {"ingress": [{"hostname": %q}]}}}`, b.ip+cloudDomain)
}

// config disables retries, which would hide failures.
func (c *haproxyCloud) config(s *corev1.Service, ip string, port corev1.ServicePort) string {
	config := fmt.Sprintf(`global
  maxconn 200
  nbthread 1
listen %[1]s:%[2]d
  bind %[1]s:%[2]d
  retries 0
  timeout connect 5s
  timeout check 5s
  timeout client 5m
  timeout server 5m
  option httpchk GET /healthz
  default-server check port %[3]d inter 1s fall 2 rise 1
`, ip, port.Port, s.Spec.HealthCheckNodePort)

	var options string
	if s.Annotations["cloud.test/proxy-protocol"] == "true" {
		options = "send-proxy-v2"
	}
	for _, node := range c.Nodes {
		config += fmt.Sprintf("  server %s %s:%d %s\n", node.Name(), node.IP(), port.NodePort, options)
	}
	return config
}

func (c *haproxyCloud) start(ctx context.Context, config string) (stop func(), _ error) {
	file := filepath.Join(c.dir, fmt.Sprint(time.Now().UnixNano()))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	cmd := c.cloud.Command(ctx, "haproxy", "-db", "-f", file)
	cmd.Stderr = c.t.Output()
	stop = func() {
		cancel()
		c.t.Logf("HAProxy has stopped: %v", cmd.Wait())
	}
	return stop, cmd.Start()
}

func (b *cloudBalancer) keepOnly(configs []string) {
	for config, stop := range b.listeners {
		if !slices.Contains(configs, config) {
			stop()
			delete(b.listeners, config)
		}
	}
}
