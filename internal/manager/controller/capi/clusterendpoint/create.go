package clusterendpoint

import (
	"context"
	"fmt"
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	rules "fairlead.dev/fairlead/internal/capi/endpoint"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Event reasons for Clusters that request a LoadBalancer with the class annotation.
const (
	// EventCreated means that the LoadBalancer was created. No action is needed.
	EventCreated = "LoadBalancerCreated"
	// EventNotCreated: the LoadBalancer could not be created; the event message gives the cause.
	EventNotCreated = "LoadBalancerNotCreated"
	// EventClassMismatch: the existing LoadBalancer has a different class than the Cluster's
	// annotation requests; delete the LoadBalancer to have it recreated with the requested class.
	EventClassMismatch = "LoadBalancerClassMismatch"
)

// ensureLoadBalancer creates the LoadBalancer that a Cluster requests with the class annotation. It
// never updates or deletes one, even if the annotation is removed, because only a user should
// remove a control plane's address.
func (r *Reconciler) ensureLoadBalancer(ctx context.Context, c *unstructured.Unstructured, named string, f *loadBalancerSet, previousEndpoint rules.HostPort) error {
	class := c.GetAnnotations()[clusterv1.ClassAnnotation]
	if class == "" {
		return nil
	}
	switch {
	case f.rejection != "":
		r.recordEvent(c, "Warning", EventNotCreated, diag.Sentence(f.rejection))
		return nil
	case f.conflict != "":
		r.recordEvent(c, "Warning", EventNotCreated, diag.Sentence(f.conflict+": choose another name with the annotation loadbalancer.cluster.x-k8s.io/name"))
		return nil
	case f.exists:
		if l := f.primary; l != nil && l.Name == named && l.Spec.ClassName != "" && l.Spec.ClassName != class {
			r.recordEvent(c, "Warning", EventClassMismatch, fmt.Sprintf("LoadBalancer %s has class %s, but the Cluster's class annotation requests %s. The class is immutable: delete the LoadBalancer to have it recreated.", l.Name, l.Spec.ClassName, class))
		}
		return nil
	}
	l := desiredLoadBalancer(c, named, class, previousEndpoint)
	if err := r.Client.Create(ctx, l, client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("creating LoadBalancer %s/%s for Cluster %s: %w", l.Namespace, l.Name, c.GetName(), err)
	}
	r.Logger.Info("created control plane LoadBalancer", "loadbalancer", l.Namespace+"/"+l.Name, "cluster", c.GetName(), "class", class)
	r.recordEvent(c, "Normal", EventCreated, fmt.Sprintf("Created LoadBalancer %s with class %s for the control plane.", l.Name, class))
	return nil
}

// desiredLoadBalancer returns the LoadBalancer for a Cluster's control plane. If the Cluster still
// uses the IP address of a deleted LoadBalancer, the new one requests that address so that clients
// keep working. The last argument is the deleted LoadBalancer's endpoint.
func desiredLoadBalancer(c *unstructured.Unstructured, name, class string, previousEndpoint rules.HostPort) *clusterv1.LoadBalancer {
	port := contract.APIServerPort(c)
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.GetNamespace(), Name: name,
			Labels:          map[string]string{clusterv1.ClusterNameLabel: c.GetName()},
			OwnerReferences: []metav1.OwnerReference{ownedBy(c)},
		},
		Spec: clusterv1.LoadBalancerSpec{
			Role: clusterv1.RoleControlPlane, ClusterName: c.GetName(), ClassName: class,
			Ports: []clusterv1.Port{{Protocol: clusterv1.ProtocolTCP, Port: port, TargetPort: port}},
		},
	}
	if h := contract.Endpoint(c); h.IsComplete() {
		l.Spec.Endpoint, l.Spec.Ports[0].Port = &clusterv1.Endpoint{Host: h.Host, Port: h.Port}, h.Port
		if a, err := netip.ParseAddr(h.Host); err == nil && previousEndpoint.Equivalent(h) {
			l.Spec.Addresses = []string{a.Unmap().String()}
		}
	}
	return l
}

// endpointFromLoadBalancer returns the host and port that this controller once copied from a
// LoadBalancer into a ClusterEndpoint, or the zero value. That LoadBalancer may no longer exist.
func endpointFromLoadBalancer(all []clusterv1.ClusterEndpoint) rules.HostPort {
	for i := range all {
		if e := endpointInput(&all[i]); e.Generated && e.Source == rules.FromLoadBalancer {
			return e.HostPort
		}
	}
	return rules.HostPort{}
}

// recordEvent emits an event on a Cluster, unless the Cluster's previous event had the same
// message.
func (r *Reconciler) recordEvent(c *unstructured.Unstructured, kind, reason, message string) {
	clusterKey := client.ObjectKeyFromObject(c)
	r.mu.Lock()
	before := r.lastEvent[clusterKey]
	r.lastEvent[clusterKey] = message
	r.mu.Unlock()
	if before != message && r.Events != nil {
		r.Events.Event(c, kind, reason, message)
	}
}
