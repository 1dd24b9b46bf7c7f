package clusterendpoint

import (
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
	"fairlead.dev/fairlead/internal/model/translate"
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

// ensureLoadBalancer creates the LoadBalancer that a Cluster requests with the class annotation. It
// never updates or deletes one, even if the annotation is removed, because only a user should
// remove a control plane's address. So it waits for the objects that determine its address and ports.
func (r *Reconciler) ensureLoadBalancer(
	ctx context.Context, c *unstructured.Unstructured, control contract.Reference, f *loadBalancerSet, facts *rules.Input,
) error {
	class := targetstate.RequestedClass(c.GetAnnotations(), control.Annotations())
	if class == "" {
		return nil
	}

	named := f.named
	switch {
	case f.rejection != "":
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(f.rejection))
		return nil
	case f.conflict != "":
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(f.conflict+": choose another name with the annotation loadbalancer.cluster.x-k8s.io/name"))
		return nil
	case f.exists:
		if l := f.primary; l != nil && l.Name == named && l.Spec.ClassName != "" && l.Spec.ClassName != class {
			r.recordEvent(c, "Warning", EventClassMismatch, fmt.Sprintf("LoadBalancer %s has class %s, but the Cluster's class annotation requests %s. The class is immutable: delete the LoadBalancer to have it recreated.", l.Name, l.Spec.ClassName, class))
		}
		return nil
	}
	if facts.Missing != "" {
		r.recordEvent(c, "Normal", EventWaiting, fmt.Sprintf("LoadBalancer %s will be created when %s exists.", named, facts.Missing))
		return nil
	}

	ports, err := additionalPorts(c, control)
	if err != nil {
		r.recordEvent(c, "Warning", EventNotCreated, diagnostic.Sentence(err.Error()))
		return nil
	}

	l := desiredLoadBalancer(c, control, named, class, facts.Requested(), ports)
	if err := r.Client.Create(ctx, l, client.FieldOwner(kube.FieldManager)); err != nil {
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

// firstMissing names an object of Cluster c that does not exist yet, or returns "".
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
	for _, annotations := range []map[string]string{c.GetAnnotations(), control.Annotations()} {
		list, ok := annotations[annotation]
		if !ok {
			continue
		}
		ports, err := rules.ParsePorts(list)
		if err != nil {
			return nil, fmt.Errorf("in the annotation %s, %w: use a list such as 8132,9443", annotation, err)
		}
		return ports, nil
	}
	return rules.DefaultAdditionalPorts(control.Kind.Kind), nil
}

// desiredLoadBalancer returns the LoadBalancer for a Cluster's control plane. If the requested
// endpoint has an IP address, the LoadBalancer requests it, because clients use no other.
func desiredLoadBalancer(
	c *unstructured.Unstructured, control contract.Reference, name, class string, requested rules.HostPort, additional []int32,
) *clusterv1.LoadBalancer {
	apiServer := clusterv1.Port{Protocol: clusterv1.ProtocolTCP, Port: contract.EndpointPort(c), TargetPort: contract.BindPort(control.Object)}
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.GetNamespace(), Name: name,
			Labels:          map[string]string{clusterv1.ClusterNameLabel: c.GetName()},
			OwnerReferences: []metav1.OwnerReference{ownedBy(c)},
		},
		Spec: clusterv1.LoadBalancerSpec{
			Role: clusterv1.RoleControlPlane, ClusterName: c.GetName(), ClassName: class,
			Ports: []clusterv1.Port{apiServer},
		},
	}

	if requested.IsComplete() {
		l.Spec.Endpoint = &clusterv1.Endpoint{Host: requested.Host, Port: requested.Port}
		l.Spec.Ports[0].Port = requested.Port
		if a, err := netip.ParseAddr(requested.Host); err == nil {
			l.Spec.Addresses = []string{a.Unmap().String()}
		}
	}

	for _, number := range additional {
		if !hasTCPPort(l, number) {
			l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Protocol: clusterv1.ProtocolTCP, Port: number, TargetPort: number})
		}
	}
	return l
}

func hasTCPPort(l *clusterv1.LoadBalancer, number int32) bool {
	return slices.ContainsFunc(translate.Ports(l), func(p clusterv1.Port) bool {
		return p.Port == number && (p.Protocol == clusterv1.ProtocolTCP || p.Protocol == "")
	})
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
