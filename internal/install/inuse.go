package install

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxListed limits the objects that an InUseError prints for each remedy.
const maxListed = 50

// remedy is the instruction that ends Fairlead's use of an object. The object's name follows it.
type remedy string

// A Service that belongs to another load balancer must outlive Fairlead.
const (
	deleteObject  remedy = "delete"
	awaitDeletion remedy = "wait for the deletion of"
	giveBack      remedy = "remove the label " + v1alpha1.LabelTakeOver + " from"
	stopExposing  remedy = "set the annotation " + v1alpha1.AnnotationExposeLoadBalancer + "=false on"
)

// use is an object that prevents a removal.
type use struct {
	object string
	remedy remedy
}

// InUseError lists the load balancers that prevent a removal.
type InUseError []use

func (e InUseError) Error() string {
	names := map[remedy][]string{}
	for _, u := range e {
		names[u.remedy] = append(names[u.remedy], u.object)
	}

	var steps []string
	for _, r := range []remedy{giveBack, stopExposing, deleteObject, awaitDeletion} {
		if len(names[r]) > 0 {
			steps = append(steps, string(r)+" "+listNames(names[r]))
		}
	}
	// Helm prints a hook's output as one quoted line.
	return "nothing was removed, because load balancers are in use; first " + strings.Join(steps, "; then ")
}

// needsAction is false if all objects are being deleted.
func (e InUseError) needsAction() bool {
	return slices.ContainsFunc(e, func(u use) bool { return u.remedy != awaitDeletion })
}

func (e InUseError) orNil() error {
	if len(e) == 0 {
		return nil
	}
	return e
}

func listNames(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > maxListed {
		names = append(names[:maxListed], fmt.Sprintf("and %d more", len(names)-maxListed))
	}
	return strings.Join(names, ", ")
}

// remedyFor returns the remedy for an object that the agent serves, or for a LoadBalancer or Route in the hub.
func remedyFor(o client.Object) remedy {
	if o.GetDeletionTimestamp() != nil {
		return awaitDeletion
	}
	switch o := o.(type) {
	case *corev1.Service:
		return remedyForService(o)
	case *clusterv1.LoadBalancer:
		return remedyForLoadBalancer(o)
	}
	return deleteObject
}

func remedyForService(s *corev1.Service) remedy {
	switch {
	case s.Spec.Type != corev1.ServiceTypeLoadBalancer, !slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer):
		return deleteObject
	case s.Labels[v1alpha1.LabelTakeOver] == "true":
		return giveBack
	}
	return stopExposing
}

// remedyForLoadBalancer returns what the user must do to get rid of a hub LoadBalancer that blocks a removal.
// Usually that is to delete its origin. A Service that also belongs to another load balancer must survive, so the
// user only removes the label or sets the annotation that makes Fairlead serve it.
func remedyForLoadBalancer(l *clusterv1.LoadBalancer) remedy {
	switch {
	case v1alpha1.OriginOf(l).Kind != v1alpha1.OriginService, l.Annotations[v1alpha1.AnnotationRetainUntil] != "":
		return deleteObject
	case l.Annotations[v1alpha1.AnnotationTakenOver] == "true":
		return giveBack
	case l.Spec.Selector != nil && l.Spec.Selector.MatchLabels[v1alpha1.LabelTargets] == l.Name:
		return stopExposing
	}
	return deleteObject
}
