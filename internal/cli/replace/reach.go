package replace

// Proxies check only the targets of a load balancer. To find a missing route or firewall rule before any traffic
// moves, the command gives a sample of the new cluster's targets a temporary load balancer that admits no client.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/util/backoff"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// checkName is the name of the temporary LoadBalancer, and starts those of its TargetGroups.
	checkName = "fairlead-replace-check"
	// noClients is a range that no packet has as its source; see RFC 5737.
	noClients = "192.0.2.255/32"

	maxCheckedNodes = 20
	// checkTimeout limits the wait for the proxies to apply the LoadBalancer.
	checkTimeout = 30 * time.Second
	// verdictDelay is the time for one failed health check, and for its report to reach the TargetGroup. The hub does
	// not record checks that pass.
	verdictDelay = 3 * time.Second
)

// The names of the temporary TargetGroups. Like the proxies, the check falls back to a node port if the Nodes' health
// port is unreachable.
const (
	nodesGroup    = checkName + "-nodes"
	nodePortGroup = checkName + "-node-port"
	podsGroup     = checkName + "-pods"
)

// reachability is the result of the check.
type reachability struct {
	// problem says why the proxies cannot reach a target. It is empty if they can, or if that is unknown.
	problem string
	// reachesNoNode is true if each checked Node has failed on both its health port and a node port.
	reachesNoNode bool
}

// checkTargets finds out whether the proxies reach the new cluster. If it cannot, it adds a note.
func (c *command) checkTargets(ctx context.Context) (_ reachability, err error) {
	class, err := c.proxiedClass(ctx)
	if err != nil {
		return reachability{}, err
	}
	groups := c.sampleGroups()
	if class == "" || len(groups) == 0 {
		return reachability{}, nil
	}

	c.Hub.Progress("Checking that the proxies reach the new cluster")
	l := &clusterv1.LoadBalancer{Namespace: c.hub.tenant.NamespaceName(), Name: checkName}
	l.Spec = clusterv1.LoadBalancerSpec{ClassName: class, SourceRanges: []string{noClients}}
	objects := []client.Object{l}
	for i, g := range groups {
		backend := clusterv1.PortBackend{Selector: g.Labels, Port: g.Spec.HealthCheck.Port, Weight: 1}
		port := clusterv1.Port{Name: fmt.Sprint("check-", i), Protocol: clusterv1.ProtocolTCP, Port: int32(10000 + i)}
		port.Backends = []clusterv1.PortBackend{backend}
		l.Spec.Ports = append(l.Spec.Ports, port)
		objects = append(objects, g)
	}

	defer func() { err = errors.Join(err, c.removeCheck(context.WithoutCancel(ctx))) }()
	for _, o := range slices.Backward(objects) {
		if err := c.Hub.Create(ctx, o); err != nil {
			c.result.notef("It was not checked that the proxies reach the new cluster: %v", err)
			return reachability{}, ctx.Err()
		}
	}
	if err := c.waitUntilProgrammed(ctx, l); err != nil {
		c.result.notef("It was not checked that the proxies reach the new cluster, because a temporary load balancer is not served: %v", err)
		return reachability{}, ctx.Err()
	}

	if !backoff.Sleep(ctx, verdictDelay) {
		return reachability{}, ctx.Err()
	}
	return c.findUnreachable(ctx, groups)
}

// proxiedClass returns a class of the Tenant's objects that proxies serve, or "".
func (c *command) proxiedClass(ctx context.Context) (string, error) {
	classes, err := c.readClasses(ctx)
	if err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(maps.Keys(classes)) {
		isUsed := slices.ContainsFunc(c.hub.loadBalancers, func(l clusterv1.LoadBalancer) bool { return l.Spec.ClassName == name }) ||
			slices.ContainsFunc(c.hub.routes, func(r v1alpha1.Route) bool { return r.Spec.ClassName == name })
		if isUsed && classes[name].Spec.Proxy != nil {
			return name, nil
		}
	}
	return "", nil
}

