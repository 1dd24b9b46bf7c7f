package provider

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/capi/endpoint"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// moveLabel makes clusterctl move a provider object even if no Cluster owns its LoadBalancer. An
// object left in the source cluster would be garbage collected, which deletes the external load
// balancer.
const moveLabel = "clusterctl.cluster.x-k8s.io/move"

// ensure creates or adopts the provider object, sets its endpoint and returns its state. It changes
// nothing if the LoadBalancer is rejected, its class is missing or its Cluster is paused. Errors
// come from the API server and should be retried.
func (k *Kinds) ensure(ctx context.Context, w *backend.Request) (State, error) {
	l := w.LoadBalancer
	_, refused := translate.RefusalOfAll(w.Problems)
	want, template, ok := wanted(l, w.Class)
	have, has := noted(l)
	cluster, paused, err := k.clusterOf(ctx, l)
	if err != nil {
		return State{}, err
	}
	if refused || !ok || paused != "" {
		return k.asItIs(ctx, l, have, has, paused)
	}
	kind, t, err := k.follow(ctx, want.GroupKind)
	switch {
	case err != nil:
		return State{}, err
	case t != nil && has && have != want:
		return k.kept(ctx, l, have, has, t)
	case t != nil:
		return unread(t, l, has), nil
	}
	o, err := k.read(ctx, k.Cache, kind, l.Namespace, want.Name)
	if err != nil {
		return State{}, err
	}
	if !has || have != want {
		t := k.foreign(l, want, template, o)
		if t == nil && o == nil && template == nil {
			t = missing(l, want)
		}
		if t == nil && has { // Release the previous object only if the new one is usable.
			if t = drains(l, have); t == nil {
				t, err = k.leave(ctx, l, have)
			}
		}
		switch {
		case err != nil:
			return State{}, err
		case t != nil:
			return k.kept(ctx, l, have, has, t)
		}
		if err := k.note(ctx, l, want.String()); err != nil {
			return State{}, err
		}
	}
	if o == nil {
		if o, t, err = k.make(ctx, l, want, kind, template); err != nil || t != nil {
			return stopped(t), err
		}
	}
	if t := k.foreign(l, want, template, o); t != nil {
		return stopped(t), nil
	}
	if o.GetDeletionTimestamp() != nil {
		return stopped(problem(clusterv1.ReasonWaitingForProvider, "%s is being deleted; if it was created from a template, it will be recreated", want.text(l.Namespace))), nil
	}
	differs, t, err := k.tell(ctx, l, want, o)
	switch {
	case err != nil:
		return State{}, err
	case t != nil:
		return k.kept(ctx, l, want, OwnerOf(o) == l.Name, t)
	}
	out := k.state(want, o)
	if differs != "" && out.Reason == "" {
		out.Reason, out.Message = clusterv1.ReasonEndpointMismatch, differs
	}
	if !contract.Endpoint(cluster).Empty() && l.Spec.Role != clusterv1.RoleWorkload {
		out.Endpoint = clusterv1.Endpoint{} // For a control plane, the Cluster's endpoint takes precedence.
	}
	return out, nil
}

// observe returns the state of the current provider object without modifying it.
func (k *Kinds) asItIs(ctx context.Context, l *clusterv1.LoadBalancer, have reference, has bool, paused string) (State, error) {
	out := State{}
	if has {
		kind, t, err := k.follow(ctx, have.GroupKind)
		if err != nil || t != nil {
			return unread(t, l, true), err
		}
		o, err := k.read(ctx, k.Cache, kind, l.Namespace, have.Name)
		if err != nil {
			return State{}, err
		}
		if o != nil && OwnerOf(o) == l.Name {
			out = k.state(have, o)
			out.Endpoint = clusterv1.Endpoint{} // Prevent the caller from updating spec.endpoint.
		}
	}
	if paused != "" {
		out.RequeueAfter = later
		if out.Reason == "" && len(out.Addresses) == 0 {
			out.Reason, out.Message = clusterv1.ReasonReconciliationPaused, paused
		}
	}
	return out, nil
}

// observeBlocked returns the state of the current provider object, which keeps serving, with the
// reason and message of t.
func (k *Kinds) kept(ctx context.Context, l *clusterv1.LoadBalancer, have reference, has bool, t *trouble) (State, error) {
	out, err := k.asItIs(ctx, l, have, has, "")
	if err != nil || out.Unread {
		return out, err
	}
	out.Reason, out.Message, out.RequeueAfter = t.reason, t.message, t.again
	return out, nil
}

// pendingDrain returns a blocker if a target is still draining from the provider object, or nil. A
// replacement object could not report when that drain completes.
func drains(l *clusterv1.LoadBalancer, of reference) *trouble {
	for _, t := range l.Status.Targets {
		switch lifecycle.State(t.State) {
		case lifecycle.Removing, lifecycle.Disabling, lifecycle.Updating:
			return problem(clusterv1.ReasonWaitingForProvider, "target %s is %s in %s, which cannot be replaced until the target has drained", t.Name, t.State, of.text(l.Namespace))
		}
	}
	return nil
}

