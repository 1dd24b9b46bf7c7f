package explain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	connectStage   = "connect"
	connectTimeout = 3 * time.Second
	// closeWait is how long a connection must stay open to count as working. The builtin data plane
	// accepts a connection before it has reached a target, and closes it if it reaches none.
	closeWait = 500 * time.Millisecond
)

var errClosedEarly = errors.New("the connection was accepted, then closed without data")

// withTrafficFailure returns the targets stage, followed by a "traffic" stage if the Degraded
// condition of l says that connections fail. If both stages are broken, they are merged into one.
func withTrafficFailure(targets output.Stage, l *clusterv1.LoadBalancer) []output.Stage {
	if targets.Reason == clusterv1.ReasonNoTargets && translate.ForService(l) {
		targets.Message, targets.Fix, _ = strings.Cut(translate.NoTargets(l), ". ")
		targets.Evidence = nil // The evidence names hub objects that the Service's owner cannot edit.
	}
	c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation)
	if c == nil || c.Status != metav1.ConditionTrue {
		return []output.Stage{targets}
	}

	r := trafficFailureStage(c)
	if c.Reason == clusterv1.ReasonConnectionsFailing {
		r.State, r.Message, r.Fix = output.Warning, c.Message, ""
		return []output.Stage{targets, r}
	}
	if !clusterv1.IsTrafficFailure(c.Reason) {
		return []output.Stage{targets}
	}

	if targets.State == output.Broken {
		r.Name, r.Evidence = targets.Name, targets.Evidence
		return []output.Stage{r}
	}
	return []output.Stage{targets, r}
}

// trafficFailureStage describes a Degraded condition which says that connections fail.
func trafficFailureStage(c *metav1.Condition) output.Stage {
	r := output.Stage{Name: "traffic", State: output.Broken, Reason: c.Reason, Since: &c.LastTransitionTime}
	r.Message, r.Fix, _ = strings.Cut(c.Message, ". ") // The first sentence is the cause.
	return r
}

// Connect connects from this host to each address and TCP port of a Service, and adds the results
// to its explanation. namespace is the Tenant's namespace in the hub.
func (e *Explanation) Connect(ctx context.Context, o *inspect.Objects, namespace string, key types.NamespacedName) {
	l := findLoadBalancerFor(o, namespace, key)
	if svc := findService(o, key); svc != nil && o.HubUnread != "" {
		l = publishedLoadBalancer(svc)
	}
	if l == nil || len(l.Status.Addresses) == 0 {
		return
	}
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	for _, a := range l.Status.Addresses {
		for _, p := range translate.Ports(l) {
			if p.Protocol == "" || p.Protocol == clusterv1.ProtocolTCP {
				e.Connections = append(e.Connections, Connection{Host: host, Address: net.JoinHostPort(a.Value, strconv.Itoa(int(p.Port)))})
			}
		}
	}
	errs := make([]error, len(e.Connections))
	var wg sync.WaitGroup
	for i := range e.Connections {
		wg.Go(func() { errs[i] = e.Connections[i].try(ctx) })
	}
	wg.Wait()

	r := output.Stage{Name: connectStage, State: output.OK}
	r.Message = fmt.Sprintf("the TCP handshake from this host (%s) was answered; no request was sent", host)
	for i, err := range errs {
		c := &e.Connections[i]
		text := c.Address
		if c.Source != "" {
			text += " from " + c.Source
		}
		if err != nil {
			c.Error = err.Error()
			text += ": " + c.Error
		}
		r.Evidence = append(r.Evidence, output.Evidence{State: output.StateIf(err != nil, output.Broken), Text: text})
	}
	switch i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); {
	case len(errs) == 0:
		r.State, r.Message = output.Skipped, "no test connection was made, because the Service has no TCP port"
	case i >= 0:
		r.State, r.Reason, r.Message = output.Broken, "ConnectionFailed", fmt.Sprintf("cannot connect from this host (%s)", host)
		r.Fix = connectFix(l, e.Connections[i].Address, errs[i])
	}
	if r.State == output.OK && repliesBypassRouter(o, l, localSubnets()) {
		r.State = output.Warning
		r.Evidence = append(r.Evidence, output.Evidence{
			State: output.Warning,
			Text: "the address is routed, but a proxy on this host's subnet replies directly. A stateful router then drops " +
				"what follows the handshake; if requests hang, see docs/guides/bgp.md#stateful-routers",
		})
	}
	e.Stages = append(e.Stages, r)
	e.conclude()
}