func (c *command) readClasses(ctx context.Context) (map[string]*v1alpha1.LoadBalancerClass, error) {
	list := &v1alpha1.LoadBalancerClassList{}
	if err := c.Hub.List(ctx, list); err != nil {
		return nil, fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	classes := map[string]*v1alpha1.LoadBalancerClass{}
	for class := range tenancy.Items(list.Items) {
		classes[class.Name] = class
	}
	return classes, nil
}

// sampleGroups returns TargetGroups with some Nodes and one Pod of the new cluster, if those will be targets.
func (c *command) sampleGroups() (groups []*v1alpha1.TargetGroup) {
	in := c.comparison.next
	nodes := in.eligibleNodes()
	nodes = nodes[:min(len(nodes), maxCheckedNodes)]
	if c.comparison.usesNodes && len(nodes) > 0 {
		groups = append(groups, c.checkGroup(nodesGroup, c.nodeHealthPort(), nodes))
		if port := in.openNodePort(); port != 0 {
			groups = append(groups, c.checkGroup(nodePortGroup, port, nodes))
		}
	}

	byName := func(a, b types.NamespacedName) int { return strings.Compare(a.String(), b.String()) }
	for _, service := range slices.SortedFunc(maps.Keys(c.comparison.podBackends), byName) {
		if endpoints := in.endpoints[service]; len(endpoints) > 0 && endpoints[0].port != 0 {
			pod := v1alpha1.Target{Name: endpoints[0].address, UID: endpoints[0].address, Addresses: []string{endpoints[0].address}}
			return append(groups, c.checkGroup(podsGroup, endpoints[0].port, []v1alpha1.Target{pod}))
		}
	}
	return groups
}

// openNodePort returns the lowest TCP node port of a Service of type LoadBalancer that answers on all Nodes, or 0.
func (in *inventory) openNodePort() int32 {
	var ports []int32
	for key, s := range in.services {
		isLocal := s.Spec.ExternalTrafficPolicy == v1.ServiceExternalTrafficPolicyLocal
		if s.Spec.Type != v1.ServiceTypeLoadBalancer || isLocal || len(in.endpoints[key]) == 0 || translate.ProbesDisabled(s) {
			continue
		}
		for _, port := range s.Spec.Ports {
			if port.Protocol == v1.ProtocolTCP && port.NodePort != 0 {
				ports = append(ports, port.NodePort)
			}
		}
	}
	if len(ports) == 0 {
		return 0
	}
	return slices.Min(ports)
}

// nodeHealthPort returns the port on which proxies check the old cluster's Nodes.
func (c *command) nodeHealthPort() int32 {
	for _, g := range c.hub.oldGroups() {
		if v1alpha1.NamesNodes(g.Labels) && g.Spec.HealthCheck != nil {
			return g.Spec.HealthCheck.Port
		}
	}
	return nodetargets.DefaultHealthPort
}

func (c *command) checkGroup(name string, port int32, targets []v1alpha1.Target) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{Namespace: c.hub.tenant.NamespaceName(), Name: name}
	g.Labels = map[string]string{v1alpha1.LabelTargets: name}
	g.Spec.Targets = targets
	g.Spec.HealthCheck = &clusterv1.HealthCheck{
		Type:               clusterv1.HealthCheckTCP,
		Port:               port,
		Interval:           &metav1.Duration{Duration: time.Second},
		Timeout:            &metav1.Duration{Duration: time.Second},
		UnhealthyThreshold: 1,
	}
	return g
}

// waitUntilProgrammed returns an error as soon as the hub refuses l, for example for lack of an address.
func (c *command) waitUntilProgrammed(ctx context.Context, l *clusterv1.LoadBalancer) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	for backoff.Sleep(ctx, pollInterval) {
		if err := c.Hub.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		if conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation) {
			return nil
		}
		for _, kind := range []string{clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated} {
			condition := meta.FindStatusCondition(l.Status.Conditions, kind)
			if condition != nil && condition.Status == metav1.ConditionFalse && !clusterv1.IsTransient(condition.Reason) {
				return errors.New(condition.Message)
			}
		}
	}
	return errors.New("the proxies did not apply it in time")
}

// findUnreachable describes the first target that the hub rejects, or that fails all of its health checks.
func (c *command) findUnreachable(ctx context.Context, groups []*v1alpha1.TargetGroup) (reachability, error) {
	byName := map[string]*v1alpha1.TargetGroup{}
	for _, g := range groups {
		if err := c.Hub.Get(ctx, client.ObjectKeyFromObject(g), g); err != nil {
			return reachability{}, fmt.Errorf("reading the result of the check: %w", err)
		}
		accepted := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted)
		if accepted != nil && accepted.Status == metav1.ConditionFalse {
			return reachability{problem: "The hub rejects targets of the new cluster: " + accepted.Message}, nil
		}
		byName[g.Name] = g
	}

	// A group's status omits the healthy targets.
	nodes, fallback := byName[nodesGroup], byName[nodePortGroup]
	if fallback != nil {
		nodes.Status.Targets = slices.DeleteFunc(nodes.Status.Targets, func(failing v1alpha1.TargetStatus) bool {
			return !slices.ContainsFunc(fallback.Status.Targets, func(t v1alpha1.TargetStatus) bool { return t.Name == failing.Name })
		})
	}
	for _, g := range []*v1alpha1.TargetGroup{nodes, byName[podsGroup]} {
		if g == nil || len(g.Status.Targets) == 0 {
			continue
		}
		failing := g.Status.Targets[0]
		return reachability{
			problem: fmt.Sprintf("The proxies cannot reach port %d of %s in the new cluster; check routes and firewalls. %s",
				g.Spec.HealthCheck.Port, failing.Name, failing.Message),
			reachesNoNode: g == nodes && fallback != nil && len(g.Status.Targets) == len(g.Spec.Targets),
		}, nil
	}
	return reachability{}, nil
}

// removeCheck deletes the temporary objects, including those of an interrupted run.
func (c *command) removeCheck(ctx context.Context) error {
	namespace := c.hub.tenant.NamespaceName()
	for _, o := range []client.Object{
		&clusterv1.LoadBalancer{Namespace: namespace, Name: checkName},
		&v1alpha1.TargetGroup{Namespace: namespace, Name: nodesGroup},
		&v1alpha1.TargetGroup{Namespace: namespace, Name: nodePortGroup},
		&v1alpha1.TargetGroup{Namespace: namespace, Name: podsGroup},
	} {
		if err := c.Hub.Delete(ctx, o); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting the temporary object %s: %w", o.GetName(), err)
		}
	}
	return nil
}

// removeEarlierCheck deletes the temporary objects that an interrupted run has left, and waits until they are gone.
func (c *command) removeEarlierCheck(ctx context.Context) error {
	if err := c.removeCheck(ctx); err != nil {
		return err
	}
	return c.Hub.Wait(ctx, "an earlier check", func() error {
		key := client.ObjectKey{Namespace: c.hub.tenant.NamespaceName(), Name: checkName}
		if err := c.Hub.Get(ctx, key, &clusterv1.LoadBalancer{}); err != nil {
			return client.IgnoreNotFound(err)
		}
		return fmt.Errorf("its LoadBalancer %s is being deleted", key)
	})
}