// PauseReason returns why reconciliation of l is paused, or "" if it is not.
func (k *Kinds) Still(ctx context.Context, l *clusterv1.LoadBalancer) (string, error) {
	_, still, err := k.clusterOf(ctx, l)
	return still, err
}

// clusterOf returns the Cluster of l, or nil if it has none, and the reason why reconciliation of l
// is paused, if any.
func (k *Kinds) clusterOf(ctx context.Context, l *clusterv1.LoadBalancer) (c *unstructured.Unstructured, still string, err error) {
	if name := lifecycle.ClusterName(l); name != "" {
		c, err = contract.Get(ctx, k.Reader, k.Kinds, types.NamespacedName{Namespace: l.Namespace, Name: name})
		if apierrors.IsForbidden(err) {
			return nil, fmt.Sprintf("the manager lacks RBAC permission to check whether Cluster %s is paused; apply config/rbac/hub (%v)", name, err), nil
		}
	}
	switch {
	case err != nil:
		return nil, "", err
	case contract.IsPaused(l):
		still = fmt.Sprintf("the LoadBalancer has the annotation %s", clusterv1.PausedAnnotation)
	case c == nil:
	case contract.IsPaused(c):
		still = fmt.Sprintf("Cluster %s is paused", c.GetName())
	case hasAnnotation(c, clusterv1.MoveAnnotation):
		still = fmt.Sprintf("Cluster %s is being moved to another hub", c.GetName())
	}
	return c, still, nil
}

func hasAnnotation(o client.Object, key string) bool {
	_, has := o.GetAnnotations()[key]
	return has
}

// read returns an object, or nil if it does not exist.
func (k *Kinds) read(ctx context.Context, from client.Reader, kind schema.GroupVersionKind, namespace, name string) (*unstructured.Unstructured, error) {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(kind)
	switch err := from.Get(ctx, types.NamespacedName{Namespace: namespace, Name: name}, o); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading %s %s/%s: %w", kind.Kind, namespace, name, err)
	}
	return o, nil
}

