// Package class reconciles LoadBalancerClasses. The Accepted condition reports whether a class is
// valid and its AddressPools exist. A finalizer blocks deletion while LoadBalancers use the class,
// because they would stop serving without it.
//
// Start at Reconciler.Reconcile.
package class

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Reconciler reconciles LoadBalancerClasses.
type Reconciler struct {
	Client    client.Client
	Allocator *allocator.Allocator

	// knownUsers maps the name of a class to a LoadBalancer or Route that used it at the last check.
	knownUsers sync.Map
}

// Reconcile reports in a LoadBalancerClass's status whether it is valid and its AddressPools exist. It also
// holds a finalizer on the class while it is in use, because its load balancers would stop serving without
// it.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	class := &v1alpha1.LoadBalancerClass{}
	if err := r.Client.Get(ctx, req.NamespacedName, class); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	blockedMessage := ""
	if class.DeletionTimestamp != nil {
		users, err := r.users(ctx, class.Name)
		if err != nil {
			return reconcile.Result{}, err
		}
		if len(users) == 0 {
			return reconcile.Result{}, kube.RemoveFinalizer(ctx, r.Client, class, v1alpha1.FinalizerInUse)
		}
		blockedMessage = fmt.Sprintf("Deletion is blocked because this class is still in use: %s. Delete or move their Services, Ingresses and Gateways. To stop their traffic now, remove its finalizer %s.",
			diagnostic.List(users, 3), v1alpha1.FinalizerInUse)
	}
	if err := kube.AddFinalizer(ctx, r.Client, class, v1alpha1.FinalizerInUse); err != nil {
		return reconcile.Result{}, err
	}
	if wrote, err := kube.DeclareIgnorable(ctx, r.Client, class); wrote || err != nil {
		return reconcile.Result{}, err
	}
	var missing []string
	for _, name := range class.Spec.AddressPools {
		switch err := r.Client.Get(ctx, types.NamespacedName{Name: name}, &v1alpha1.AddressPool{}); {
		case apierrors.IsNotFound(err):
			missing = append(missing, name)
		case err != nil:
			return reconcile.Result{}, fmt.Errorf("reading address pool %s: %w", name, err)
		}
	}
	ranges, err := r.addressRanges(ctx, class)
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("reading the address pools of class %s: %w", class.Name, err)
	}

	warning, err := r.sharedLoadBalancerWarning(ctx, class)
	if err != nil {
		return reconcile.Result{}, err
	}
	condition := accepted(class, missing)
	if condition.Status == metav1.ConditionTrue {
		condition.Message = strings.TrimSpace(condition.Message + " " + warning)
	}

	next := class.DeepCopy()
	next.Status.AddressRanges = ranges
	next.Status.InUse, err = r.isInUse(ctx, class.Name)
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("class %s: %w", class.Name, err)
	}
	conditions.Put(&next.Status.Conditions, condition)
	kube.SetDeletionBlocked(&next.Status.Conditions, class.Generation, blockedMessage)
	if _, err := kube.PatchStatus(ctx, r.Client, class, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("class %s: %w", class.Name, err)
	}
	return reconcile.Result{}, nil
}

// isInUse reports whether a LoadBalancer or Route uses a class. It runs for every change of such an object, and
// a search takes longer the more of them the class has. So it searches only when the last one found has left.
func (r *Reconciler) isInUse(ctx context.Context, class string) (bool, error) {
	if r.hasKnownUser(ctx, class) {
		return true, nil
	}

	user, err := kube.FindLoadBalancerOrRoute(ctx, r.Client, client.MatchingFields{byClass: class})
	if user == nil {
		r.knownUsers.Delete(class)
		return false, err
	}
	r.knownUsers.Store(class, user)
	return true, nil
}

// hasKnownUser reports whether the object in knownUsers still exists and uses the class. It returns false if
// the object cannot be read.
func (r *Reconciler) hasKnownUser(ctx context.Context, class string) bool {
	known, found := r.knownUsers.Load(class)
	if !found {
		return false
	}

	var current client.Object = &clusterv1.LoadBalancer{}
	if _, isRoute := known.(*v1alpha1.Route); isRoute {
		current = &v1alpha1.Route{}
	}
	err := r.Client.Get(ctx, client.ObjectKeyFromObject(known.(client.Object)), current)
	return err == nil && classNameOf(current) == class
}

// users returns the sorted names of the LoadBalancers and Routes that use a class. They block the deletion of
// the class, because they would stop serving without it.
func (r *Reconciler) users(ctx context.Context, class string) ([]string, error) {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the LoadBalancers of class %s: %w", class, err)
	}
	var out []string
	for i := range list.Items {
		if l := &list.Items[i]; l.Spec.ClassName == class {
			out = append(out, l.Namespace+"/"+l.Name)
		}
	}
	routes := &v1alpha1.RouteList{}
	if err := r.Client.List(ctx, routes, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the Routes of class %s: %w", class, err)
	}
	for i := range routes.Items {
		if x := &routes.Items[i]; x.Spec.ClassName == class {
			out = append(out, "Route "+x.Namespace+"/"+x.Name)
		}
	}
	slices.Sort(out)
	return out, nil
}

// accepted returns the Accepted condition of a class. missing lists its AddressPools that do not exist. A
// valid class that needs pools is accepted as long as one of them exists.
func accepted(class *v1alpha1.LoadBalancerClass, missing []string) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionFalse, ObservedGeneration: class.Generation}
	for _, p := range translate.ValidateClass(class) {
		if p.Effect == lb.Rejected {
			c.Reason, c.Message = p.Reason, p.Message
			return c
		}
	}
	switch {
	case translate.BackendOfClass(class).Delegated && (class.Spec.InfrastructureTemplate == nil || len(missing) == 0):
		c.Status, c.Reason = metav1.ConditionTrue, clusterv1.ReasonAccepted
		c.Message = ignoredFieldsMessage(class)
	case len(class.Spec.AddressPools) == 0:
		c.Reason, c.Message = clusterv1.ReasonPoolNotFound, "The class has no AddressPools. Add at least one to spec.addressPools."
	case len(missing) == len(class.Spec.AddressPools):
		c.Reason, c.Message = clusterv1.ReasonPoolNotFound, fmt.Sprintf("None of the class's AddressPools exist. Create %s, or fix spec.addressPools.", strings.Join(missing, ", "))
	case len(missing) > 0:
		c.Status, c.Reason = metav1.ConditionTrue, clusterv1.ReasonAccepted
		c.Message = fmt.Sprintf("Some of the class's AddressPools do not exist. Create %s, or fix spec.addressPools.", strings.Join(missing, ", "))
	default:
		c.Status, c.Reason = metav1.ConditionTrue, clusterv1.ReasonAccepted
	}
	return c
}

// ignoredFieldsMessage describes the fields of a class that have no effect, or returns "".
func ignoredFieldsMessage(class *v1alpha1.LoadBalancerClass) string {
	var out []string
	for _, p := range translate.ValidateClass(class) {
		if p.Effect == lb.Degraded {
			out = append(out, p.Field+": "+p.Message+".")
		}
	}
	return strings.Join(out, " ")
}
