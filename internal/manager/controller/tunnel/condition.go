package tunnel

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// notWritten is a resource version that no proxy has applied.
const notWritten = ^proxystate.Version(0)

// poolView is the hub's end of a tunnel for one class.
type poolView struct {
	class   *v1alpha1.LoadBalancerClass
	proxies []*proxystate.Proxy
	// entry is empty if the pool has no entry LoadBalancer.
	entry *clusterv1.LoadBalancer
}

// evaluate returns the worst state of a Tenant's tunnel on any proxy. A proxy that reports nothing counts as
// connected only if it has applied the given version of the Tenant.
func evaluate(t *v1alpha1.Tenant, version proxystate.Version, pools []poolView) metav1.Condition {
	if t.Spec.Suspend {
		return down(clusterv1.ReasonSuspended, "the Tenant is suspended. Ask the hub administrator to set spec.suspend to false.")
	}
	if len(connectorsOf(t)) == 0 {
		return down(v1alpha1.ReasonWaitingForConnectors,
			"the agent has published no keys. Check its logs, and that the cluster was joined with --tunnel.")
	}

	var results []metav1.Condition
	for _, pool := range pools {
		for _, p := range pool.proxies {
			if isActive(p) {
				results = append(results, pool.evaluate(t, version, p))
			}
		}
	}
	if len(results) == 0 {
		return unknown("No proxy of this cluster's classes reports on the tunnel. Ask the hub administrator to check the proxies.")
	}
	return slices.MaxFunc(results, func(a, b metav1.Condition) int { return cmp.Compare(severityOf(a), severityOf(b)) })
}

func isActive(p *proxystate.Proxy) bool {
	return p.Live && !p.OutOfService && (p.Reported || p.Restarting || p.Frozen())
}

// evaluate returns the state of a Tenant's tunnel on one proxy. It is False if the proxy cannot offer a tunnel
// or no connector answers it, Unknown while its report is incomplete, and True if at least one connector
// answers.
func (v poolView) evaluate(t *v1alpha1.Tenant, version proxystate.Version, p *proxystate.Proxy) metav1.Condition {
	const unavailable = v1alpha1.ReasonTunnelUnavailable
	waiting := unknown(fmt.Sprintf("Proxy %s has not reported on the tunnel yet.", p.Name))
	if v.class.Status.Tunnel == nil {
		return waiting
	}

	need := proxystate.Vector{proxystate.Tenants: version, proxystate.Classes: versionOf(v.class)}
	unreachable, complete := p.UnreachableConnectors(t.NamespaceName(), need)
	var reachable []int32
	for _, c := range connectorsOf(t) {
		if !slices.Contains(unreachable, c.Ordinal) {
			reachable = append(reachable, c.Ordinal)
		}
	}
	peers := v.class.Status.Tunnel.Proxies
	at := slices.IndexFunc(peers, func(peer v1alpha1.TunnelPeer) bool { return peer.Name == p.Name })

	switch {
	case p.Tunnel == nil && complete:
		return down(unavailable, "proxy %s reports no support for tunnels. Ask the hub administrator to upgrade it.", p.Name)
	case p.Tunnel != nil && p.Tunnel.Error != "":
		return down(unavailable, "on proxy %s, %s", p.Name, p.Tunnel.Error)
	case at < 0 && len(peers) == maxPeers:
		return down(unavailable, "pool %s has more than %d proxies. Ask the hub administrator to split it.", p.Pool, maxPeers)
	case at < 0 || peers[at].Keys == nil:
		return waiting
	case peers[at].Endpoint == "":
		return down(unavailable, "%s", v.whyNoEndpoint(p))
	case len(reachable) == 0 && v.connectedProxy(t, version) != "":
		return down(clusterv1.ReasonTunnelDown, "no connector answers proxy %s, although one answers proxy %s. "+
			"Ask the hub administrator to check that proxy's routes and firewall, and allow outbound UDP from the cluster to %s.",
			p.Name, v.connectedProxy(t, version), endpointsOf(peers[at]))
	case len(reachable) == 0:
		return down(clusterv1.ReasonTunnelDown, "no connector answers proxy %s. "+
			"Check the fairlead-connector Pods, and allow outbound UDP from the cluster to %s.", p.Name, endpointsOf(peers[at]))
	case !complete:
		return waiting
	case len(reachable) < tunneladdr.Lanes:
		message := fmt.Sprintf("Only one connector works for proxy %s. The other does not answer it, or cannot reach the Pods. "+
			"Check the Pod fairlead-connector-%d, its logs and its Node's network.", p.Name, 1-reachable[0])
		return metav1.Condition{Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonConnectorUnreachable, Message: message}
	}
	return metav1.Condition{
		Status:  metav1.ConditionTrue,
		Reason:  v1alpha1.ReasonTunnelConnected,
		Message: "The proxies reach both connectors.",
	}
}

