package clusterendpoint

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Event reasons for Clusters that request a LoadBalancer with the class annotation.
const (
	// EventCreated means that the LoadBalancer was created. No action is needed.
	EventCreated = "LoadBalancerCreated"
	// EventWaiting: the Cluster refers to an object that does not exist yet; create that object.
	EventWaiting = "WaitingForReference"
	// EventNotCreated: the LoadBalancer could not be created; the event message gives the cause.
	EventNotCreated = "LoadBalancerNotCreated"
	// EventClassMismatch: the existing LoadBalancer has a different class than the Cluster's
	// annotation requests; delete the LoadBalancer to have it recreated with the requested class.
	EventClassMismatch = "LoadBalancerClassMismatch"
)

// ensureLoadBalancer creates the LoadBalancer that a Cluster requests with the class annotation. It never
// updates or deletes one, even if the annotation is removed, because only a user should remove a control
// plane's address. Since it cannot correct the LoadBalancer later, it waits until the InfraCluster and the
// control plane object exist, which determine the address, ports and source ranges.
func (r *Reconciler) ensureLoadBalancer(
	ctx context.Context, c *unstructured.Unstructured, infra, control contract.Reference, lbs *loadBalancerSet, facts *rules.Input,
) error {
	class := targetstate.RequestedClass(c.GetAnnotations(), control.Annotations())
	if class == "" {
		return nil
	}

	named := lbs.named
	switch {
	case lbs.rejection != "":
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(lbs.rejection))
		return nil
	case lbs.namedConflict != "":
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(lbs.namedConflict+": choose another name with the annotation loadbalancer.cluster.x-k8s.io/name"))
		return nil
	case lbs.namedExists:
		if l := lbs.primary; l != nil && l.Name == named && l.Spec.ClassName != "" && l.Spec.ClassName != class {
			r.recordEvent(c, "Warning", EventClassMismatch, fmt.Sprintf("LoadBalancer %s has class %s, but the Cluster's class annotation requests %s. "+
				"Correct the annotation. To change the class instead, delete the LoadBalancer, which interrupts the control plane.", l.Name, l.Spec.ClassName, class))
		}
		return nil
	}
	if facts.Missing != "" {
		r.recordEvent(c, "Normal", EventWaiting, fmt.Sprintf("LoadBalancer %s will be created when %s exists.", named, facts.Missing))
		return nil
	}
	if unread := unreadRestriction(c, infra, control); unread != "" {
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(fmt.Sprintf(
			"%s lacks permission to read %s, which can restrict the clients of the API servers: %s", r.Component.Name, unread, r.Component.RBACFix)))
		return nil
	}

	requested := facts.Requested()
	ports, err := desiredPorts(c, control, cmp.Or(requested.Port, facts.Port()))
	if err != nil {
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(err.Error()))
		return nil
	}

	l := desiredLoadBalancer(c, named, class, requested, ports)
	l.Spec.SourceRanges, err = r.desiredSourceRanges(c, control, facts.InfraCluster)
	if err != nil {
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(err.Error()))
		return nil
	}
	if err := kube.Create(ctx, r.Client, l); err != nil {
		err = fmt.Errorf("creating LoadBalancer %s/%s for Cluster %s: %w", l.Namespace, l.Name, c.GetName(), err)
		if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) {
			r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(err.Error()))
		}
		return err
	}

	r.Logger.Info("created control plane LoadBalancer", "loadbalancer", l.Namespace+"/"+l.Name, "cluster", c.GetName(), "class", class)
	r.recordEvent(c, "Normal", EventCreated, fmt.Sprintf("Created LoadBalancer %s with class %s for the control plane.", l.Name, class))
	return nil
}

// firstMissing names an object of Cluster c that does not exist yet, or returns "". The infrastructure and
// control plane objects determine the address and ports of the Cluster's LoadBalancer, so its creation waits
// for them.
func firstMissing(c *unstructured.Unstructured, infra, control contract.Reference) string {
	switch {
	case hasTopology(c) && control.Name == "": // Cluster API is about to set both references.
		return "the control plane object from the ClusterClass"
	case infra.Missing:
		return infra.String()
	case control.Missing:
		return control.String()
	}
	return ""
}

// hasTopology reports whether a Cluster is based on a ClusterClass.
func hasTopology(c *unstructured.Unstructured) bool {
	topology, _, err := unstructured.NestedFieldNoCopy(c.Object, "spec", "topology")
	return err == nil && topology != nil
}

// additionalPorts returns the ports that a Cluster's control plane needs besides the API server's.
// It returns an error if the annotation that lists them is invalid.
func additionalPorts(c *unstructured.Unstructured, control contract.Reference) ([]int32, error) {
	const annotation = clusterv1.AdditionalPortsAnnotation
	list, isSet := annotationOf(c, control, annotation)
	if !isSet {
		return rules.DefaultAdditionalPorts(control.Kind.Kind), nil
	}

	ports, err := rules.ParsePorts(list)
	if err != nil {
		return nil, fmt.Errorf("in the annotation %s, %w: use a list such as 8132,9443", annotation, err)
	}
	return ports, nil
}

