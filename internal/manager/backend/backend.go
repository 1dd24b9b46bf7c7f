// Package backend defines the interface between the manager's controllers and the systems that implement
// LoadBalancers and Routes, and builds the LoadBalancer status from what a backend reports.
//
// Start reading at [Backend], and then at [Describe], which builds the status. The subpackage external is
// the smallest implementation.
//
// To add a backend type, add its field to LoadBalancerClassSpec, declare its capabilities in
// translate.BackendOfClass, implement Backend in a subpackage, and register it in package manager.
package backend

import (
	"context"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/controller"
)

// Backend implements the LoadBalancers of one type. Its methods are called concurrently, but only
// one of Ensure, Release, Delete and Forget runs at a time for a given LoadBalancer.
type Backend interface {
	Type() translate.BackendType
	// Claim reports whether the backend still has resources for a LoadBalancer whose class was
	// deleted or changed to another backend.
	Claim(*Request) Claim
	// Ensure creates or updates the resources of a LoadBalancer. It is also called for invalid
	// LoadBalancers, which keep their addresses. It may patch Request.LoadBalancer in place.
	Ensure(context.Context, *Request) (Status, error)
	// Release frees any resources that this backend still has for a LoadBalancer that now uses
	// another backend. It runs in every reconcile, so it must be cheap when there is nothing to free.
	Release(context.Context, *Request) (Wait, error)
	// Delete frees this backend's resources for a LoadBalancer that is being deleted. It is called
	// even if the LoadBalancer now uses another backend.
	Delete(context.Context, *Request) (Wait, error)
	// Forget cleans up after a LoadBalancer that is missing from the cache.
	Forget(context.Context, ipam.Ref) error
	// Targets returns an observer of the targets' health and drain progress. Use it for only one
	// reconcile.
	Targets(TargetRequest) TargetObserver
}

// Watcher is a Backend that needs its own watches.
type Watcher interface {
	// Watch adds watches to c that enqueue a LoadBalancer when the result of Ensure may have changed.
	Watch(m *setup.Manager, c controller.Controller) error
	// WatchTargets adds watches to c that enqueue a LoadBalancer when the health or drain progress of
	// its targets may have changed. LoadBalancers for which match returns false are ignored.
	WatchTargets(m *setup.Manager, c controller.Controller, match func(*clusterv1.LoadBalancer) bool) error
}

// Primer is a Backend that must see all of its LoadBalancers before the first call to Ensure.
type Primer interface {
	Prime([]*Request)
}

// Claim says what a backend still does for a LoadBalancer whose class was deleted or changed to
// another backend.
type Claim int

const (
	// ClaimNone means that the backend is no longer responsible for the LoadBalancer.
	ClaimNone Claim = iota
	// ClaimResources means that the backend stays responsible for the LoadBalancer while the class is
	// missing, so that the LoadBalancer keeps its address.
	ClaimResources
	// ClaimTargets means that the backend stays responsible for the LoadBalancer while the class is
	// missing, and also reports the targets' health and drain progress until Backend.Release
	// completes.
	ClaimTargets
)

// Wait describes an unfinished Release or Delete. The zero value means that there is nothing to wait for.
type Wait struct {
	// Reason and Message say why the cleanup is unfinished. If Reason is set, the controller waits
	// before it removes its finalizer or starts another backend.
	Reason, Message string
	// RequeueAfter is how long to wait before checking whether the cleanup has finished. It is zero
	// if a watch event will trigger that check.
	RequeueAfter time.Duration
}

// Deleting returns a Wait that delays a LoadBalancer's deletion, or the zero Wait if message is
// empty.
func Deleting(message string, requeueAfter time.Duration) Wait {
	if message == "" {
		return Wait{}
	}
	return Wait{Reason: clusterv1.ReasonDeleting, Message: message, RequeueAfter: requeueAfter}
}

// Request is a LoadBalancer and the objects that it depends on.
type Request struct {
	LoadBalancer *clusterv1.LoadBalancer
	// Class is the LoadBalancer's class. It is nil if the class does not exist or the LoadBalancer
	// needs none.
	Class *v1alpha1.LoadBalancerClass
	// Tenant owns the LoadBalancer's namespace. It is nil if the namespace belongs to no Tenant.
	Tenant          *v1alpha1.Tenant
	NamespaceLabels map[string]string
	// Problems lists the LoadBalancer's validation errors, as returned by translate.Validate.
	Problems []lb.Problem
	// Selection summarizes the LoadBalancer's targets. It is set only in calls to Backend.Ensure and
	// Backend.Release.
	Selection
}

// Selection summarizes the targets that a LoadBalancer selects.
type Selection struct {
	Selector, TargetKind string
	// Resolved is the kind of the targets if the LoadBalancer selects Machines or Nodes. It is empty
	// if the LoadBalancer selects TargetGroups.
	Resolved targetstate.Kind
	// Groups holds the selected TargetGroups, sorted by name. They are shared with the cache and must
	// not be modified.
	Groups []v1alpha1.TargetGroup
	// Empty is true if no group has a serving target.
	Empty bool
	// Unusable describes the problem if validation rejected every selected target. Otherwise it is
	// nil.
	Unusable *diagnostic.Problem
	// RejectedFamilies lists the IP families in which validation rejected every target address.
	RejectedFamilies []clusterv1.IPFamily
}

// Ref returns the namespace and name of the LoadBalancer.
func (r *Request) Ref() ipam.Ref {
	return ipam.Ref{Namespace: r.LoadBalancer.Namespace, Name: r.LoadBalancer.Name}
}

// Rejected reports whether validation rejected every port.
func (r *Request) Rejected() bool {
	_, rejected := rejectionOfAllPorts(r.Problems, translate.Ports(r.LoadBalancer))
	return rejected
}

// Registry lists the backends in the order in which they free a LoadBalancer's resources. The first
// backend is the default: it handles the LoadBalancers that no other backend accepts.
type Registry []Backend

// For returns the backend that implements a LoadBalancer. If the class is missing, that is the first
// backend that still claims the LoadBalancer. The default backend handles the remaining cases.
func (r Registry) For(req *Request) Backend {
	if i := r.indexOf(req.LoadBalancer, req.Class); i >= 0 {
		return r[i]
	}
	for _, b := range r {
		if req.Class == nil && b.Claim(req) != ClaimNone {
			return b
		}
	}
	return r[0]
}

// indexOf returns the index of the backend that a LoadBalancer selects, or -1 if that backend is
// unknown or does not serve LoadBalancers.
func (r Registry) indexOf(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) int {
	selected := translate.BackendOf(l, class)
	if !selected.Serves.LoadBalancers {
		return -1
	}
	return slices.IndexFunc(r, func(b Backend) bool { return b.Type() == selected.Type })
}

// UsesGroup reports whether a LoadBalancer selects a TargetGroup or still lists it in its status.
func UsesGroup(l *clusterv1.LoadBalancer, g metav1.Object) bool {
	if slices.ContainsFunc(l.Status.Targets, func(t clusterv1.TargetStatus) bool { return t.Name == g.GetName() }) {
		return true
	}
	return translate.Selects(l, g)
}
