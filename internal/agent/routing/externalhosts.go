package routing

// A DNS name can stand for any address. The hub checks that against the Tenant's target rules, but cannot
// tell the cluster's namespaces apart. This file therefore refuses the addresses that lead to another one,
// and allows those outside the cluster only for the namespaces that the Tenant lists.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	maxHostAddresses = 32
	// ipIndex indexes objects by the result of addressesOf.
	ipIndex = "ip"
)

// HostRequest identifies a host and its user.
type HostRequest struct {
	// Host is a DNS name or an IP address. Namespace is that of the object that names it.
	Host, Namespace string
	Port            syncer.TargetPort
	// Origin, Groups and Purpose are as in Request.
	Origin  string
	Groups  []v1alpha1.TargetGroup
	Purpose string
}

// ResolveHost returns the targets for a backend that is named by a DNS name or IP address, such as an ExternalName
// Service. Their backend has no port, and no selector if there are no addresses to use. The message of a problem is a
// cause and its fix. The caller must apply the changes even then, because they remove the addresses that are no
// longer allowed.
func (r *Resolver) ResolveHost(ctx context.Context, request HostRequest) (Targets, *diagnostic.Problem, error) {
	answer := r.Lookup(ctx, request.Namespace, request.Host)
	set := hubname.Hashed(v1alpha1.ExternalHostSetPrefix, request.Origin, request.Purpose, request.Host)
	targets := Targets{Name: "host " + request.Host, PodSet: set, RequeueAfter: answer.RequeueAfter, Pods: syncer.PodsMissing}
	groups := podtargets.InSet(request.Groups, set)

	addresses := answer.Addresses
	fromHub := !answer.Known && groups[0] != nil
	if fromHub {
		addresses = targetAddresses(groups[0]) // A restart of the agent must not depend on DNS.
	}
	addresses, err := r.usableAddresses(ctx, addresses)
	if err != nil {
		return targets, nil, err
	}
	problem, err := r.checkAddresses(ctx, request, addresses)
	if err != nil {
		return targets, nil, err
	}
	if problem != nil {
		addresses = nil
	}

	if len(addresses) > 0 || len(groups) > 0 {
		changes, wait, refusal := podtargets.Groups(ctx, r.Env, r.writer, syncer.TargetSet{
			Origin:    request.Origin,
			Name:      set,
			Namespace: request.Namespace,
			Targets:   addressTargets(addresses),
			FromHub:   fromHub && len(addresses) > 0,
			Ports:     []syncer.TargetPort{request.Port},
		}, groups)
		// The existing targets keep working while new ones cannot be stored.
		if refusal != nil && (refusal.Reason != clusterv1.ReasonPending || len(groups) == 0) {
			problem = cmp.Or(problem, refusal)
		}
		if wait == 0 {
			targets.Changes = changes
		}
		targets.RequeueAfter = syncer.Soonest(targets.RequeueAfter, wait)
	}
	if problem != nil {
		return targets, problem, nil
	}

	targets.Backend.Selector = map[string]string{v1alpha1.LabelPods: set}
	if !addresses[0].Is4() {
		targets.Backend.IPFamily = clusterv1.IPv6
	}
	for _, group := range groups {
		accepted := meta.FindStatusCondition(group.Status.Conditions, v1alpha1.ConditionAccepted)
		if accepted != nil && accepted.Status == metav1.ConditionFalse {
			return targets, diagnostic.Problemf(accepted.Reason, "the hub does not accept the addresses of %s: %s", request.Host, accepted.Message), nil
		}
	}
	targets.Pods = syncer.PodsReady
	return targets, nil, nil
}

// ResolveExternalName returns the targets for a route's backend that is an ExternalName Service. The agent
// resolves the DNS name itself, and publishes the addresses in TargetGroups. If the name is unusable, the
// result has a problem, and requests get status 503.
func (r *Resolver) ResolveExternalName(ctx context.Context, request Request) (Targets, error) {
	s := request.Service
	port := cmp.Or(request.Port.TargetPort.IntVal, request.Port.Port)
	targets, problem, err := r.ResolveHost(ctx, HostRequest{
		Host:      strings.TrimSuffix(s.Spec.ExternalName, "."),
		Namespace: s.Namespace,
		Port:      syncer.TargetPort{Protocol: request.Port.Protocol, Number: port},
		Origin:    request.Origin,
		Groups:    request.Groups,
		Purpose:   fmt.Sprintf("%d/%s", request.Port.Port, request.Port.Protocol),
	})
	if problem != nil {
		targets.problemf(problem.Reason, "Requests for Service %s get status 503 because %s", s.Name, problem.Message)
	}
	if targets.Backend.Selector != nil {
		targets.Backend.Port = port
		targets.Backend.Protocol = protocolOf(request.Port)
	}
	return targets, err
}

// usableAddresses chooses which addresses from a DNS answer become the targets of a backend. A backend has one
// IP family, so it returns up to maxHostAddresses of one family. It prefers IPv4, except in an IPv6-only
// cluster.
func (r *Resolver) usableAddresses(ctx context.Context, addresses []netip.Addr) ([]netip.Addr, error) {
	useIPv4 := slices.ContainsFunc(addresses, netip.Addr.Is4)
	if useIPv4 && slices.ContainsFunc(addresses, netip.Addr.Is6) && r.Pods != nil {
		networks, err := r.networks.get(ctx, r.Env)
		if err != nil {
			return nil, err
		}
		useIPv4 = !networks.ipv6Only
	}

	var usable []netip.Addr
	for _, address := range addresses {
		if address.Is4() == useIPv4 && len(usable) < maxHostAddresses {
			usable = append(usable, address)
		}
	}
	return usable, nil
}