// recordReference stores the provider object reference in an annotation on l. An empty reference
// removes the annotation.
func (k *Kinds) note(ctx context.Context, l *clusterv1.LoadBalancer, of string) error {
	old := l.DeepCopy()
	if delete(l.Annotations, v1alpha1.AnnotationImplementedBy); of != "" {
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, v1alpha1.AnnotationImplementedBy, of)
	}
	if err := k.Client.Patch(ctx, l, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("recording the provider object of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

func missing(l *clusterv1.LoadBalancer, of reference) *trouble {
	return problem(clusterv1.ReasonProviderObjectNotFound, "spec.infrastructureRef: %s not found; create it or fix the reference", of.text(l.Namespace))
}

// ownershipConflict returns why l must not use o. It returns nil if l may use o or o is nil.
func (k *Kinds) foreign(l *clusterv1.LoadBalancer, of reference, template *clusterv1.ObjectReference, o *unstructured.Unstructured) *trouble {
	if o == nil {
		return nil
	}
	by, _, other := owner(o)
	switch {
	case other != "":
		return problem(clusterv1.ReasonProviderObjectConflict, "%s is already controlled by %s; reference an object that has no owner", of.text(l.Namespace), other)
	case by != "" && by != l.Name:
		return problem(clusterv1.ReasonProviderObjectConflict, "%s is already owned by LoadBalancer %s; reference an object that has no owner", of.text(l.Namespace), by)
	case by == "" && template != nil && !hasAnnotation(o, v1alpha1.AnnotationTemplate):
		return problem(clusterv1.ReasonProviderObjectConflict, "%s already exists and was not created for this LoadBalancer; rename one of them, or adopt the object through spec.infrastructureRef of a LoadBalancer without a class", of.text(l.Namespace))
	}
	return nil
}

// create creates the provider object from the class's template.
func (k *Kinds) make(ctx context.Context, l *clusterv1.LoadBalancer, of reference, kind schema.GroupVersionKind, template *clusterv1.ObjectReference) (*unstructured.Unstructured, *trouble, error) {
	if template == nil {
		return nil, missing(l, of), nil
	}
	from, t, err := k.template(ctx, template)
	if err != nil || t != nil {
		return nil, t, err
	}
	o := cloned(l, of, kind, from)
	err = k.Client.Create(ctx, o, client.FieldOwner(kube.FieldManager))
	switch {
	case apierrors.IsAlreadyExists(err): // The cache is stale.
		o, err = k.read(ctx, k.Reader, kind, l.Namespace, of.Name)
		if err == nil && o == nil {
			err = apierrors.NewConflict(schema.GroupResource{Group: of.Group, Resource: of.Kind}, of.Name, err)
		}
		return o, nil, err
	case apierrors.IsNotFound(err): // The CRD was deleted.
		return nil, notInstalled(of.GroupKind), nil
	}
	if t, err = refusedBy(err, "creating", of.text(l.Namespace)); err != nil || t != nil {
		return nil, t, err
	}
	k.Logger.Info("created provider object", "loadbalancer", l.Namespace+"/"+l.Name, "kind", of.Kind, "template", template.Name)
	return o, nil, nil
}

// getTemplate reads a class's template from the system namespace.
func (k *Kinds) template(ctx context.Context, of *clusterv1.ObjectReference) (*unstructured.Unstructured, *trouble, error) {
	kind, t, err := k.served(schema.GroupKind{Group: of.APIGroup, Kind: of.Kind})
	if err != nil || t != nil {
		return nil, t, err
	}
	name := fmt.Sprintf("%s %s/%s", of.Kind, v1alpha1.SystemNamespace, of.Name)
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(kind)
	err = k.Reader.Get(ctx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: of.Name}, o)
	if apierrors.IsNotFound(err) {
		return nil, problem(clusterv1.ReasonTemplateNotFound, "template %s not found; create it or fix spec.infrastructureTemplate of the LoadBalancerClass", name), nil
	}
	t, err = refusedBy(err, "reading", name)
	return o, t, err
}

// cloneTemplate builds the provider object for l from a template.
func cloned(l *clusterv1.LoadBalancer, of reference, kind schema.GroupVersionKind, from *unstructured.Unstructured) *unstructured.Unstructured {
	part := func(path ...string) map[string]any {
		// Treat malformed fields as absent. The template's CRD validates them.
		m, _, _ := unstructured.NestedMap(from.Object, append([]string{"spec", "template"}, path...)...)
		return m
	}
	spec := part("spec")
	if spec == nil {
		spec = map[string]any{}
	}
	delete(spec, "id")
	delete(spec, "endpoint")
	if e := endpointValue(l.Spec.Endpoint); e.Host != "" && e.Port != 0 {
		spec["endpoint"] = map[string]any{"host": e.Host, "port": int64(e.Port)}
	}
	labels, annotations := words(part("metadata", "labels")), words(part("metadata", "annotations"))
	annotations[v1alpha1.AnnotationTemplate], labels[moveLabel] = from.GetName(), ""
	if c := lifecycle.ClusterName(l); c != "" {
		labels[clusterv1.ClusterNameLabel] = c
	}
	o := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	o.SetGroupVersionKind(kind)
	o.SetNamespace(l.Namespace)
	o.SetName(of.Name)
	o.SetLabels(labels)
	o.SetAnnotations(annotations)
	o.SetOwnerReferences([]metav1.OwnerReference{ownedBy(l)})
	return o
}

func words(m map[string]any) map[string]string {
	out := map[string]string{}
	for key, v := range m {
		if s, ok := v.(string); ok {
			out[key] = s
		}
	}
	return out
}

// syncObject makes l the owner of o, and sets the endpoint of o unless the external load balancer
// already exists. If that has a different endpoint, mismatch describes the difference.
func (k *Kinds) tell(ctx context.Context, l *clusterv1.LoadBalancer, of reference, o *unstructured.Unstructured) (differs string, t *trouble, err error) {
	next := o.DeepCopy()
	if by, uid, _ := owner(o); by == "" || uid != l.UID {
		next.SetOwnerReferences(append(others(o), ownedBy(l)))
	}
	if _, has := o.GetLabels()[moveLabel]; !has {
		labels := next.GetLabels()
		if labels == nil {
			labels = map[string]string{}
		}
		labels[moveLabel] = ""
		next.SetLabels(labels)
	}
	own := endpointOf(o.Object, "spec")
	plan := endpoint.Decide(endpoint.Facts{LoadBalancer: &endpoint.LoadBalancer{
		Name: l.Name, Spec: endpoint.HostPort(endpointValue(l.Spec.Endpoint)), Granted: endpoint.HostPort(own), Up: true,
		Provider: &endpoint.Provider{Spec: endpoint.HostPort(own), Exists: exists(o)},
	}})
	if plan.Provider.Whole() {
		if err := unstructured.SetNestedMap(next.Object, map[string]any{"host": plan.Provider.Host, "port": int64(plan.Provider.Port)}, "spec", "endpoint"); err != nil {
			return "", problem(clusterv1.ReasonProviderObjectInvalid, "%s: cannot set spec.endpoint: %v", of.text(l.Namespace), err), nil
		}
	}
	for _, p := range plan.Problems {
		if p.Reason == endpoint.ReasonLBMatchesConfig {
			differs = p.Message
		}
	}
	t, err = k.patch(ctx, o, next, "writing", of.text(l.Namespace))
	return differs, t, err
}

// patch writes the changes from o to next with optimistic locking, and updates o on success.
func (k *Kinds) patch(ctx context.Context, o, next *unstructured.Unstructured, doing, what string) (*trouble, error) {
	if equality.Semantic.DeepEqual(o.Object, next.Object) {
		return nil, nil
	}
	patch := client.MergeFromWithOptions(o, client.MergeFromWithOptimisticLock{})
	t, err := refusedBy(k.Client.Patch(ctx, next, patch, client.FieldOwner(kube.FieldManager)), doing, what)
	if err == nil && t == nil {
		*o = *next
	}
	return t, err
}