// try tests for "explain service" whether this host can open a TCP connection to c.Address, and sets c.Source.
// It sends no data. It waits briefly for an early close, because the builtin data plane accepts a connection
// before it has reached a target.
func (c *Connection) try(ctx context.Context) error {
	dialer := net.Dialer{Timeout: connectTimeout}
	// Find this host's source address by connecting a UDP socket. This sends no packets, and works
	// even if the TCP connection below fails.
	if conn, err := dialer.DialContext(ctx, "udp", c.Address); err == nil {
		c.Source, _, _ = net.SplitHostPort(conn.LocalAddr().String())
		conn.Close()
	}
	conn, err := dialer.DialContext(ctx, "tcp", c.Address)
	if err == nil {
		defer conn.Close()
		conn.SetReadDeadline(time.Now().Add(closeWait))
		if _, err = conn.Read(make([]byte, 1)); os.IsTimeout(err) {
			return nil
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return errClosedEarly
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// connectFix suggests what to check after the test connection of "fairlead explain service" to address failed with
// err.
func connectFix(l *clusterv1.LoadBalancer, address string, err error) string {
	host, _, _ := net.SplitHostPort(address)
	fix := fmt.Sprintf("Check firewalls, and that this host has a route to the subnet of %[1]s. If the class does not announce addresses, add a route such as `ip route add %[1]s via PROXY_IP`.", host)
	if errors.Is(err, errClosedEarly) || errors.Is(err, syscall.ECONNREFUSED) {
		fix = "Check that the Service has ready Pods that listen on its targetPort. " + fix
	}
	if len(l.Spec.SourceRanges) > 0 {
		fix = "Check that spec.loadBalancerSourceRanges includes this host. " + fix
	}
	return fix + " If this host is not meant to reach the Service, use --connect=false."
}

// localSubnets returns this host's addresses with their prefix lengths, or nil if they are unknown.
func localSubnets() (subnets []netip.Prefix) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	for _, a := range addresses {
		if subnet, err := netip.ParsePrefix(a.String()); err == nil && subnet.Addr().IsGlobalUnicast() {
			subnets = append(subnets, subnet)
		}
	}
	return subnets
}

// repliesBypassRouter detects asymmetric routing between this host, which has the given subnets, and l. If a proxy of
// l is on one of the subnets but no address of l is, requests pass a router while replies do not. A stateful router
// then drops the connection after the handshake.
func repliesBypassRouter(o *inspect.Objects, l *clusterv1.LoadBalancer, subnets []netip.Prefix) bool {
	_, class := o.ClassOf(l)
	if class == nil || class.Spec.Proxy == nil || translate.AnnounceMode(class) == lb.AnnounceLayer2 || len(publicEvidenceOf(o, l)) > 0 {
		return false
	}
	onLink := func(text string) bool {
		ip, _, _ := strings.Cut(text, "/")
		address, err := netip.ParseAddr(ip)
		return err == nil && slices.ContainsFunc(subnets, func(subnet netip.Prefix) bool { return subnet.Contains(address) })
	}

	var proxies []string
	for _, p := range o.Proxies {
		if p.Spec.Pool != class.Spec.Proxy.Pool {
			continue
		}
		proxies = append(proxies, p.Spec.Addresses...)
		if a := p.Status.Announcement; a != nil {
			for _, subnet := range a.Subnets {
				proxies = append(proxies, subnet.Address)
			}
		}
	}
	routed := !slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool { return onLink(a.Value) })
	return routed && slices.ContainsFunc(proxies, onLink)
}