// annotationOf returns an annotation of Cluster c, or else of its control plane object, where a ClusterClass
// can set it.
func annotationOf(c *unstructured.Unstructured, control contract.Reference, key string) (value string, isSet bool) {
	if value, isSet := c.GetAnnotations()[key]; isSet {
		return value, true
	}
	value, isSet = control.Annotations()[key]
	return value, isSet
}

// desiredLoadBalancer returns the LoadBalancer for a Cluster's control plane. If the requested
// endpoint has an IP address, the LoadBalancer requests it, because clients use no other.
func desiredLoadBalancer(
	c *unstructured.Unstructured, name, class string, requested rules.HostPort, ports []clusterv1.Port,
) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.GetNamespace(), Name: name,
			Labels:          map[string]string{clusterv1.ClusterNameLabel: c.GetName()},
			OwnerReferences: []metav1.OwnerReference{ownedBy(c)},
		},
		Spec: clusterv1.LoadBalancerSpec{
			Role: clusterv1.RoleControlPlane, ClusterName: c.GetName(), ClassName: class,
			Ports: ports,
		},
	}

	if requested.IsComplete() {
		l.Spec.Endpoint = &clusterv1.Endpoint{Host: requested.Host, Port: requested.Port}
		if a, err := netip.ParseAddr(requested.Host); err == nil {
			l.Spec.Addresses = []string{a.Unmap().String()}
		}
	}
	return l
}

// desiredPorts returns the ports for a Cluster's control plane, starting with that of its endpoint.
func desiredPorts(c *unstructured.Unstructured, control contract.Reference, endpointPort int32) ([]clusterv1.Port, error) {
	additional, err := additionalPorts(c, control)
	if err != nil {
		return nil, err
	}

	ports := []clusterv1.Port{{Protocol: clusterv1.ProtocolTCP, Port: endpointPort, TargetPort: contract.BindPort(control.Object)}}
	for _, number := range additional {
		if !hasTCPPort(ports, number) {
			ports = append(ports, clusterv1.Port{Protocol: clusterv1.ProtocolTCP, Port: number, TargetPort: number})
		}
	}
	return ports, nil
}

func hasTCPPort(ports []clusterv1.Port, number int32) bool {
	return slices.ContainsFunc(ports, func(p clusterv1.Port) bool {
		return p.Port == number && (p.Protocol == clusterv1.ProtocolTCP || p.Protocol == "")
	})
}

// defaultPorts fills in spec.ports of a control plane LoadBalancer that a user created without ports, if the
// API's default does not fit the Cluster. For example, the API servers may listen on another port, or the
// control plane may need additional ports. It updates lbs and facts, so that the default port is not published.
func (r *Reconciler) defaultPorts(
	ctx context.Context, c *unstructured.Unstructured, control contract.Reference, lbs *loadBalancerSet, facts *rules.Input,
) error {
	l := lbs.primary
	if l == nil || len(l.Spec.Ports) > 0 || facts.Missing != "" {
		return nil
	}

	// The API's default follows the endpoint as soon as there is one.
	knownPort := cmp.Or(facts.LoadBalancer.Spec.Port, facts.Cluster.Port)
	ports, err := desiredPorts(c, control, cmp.Or(knownPort, facts.Requested().Port, facts.Port()))
	if err != nil {
		return nil //nolint:nilerr // reportBlocked reports the invalid annotation.
	}
	if len(ports) == 1 && ports[0].Port == cmp.Or(knownPort, rules.DefaultPort) && ports[0].TargetPort == rules.DefaultPort {
		return nil
	}

	patch := client.MergeFromWithOptions(l.DeepCopy(), client.MergeFromWithOptimisticLock{})
	l.Spec.Ports = ports
	if err := r.Client.Patch(ctx, l, patch, client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("writing the ports of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	facts.LoadBalancer = lbs.primaryInput()
	return nil
}

// recordEvent emits an event on a Cluster, unless the Cluster's previous event with that reason had
// the same message.
func (r *Reconciler) recordEvent(c *unstructured.Unstructured, kind, reason, message string) {
	clusterKey := client.ObjectKeyFromObject(c)
	r.mu.Lock()
	if r.lastEvent[clusterKey] == nil {
		r.lastEvent[clusterKey] = map[string]string{}
	}
	before := r.lastEvent[clusterKey][reason]
	r.lastEvent[clusterKey][reason] = message
	r.mu.Unlock()

	if before != message && r.Events != nil {
		r.Events.Event(c, kind, reason, message)
	}
}