// connectedProxy returns the name of a proxy that is known to reach a connector, or "".
func (v poolView) connectedProxy(t *v1alpha1.Tenant, version proxystate.Version) string {
	for _, p := range v.proxies {
		unreachable, complete := p.UnreachableConnectors(t.NamespaceName(), proxystate.Vector{proxystate.Tenants: version})
		if isActive(p) && complete && p.Tunnel != nil && len(unreachable) < len(connectorsOf(t)) {
			return p.Name
		}
	}
	return ""
}

func endpointsOf(peer v1alpha1.TunnelPeer) string {
	if peer.HostEndpoint == "" {
		return peer.Endpoint
	}
	return peer.HostEndpoint + " or " + peer.Endpoint
}

// whyNoEndpoint explains why the class lists no endpoint at which connectors can reach proxy p.
func (v poolView) whyNoEndpoint(p *proxystate.Proxy) string {
	if len(p.Addresses)+len(p.Links) == 0 {
		return fmt.Sprintf("proxy %s has no host address. Ask the hub administrator to set its --address or --tunnel-endpoint.", p.Name)
	}
	if c := meta.FindStatusCondition(v.entry.Status.Conditions, clusterv1.ConditionReady); c != nil && c.Status != metav1.ConditionTrue {
		return fmt.Sprintf("its entry, LoadBalancer %s in the hub, is not ready. %s", v.entry.Name, c.Message)
	}
	return fmt.Sprintf("proxy %s has no entry address. "+
		"If this lasts, ask the hub administrator to check the class's AddressPools, or to set --tunnel-endpoint.", p.Name)
}

// A severity ranks TunnelConnected conditions, so that a Tenant can report the worst one.
type severity int

const (
	fullyConnected severity = iota
	partlyConnected
	connectionUnknown
	disconnected
)

// severityOf ranks the state of a Tenant's tunnel on one proxy. The Tenant's TunnelConnected condition shows
// the worst state of any proxy.
func severityOf(c metav1.Condition) severity {
	switch {
	case c.Status == metav1.ConditionFalse:
		return disconnected
	case c.Status == metav1.ConditionUnknown:
		return connectionUnknown
	case c.Reason != v1alpha1.ReasonTunnelConnected:
		return partlyConnected
	}
	return fullyConnected
}

// down names the tunnel in its message, because LoadBalancers and Routes repeat it.
func down(reason, format string, args ...any) metav1.Condition {
	message := diagnostic.Sentence("The tunnel is down: " + fmt.Sprintf(format, args...))
	return metav1.Condition{Status: metav1.ConditionFalse, Reason: reason, Message: message}
}

func unknown(message string) metav1.Condition {
	return metav1.Condition{Status: metav1.ConditionUnknown, Reason: clusterv1.ReasonWaitingForProxies, Message: message}
}

func connectedCondition(t *v1alpha1.Tenant) *metav1.Condition {
	return meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected)
}

func connectorsOf(t *v1alpha1.Tenant) []v1alpha1.TunnelConnector {
	if t.Status.Tunnel == nil {
		return nil
	}
	return t.Status.Tunnel.Connectors
}

func versionOf(o metav1.Object) proxystate.Version {
	version, err := proxystate.ParseVersion(o.GetResourceVersion())
	if err != nil {
		return notWritten
	}
	return version
}
