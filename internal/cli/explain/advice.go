package explain

import (
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/feedback"
)

const backendTLSAdvice = "If a route uses TLS to its backend, a failed handshake counts too. " +
	"Check the certificate's names, CA and expiry."

const ejectionAdvice = "If a proxy has ejected a Pod, read that Pod's logs. It may be crashing, overloaded or closing connections."

// collectAdvice returns the troubleshooting steps that are printed below an explanation, for each condition reason in
// the stages or their evidence. It omits duplicates.
func collectAdvice(stages []output.Stage) []string {
	var all []string
	advise := adviceFor
	if slices.ContainsFunc(stages, func(s output.Stage) bool { return s.Name == inspect.StageTunnel }) {
		advise = tunnelAdviceFor
	}
	add := func(reason string) {
		for _, step := range advise(reason) {
			if !slices.Contains(all, step) {
				all = append(all, step)
			}
		}
	}

	for _, stage := range stages {
		add(stage.Reason)
		for _, evidence := range stage.Evidence {
			reason, _, _ := strings.Cut(evidence.Text, ": ") // A warning starts with its reason.
			add(reason)
		}
	}
	return all
}

// tunnelAdviceFor is adviceFor for a tenant with a tunnel. It omits the steps about network routes, Nodes and direct
// forwarding, which a tunnel does not use.
func tunnelAdviceFor(reason string) []string {
	switch reason {
	case clusterv1.ReasonConnectionsFailing:
		return []string{backendTLSAdvice, inspect.TunnelPolicyFix}
	case clusterv1.ReasonBackendFailing:
		return []string{ejectionAdvice, inspect.TunnelPolicyFix}
	case clusterv1.ReasonTargetsUnreachable, clusterv1.ReasonNoHealthyTargets:
		return []string{inspect.TunnelPolicyFix}
	}
	return adviceFor(reason)
}

// adviceFor returns the troubleshooting steps for a condition reason, or nil. They are too long for the condition's
// message, so only "fairlead explain" shows them.
func adviceFor(reason string) []string {
	const (
		policies = "NetworkPolicies must allow the source that Pods see: a connector with a tunnel, " +
			"a proxy or Node with NAT, and otherwise the client."
		cilium = "With Cilium, no ipBlock matches a Node. If proxies run on the cluster's Nodes, " +
			"add a CiliumNetworkPolicy with fromEntities: [host, remote-node]."
		network = "Proxies need a route to the targets or a tunnel (join --tunnel), " +
			"and firewalls must allow the target and health check ports."
		direct = "With direct forwarding, targets must be on a subnet of the proxies, accept the load balancer's address " +
			"(on Nodes, through kube-proxy or a replacement), and be allowed to send from it."
		returnRoute = "With direct forwarding, run `ip route get CLIENT_IP` on a target. " +
			"If replies leave through another interface, set rp_filter to 2 and check the firewalls on that route."
		preserve = "With sourceIP: Preserve, targets must route replies through the proxy."
		useNAT   = "To return from direct forwarding to NAT, annotate the Service with " + v1alpha1.AnnotationForwarding +
			"=NAT. That resets open connections and hides client IPs."
		proxyProtocol = "To pass client IPs with NAT, enable the PROXY protocol in the Pods and set the annotation " +
			v1alpha1.AnnotationProxyProtocol + "."
	)

	switch reason {
	case clusterv1.ReasonConnectionsFailing:
		return []string{
			backendTLSAdvice,
			policies, network, returnRoute, preserve, useNAT,
			"A SYN flood can also cause this warning, so check that the example client is a real one.",
		}
	case clusterv1.ReasonNoReturnPath:
		return []string{direct, returnRoute, preserve, policies, useNAT, proxyProtocol}
	case clusterv1.ReasonBackendFailing:
		return []string{ejectionAdvice, policies, cilium, network}
	case clusterv1.ReasonTargetsUnreachable, clusterv1.ReasonConnectionsBlocked:
		return []string{policies, cilium, network}
	case clusterv1.ReasonNoHealthyTargets:
		return []string{
			policies, cilium, network,
			"With externalTrafficPolicy: Local, only Nodes with a ready Pod pass the health check.",
		}
	case clusterv1.ReasonForwardingBlocked:
		return []string{
			policies,
			"If the forward chain's default policy drops the connections, allow the conntrack mark 0x1b000000/0xff000000 " +
				"at the end of that chain. A rule before those of the network plugin would bypass NetworkPolicies.",
		}
	case clusterv1.ReasonLoadBalancerBypassed:
		return []string{"If the endpoint does lead to the LoadBalancer, create a ClusterEndpoint with the same host and port."}
	case feedback.ReasonSourceNAT:
		return []string{
			"ipBlock policies and allow lists see the load balancer's IP. Restrict clients with spec.loadBalancerSourceRanges.",
			"After a failed probe, fix the network and set the annotation " + v1alpha1.AnnotationProbeDirect + " to a new value.",
			proxyProtocol,
		}
	}
	return nil
}