// addressTargets converts the addresses of a host that a route names, such as that of an ExternalName Service,
// to targets. No Pod or Node stands behind them, so each address provides its own name and UID.
func addressTargets(addresses []netip.Addr) (targets []v1alpha1.Target) {
	for _, address := range addresses {
		targets = append(targets, v1alpha1.Target{
			Name:      address.String(),
			UID:       hubname.Hashed("address", address),
			Addresses: []string{address.String()},
			State:     v1alpha1.TargetServing,
		})
	}
	return targets
}

func targetAddresses(group *v1alpha1.TargetGroup) (addresses []netip.Addr) {
	for _, target := range group.Spec.Targets {
		addresses = append(addresses, parseAddresses(realAddresses(target))...)
	}
	return addresses
}

func realAddresses(target v1alpha1.Target) []string {
	if target.TunneledAddress != "" {
		return []string{target.TunneledAddress}
	}
	return target.Addresses
}

func parseAddresses(texts []string) (addresses []netip.Addr) {
	for _, text := range texts {
		if address, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, address.Unmap())
		}
	}
	return addresses
}

// checkAddresses returns a problem unless there are addresses, and the namespace may use all of them. A DNS name can
// point anywhere, so this keeps a namespace from publishing Nodes, Services or the Pods of other namespaces. Those,
// and addresses outside the cluster, need the Tenant's permission.
func (r *Resolver) checkAddresses(ctx context.Context, request HostRequest, addresses []netip.Addr) (*diagnostic.Problem, error) {
	if len(addresses) == 0 {
		return diagnostic.Problemf(feedback.ReasonNoReadyPods, "the agent cannot resolve %s; correct the name, or add it to DNS", request.Host), nil
	}
	if r.Pods == nil {
		return nil, nil
	}
	tenantKnown := r.Defaults.Synced()
	if r.Defaults.Tenant().AllowsExternalEndpoints(request.Namespace) {
		return nil, nil
	}

	for _, address := range addresses {
		at, err := r.locate(ctx, request.Namespace, address)
		switch {
		case err != nil:
			return nil, fmt.Errorf("looking for %s in the cluster: %w", address, err)
		case at == ownPod:
		case !tenantKnown:
			return nil, errors.New("waiting to read the Tenant from the hub")
		case at != outsideCluster:
			return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed, "%s has %s; refer to a Service by its name, "+
				"or ask the hub administrator to add %s to the Tenant's spec.externalEndpointNamespaces",
				request.Host, at, request.Namespace), nil
		case !r.Defaults.Tenant().AllowsExternalHosts(request.Namespace):
			return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed, "%s is outside the cluster; "+
				"ask the hub administrator to add %s to the Tenant's spec.externalHostNamespaces",
				request.Host, request.Namespace), nil
		}
	}
	return nil, nil
}

// addressesOf is the index function for ipIndex. It returns the IP addresses of a Pod, Node or Service, so that
// the agent can tell whether a backend's DNS name points into the cluster. For the TargetGroup of such a name,
// it returns the resolved addresses, which are checked again when a Pod gets one.
func addressesOf(object client.Object) (keys []string) {
	var texts []string
	switch o := object.(type) {
	case *v1.Pod:
		for _, address := range o.Status.PodIPs {
			texts = append(texts, address.IP)
		}
	case *v1.Node:
		for _, address := range o.Status.Addresses {
			texts = append(texts, address.Address)
		}
	case *v1.Service:
		texts = o.Spec.ClusterIPs
	case *v1alpha1.TargetGroup:
		if strings.HasPrefix(o.Labels[v1alpha1.LabelPods], v1alpha1.ExternalHostSetPrefix) {
			for _, target := range o.Spec.Targets {
				texts = append(texts, realAddresses(target)...)
			}
		}
	}

	for _, address := range parseAddresses(texts) {
		keys = append(keys, address.String())
	}
	return keys
}

// HostIndexes returns the indexes for ResolveHost and WatchHostAddresses. Only one source may add them.
func HostIndexes() []syncer.Watch {
	return []syncer.Watch{
		syncer.IndexValues(syncer.Tenant, &v1.Pod{}, ipIndex, addressesOf),
		syncer.IndexValues(syncer.Tenant, &v1.Node{}, ipIndex, addressesOf),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, ipIndex, addressesOf),
		syncer.IndexValues(syncer.Tenant, &v1.Pod{}, blockIndex, blocksOf),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, blockIndex, blocksOf),
		syncer.IndexValues(syncer.Hub, &v1alpha1.TargetGroup{}, ipIndex, addressesOf),
	}
}

// WatchHostAddresses rechecks the backends that are named by DNS when a Pod gets one of their addresses. It
// enqueues the keys that affected returns for their TargetGroups. Otherwise, a namespace could point a name at
// an unused address, and reach the Pod of another namespace that gets it later.
func WatchHostAddresses(env *syncer.Env, affected func(*v1alpha1.TargetGroup) []syncer.Key) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[*v1.Pod]) (keys []syncer.Key) {
		if e.Type == syncer.Listed || (e.Old != nil && slices.Equal(e.Old.Status.PodIPs, e.Object.Status.PodIPs)) {
			return nil
		}

		for _, address := range addressesOf(e.Object) {
			list := &v1alpha1.TargetGroupList{}
			err := env.Hub.List(ctx, list, client.InNamespace(env.Namespace), client.MatchingFields{ipIndex: address})
			if err != nil && ctx.Err() == nil {
				env.Log.Warn("failed to list the TargetGroups with the address of a Pod", "pod", client.ObjectKeyFromObject(e.Object), "err", err)
			}
			for i := range list.Items {
				keys = append(keys, affected(&list.Items[i])...)
			}
		}
		return keys
	})
}
