package provider

import (
	"net"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
)

// endpointSources holds the three places where a user can set a load balancer's host and port: the
// Cluster, the LoadBalancer and the provider's custom resource. Any of them may be empty.
type endpointSources struct {
	cluster, loadBalancer, object clusterv1.Endpoint
	// controlPlane is true for a control plane load balancer. Otherwise the Cluster's endpoint is
	// ignored.
	controlPlane bool
	// exists is true if the external load balancer already exists.
	exists bool
}

type endpointDecision struct {
	// wait, if set, explains why the load balancer cannot be created yet.
	wait *diagnostic.Problem
	// endpointToWrite, if set, must be written to spec.endpoint of the provider's custom resource
	// before calling the provider.
	endpointToWrite *clusterv1.Endpoint
	// endpoint is the endpoint to request. If it is empty, the provider chooses one.
	endpoint clusterv1.Endpoint
	// endpointMismatch is set if the existing load balancer keeps an endpoint other than the
	// requested one.
	endpointMismatch *diagnostic.Problem
}

// resolveEndpoint decides which host and port to request from the provider. An endpoint is copied
// from the Cluster to the LoadBalancer and then to the provider's custom resource. The load
// balancer is created only after that. From then on the endpoint is fixed, because certificates and
// kubeconfigs contain it.
func resolveEndpoint(s endpointSources) endpointDecision {
	cluster := clusterv1.Endpoint{}
	if s.controlPlane {
		cluster = s.cluster
	}
	switch {
	case !isSet(cluster) || sameEndpoint(cluster, s.loadBalancer):
	case s.exists: // Other controllers handle a mismatch between the Cluster and the LoadBalancer.
	case !isSet(s.loadBalancer):
		return endpointDecision{wait: diagnostic.Problemf(contract.ReasonEndpointNotPropagated, "Waiting for the Cluster's endpoint %s to be copied to the LoadBalancer's spec.endpoint.", formatEndpoint(cluster))}
	default:
		return endpointDecision{wait: diagnostic.Problemf(contract.ReasonEndpointConflict, "The Cluster's endpoint %s differs from the LoadBalancer's spec.endpoint %s. Set both to the same value.", formatEndpoint(cluster), formatEndpoint(s.loadBalancer))}
	}
	switch {
	case !isSet(s.loadBalancer) || sameEndpoint(s.loadBalancer, s.object):
		return endpointDecision{endpoint: s.object}
	case s.exists && isSet(s.object):
		return endpointDecision{endpoint: s.object, endpointMismatch: diagnostic.Problemf(contract.ReasonEndpointMismatch, "The LoadBalancer's spec.endpoint is %s, but the external load balancer already uses %s. Revert spec.endpoint, or delete this provider object to replace the external load balancer.", formatEndpoint(s.loadBalancer), formatEndpoint(s.object))}
	}
	push := s.loadBalancer
	return endpointDecision{endpointToWrite: &push, endpoint: push}
}

// isSet reports whether e has both a host and a port. Manifests may leave either one null.
func isSet(e clusterv1.Endpoint) bool { return e.Host != "" && e.Port != 0 }

func sameEndpoint(a, b clusterv1.Endpoint) bool {
	return strings.EqualFold(a.Host, b.Host) && a.Port == b.Port
}

func formatEndpoint(e clusterv1.Endpoint) string {
	return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
}

func endpointOrZero(e *clusterv1.Endpoint) clusterv1.Endpoint {
	if e == nil {
		return clusterv1.Endpoint{}
	}
	return *e
}
