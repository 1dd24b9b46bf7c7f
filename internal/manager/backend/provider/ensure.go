package provider

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// moveLabel makes "clusterctl move" include a provider object even if no Cluster owns its
// LoadBalancer. An object left in the source cluster would be garbage collected, which deletes the
// external load balancer.
const moveLabel = "clusterctl.cluster.x-k8s.io/move"

// ensure creates or adopts the provider object, sets its endpoint and returns its state. It changes
// nothing if the LoadBalancer is rejected, its class is missing or its Cluster is paused. Errors
// come from the API server and should be retried.
func (k *Backend) ensure(ctx context.Context, req *backend.Request) (State, error) {
	l := req.LoadBalancer
	_, rejected := translate.Rejection(req.Problems)
	want, template, ok := desiredReference(l, req.Class)
	have, has := recordedReference(l)
	cluster, paused, err := k.clusterOf(ctx, l)
	if err != nil {
		return State{}, err
	}
	if rejected || !ok || paused != "" {
		k.Allocator.RemoveWaiter(req.Ref())
		return k.observe(ctx, l, have, has, paused)
	}
	kind, t, err := k.ensureWatch(ctx, want.GroupKind)
	switch {
	case err != nil:
		return State{}, err
	case t != nil && has && have != want:
		return k.observeBlocked(ctx, l, have, has, t)
	case t != nil:
		return unreadableState(t, l, has), nil
	}
	o, err := k.read(ctx, k.Cache, kind, l.Namespace, want.Name)
	if err != nil {
		return State{}, err
	}
	if !has || have != want {
		t := k.ownershipConflict(l, want, template, o)
		if t == nil && o == nil && template == nil {
			t = objectNotFound(l, want)
		}
		if t == nil && has { // Release the previous provider object only if its replacement is usable.
			t = pendingDrain(l, have)
			if t == nil {
				t, err = k.disown(ctx, l, have)
			}
		}
		switch {
		case err != nil:
			return State{}, err
		case t != nil:
			return k.observeBlocked(ctx, l, have, has, t)
		}
		if err := k.recordReference(ctx, l, want.String()); err != nil {
			return State{}, err
		}
	}
	if k.hasOtherUser(req, want) {
		progress, err := k.releaseAddress(ctx, req)
		if err != nil {
			return State{}, err
		}
		if progress != "" {
			return blockedState(newBlocker(clusterv1.ReasonWaitingForProvider, "%s", progress)), nil
		}
	}
	l = translate.ForProvider(l, req.Tenant)
	if _, holds := k.heldAddress(req.Ref()); o == nil && holds {
		// The cache may lack an object that was just created with the address.
		o, err = k.read(ctx, k.Reader, kind, l.Namespace, want.Name)
		if err != nil {
			return State{}, err
		}
	}
	if o == nil {
		unallocated, err := k.allocate(ctx, req)
		if err != nil || unallocated != nil {
			return State{unallocated: unallocated}, err
		}
		if o, t, err = k.create(ctx, l, req, want, kind, template); err != nil || t != nil {
			return blockedState(t), err
		}
	}
	if t := k.ownershipConflict(l, want, template, o); t != nil {
		return blockedState(t), nil
	}
	if o.GetDeletionTimestamp() != nil {
		return blockedState(newBlocker(clusterv1.ReasonWaitingForProvider, "%s is being deleted; if it was created from a template, it will be recreated", want.describe(l.Namespace))), nil
	}
	mismatch, t, err := k.syncObject(ctx, l, want, o)
	switch {
	case err != nil:
		return State{}, err
	case t != nil:
		return k.observeBlocked(ctx, l, want, OwnerOf(o) == l.Name, t)
	case req.Tenant != nil && translate.CreatedForOtherClass(o, l): // A later reconcile creates its replacement.
		t, err = k.remove(ctx, l, want)
		return blockedState(t), err
	}
	out := k.state(want, o)
	if mismatch != "" && out.Reason == "" {
		out.Reason, out.Message = clusterv1.ReasonEndpointMismatch, mismatch
	}
	out.awaitSourceRanges(l, want, o)
	if !contract.Endpoint(cluster).IsEmpty() && l.Spec.Role != clusterv1.RoleWorkload {
		out.Endpoint = clusterv1.Endpoint{} // The Cluster already has a control plane endpoint, so ignore the provider's.
	}
	return k.keepAddress(ctx, req, o, out)
}

// observe returns the state of the current provider object without modifying it. ensure falls back to it if
// the LoadBalancer is rejected or paused, its class is missing, or a switch to another object is blocked. The
// status then still shows the external load balancer, which keeps running.
func (k *Backend) observe(ctx context.Context, l *clusterv1.LoadBalancer, have reference, has bool, paused string) (State, error) {
	out := State{}
	if has {
		kind, t, err := k.ensureWatch(ctx, have.GroupKind)
		if err != nil || t != nil {
			return unreadableState(t, l, true), err
		}
		o, err := k.read(ctx, k.Cache, kind, l.Namespace, have.Name)
		if err != nil {
			return State{}, err
		}
		if o != nil && OwnerOf(o) == l.Name {
			out = k.state(have, o)
			out.awaitSourceRanges(l, have, o)
			out.Endpoint = clusterv1.Endpoint{} // Prevent the caller from updating spec.endpoint.
		}
	}
	if paused != "" {
		out.RequeueAfter = retryInterval
		if out.Reason == "" && len(out.Addresses) == 0 {
			out.Reason, out.Message = clusterv1.ReasonReconciliationPaused, paused
		}
	}
	return out, nil
}

// observeBlocked is used when t prevents a switch to the desired provider object. It returns the
// state of the current one, which keeps serving, but with the reason and message of t.
func (k *Backend) observeBlocked(ctx context.Context, l *clusterv1.LoadBalancer, have reference, has bool, t *blocker) (State, error) {
	out, err := k.observe(ctx, l, have, has, "")
	if err != nil || out.Syncing {
		return out, err
	}
	out.Reason, out.Message, out.RequeueAfter = t.reason, t.message, t.requeueAfter
	return out, nil
}

// pendingDrain returns a reason not to replace the provider object while a target is draining, or
// nil. A new provider object could not report when that drain completes.
func pendingDrain(l *clusterv1.LoadBalancer, ref reference) *blocker {
	for _, t := range l.Status.Targets {
		switch targetstate.State(t.State) {
		case targetstate.Removing, targetstate.Disabling, targetstate.Updating:
			return newBlocker(clusterv1.ReasonWaitingForProvider, "target %s is in state %s; %s cannot be replaced until the target has drained", t.Name, t.State, ref.describe(l.Namespace))
		}
	}
	return nil
}

// PauseReason returns why reconciliation of l is paused, or "" if it is not.
func (k *Backend) PauseReason(ctx context.Context, l *clusterv1.LoadBalancer) (string, error) {
	_, pauseReason, err := k.clusterOf(ctx, l)
	return pauseReason, err
}

// clusterOf returns the Cluster of l, or nil if it has none, and the reason why reconciliation of l
// is paused, if any.
func (k *Backend) clusterOf(ctx context.Context, l *clusterv1.LoadBalancer) (c *unstructured.Unstructured, pauseReason string, err error) {
	if name := targetstate.ClusterName(l); name != "" {
		c, err = contract.GetCluster(ctx, k.Reader, k.RESTMapper, types.NamespacedName{Namespace: l.Namespace, Name: name})
		if apierrors.IsForbidden(err) {
			return nil, fmt.Sprintf("the manager lacks RBAC permission to check whether Cluster %s is paused; run fairlead check for the fix (%v)", name, err), nil
		}
	}
	switch {
	case err != nil:
		return nil, "", err
	case contract.IsPaused(l):
		pauseReason = fmt.Sprintf("the LoadBalancer has the annotation %s", clusterv1.PausedAnnotation)
	case c == nil:
	case contract.IsPaused(c):
		pauseReason = fmt.Sprintf("Cluster %s is paused", c.GetName())
	case contract.IsMoving(c):
		pauseReason = fmt.Sprintf("Cluster %s is being moved to another hub", c.GetName())
	}
	return c, pauseReason, nil
}

func hasAnnotation(o client.Object, key string) bool {
	_, has := o.GetAnnotations()[key]
	return has
}

// read returns an object, or nil if it does not exist.
func (k *Backend) read(ctx context.Context, from client.Reader, kind schema.GroupVersionKind, namespace, name string) (*unstructured.Unstructured, error) {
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

// recordReference stores the provider object reference in an annotation on l. An empty reference removes the
// annotation. The reference is stored before the object is created or adopted, so that the manager can still
// find and delete the object after a crash or a change of the spec.
func (k *Backend) recordReference(ctx context.Context, l *clusterv1.LoadBalancer, ref string) error {
	old := l.DeepCopy()
	delete(l.Annotations, v1alpha1.AnnotationImplementedBy)
	if ref != "" {
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, v1alpha1.AnnotationImplementedBy, ref)
	}
	if err := kube.PatchWithLock(ctx, k.Client, old, l); err != nil {
		return fmt.Errorf("recording the provider object of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

func objectNotFound(l *clusterv1.LoadBalancer, ref reference) *blocker {
	return newBlocker(clusterv1.ReasonProviderObjectNotFound, "spec.infrastructureRef: %s not found; create it or fix the reference", ref.describe(l.Namespace))
}

// ownershipConflict returns why l must not use o. It returns nil if l may use o or o is nil.
func (k *Backend) ownershipConflict(l *clusterv1.LoadBalancer, ref reference, template *clusterv1.ObjectReference, o *unstructured.Unstructured) *blocker {
	if o == nil {
		return nil
	}
	by, _, other := owner(o)
	switch {
	case other != "":
		return newBlocker(clusterv1.ReasonProviderObjectConflict, "%s is already controlled by %s; reference an object that has no owner", ref.describe(l.Namespace), other)
	case by != "" && by != l.Name:
		return newBlocker(clusterv1.ReasonProviderObjectConflict, "%s is already owned by LoadBalancer %s; reference an object that has no owner", ref.describe(l.Namespace), by)
	case by == "" && template != nil && !hasAnnotation(o, v1alpha1.AnnotationClonedFromTemplate):
		return newBlocker(clusterv1.ReasonProviderObjectConflict, "%s already exists and was not created for this LoadBalancer; give the LoadBalancer another name. To use the existing object instead, create a LoadBalancer that has no class and names the object in spec.infrastructureRef", ref.describe(l.Namespace))
	}
	return nil
}

// create clones the provider object from the class's template, with the allocated address if there is one.
// It returns a blocker if the object cannot be created now, for example because the template is missing or
// the Tenant's quota is used up.
func (k *Backend) create(ctx context.Context, l *clusterv1.LoadBalancer, req *backend.Request, ref reference, kind schema.GroupVersionKind, template *clusterv1.ObjectReference) (*unstructured.Unstructured, *blocker, error) {
	if template == nil {
		return nil, objectNotFound(l, ref), nil
	}
	from, t, err := k.getTemplate(ctx, template)
	if err != nil || t != nil {
		return nil, t, err
	}
	if err := k.recordUser(ctx, req, ref); err != nil {
		return nil, nil, err
	}
	o := cloneTemplate(l, ref, kind, from)
	if held, holds := k.heldAddress(req.Ref()); holds {
		if err := unstructured.SetNestedField(o.Object, held.Address.String(), "spec", "address"); err != nil {
			return nil, nil, fmt.Errorf("setting the address of %s: %w", ref.describe(l.Namespace), err)
		}
	}
	if tenant := req.Tenant; tenant != nil {
		k.admitting.Lock()
		defer k.admitting.Unlock()
		if t, err := k.checkQuota(ctx, req, kind); err != nil || t != nil {
			return nil, t, err
		}
		labels, annotations := o.GetLabels(), o.GetAnnotations()
		delete(labels, clusterv1.ClusterNameLabel)
		labels[v1alpha1.LabelTenant], annotations[v1alpha1.AnnotationClass] = tenant.Name, req.Class.Name
		o.SetLabels(labels)
		o.SetAnnotations(annotations)
	}
	err = k.Client.Create(ctx, o, client.FieldOwner(kube.FieldManager))
	switch {
	case apierrors.IsAlreadyExists(err): // The cache is stale.
		o, err = k.read(ctx, k.Reader, kind, l.Namespace, ref.Name)
		if err == nil && o == nil {
			err = apierrors.NewConflict(schema.GroupResource{Group: ref.Group, Resource: ref.Kind}, ref.Name, err)
		}
		return o, nil, err
	case apierrors.IsNotFound(err): // The CRD was deleted.
		return nil, notInstalled(ref.GroupKind), nil
	}
	if t, err = classifyError(err, "creating", ref.describe(l.Namespace)); err != nil || t != nil {
		return nil, t, err
	}
	k.Logger.Info("created provider object", "loadbalancer", l.Namespace+"/"+l.Name, "kind", ref.Kind, "template", template.Name)
	return o, nil, nil
}

// getTemplate reads a class's template from the system namespace.
func (k *Backend) getTemplate(ctx context.Context, ref *clusterv1.ObjectReference) (*unstructured.Unstructured, *blocker, error) {
	kind, t, err := k.preferredVersion(schema.GroupKind{Group: ref.APIGroup, Kind: ref.Kind})
	if err != nil || t != nil {
		return nil, t, err
	}
	name := fmt.Sprintf("%s %s/%s", ref.Kind, v1alpha1.SystemNamespace, ref.Name)
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(kind)
	err = k.Reader.Get(ctx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: ref.Name}, o)
	if apierrors.IsNotFound(err) {
		return nil, newBlocker(clusterv1.ReasonTemplateNotFound, "template %s not found; create it or fix spec.infrastructureTemplate of the LoadBalancerClass", name), nil
	}
	t, err = classifyError(err, "reading", name)
	return o, t, err
}

// cloneTemplate builds the provider object for l from the class's infrastructureTemplate. The provider's own
// controller then manages an external load balancer for that object.
func cloneTemplate(l *clusterv1.LoadBalancer, ref reference, kind schema.GroupVersionKind, from *unstructured.Unstructured) *unstructured.Unstructured {
	part := func(path ...string) map[string]any {
		// Treat malformed fields as absent. The template's CRD validates them.
		m, _, _ := unstructured.NestedMap(from.Object, append([]string{"spec", "template"}, path...)...)
		return m
	}
	spec := part("spec")
	if spec == nil {
		spec = map[string]any{}
	}
	// These fields identify one external load balancer, so clones must not inherit them.
	delete(spec, "id")
	delete(spec, "endpoint")
	delete(spec, "address")
	if e := endpointValue(l.Spec.Endpoint); e.Host != "" && e.Port != 0 {
		spec["endpoint"] = map[string]any{"host": e.Host, "port": int64(e.Port)}
	}
	labels, annotations := stringMap(part("metadata", "labels")), stringMap(part("metadata", "annotations"))
	annotations[v1alpha1.AnnotationClonedFromTemplate], labels[moveLabel] = from.GetName(), ""
	if c := targetstate.ClusterName(l); c != "" {
		labels[clusterv1.ClusterNameLabel] = c
	}
	o := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	o.SetGroupVersionKind(kind)
	o.SetNamespace(l.Namespace)
	o.SetName(ref.Name)
	o.SetLabels(labels)
	o.SetAnnotations(annotations)
	o.SetOwnerReferences([]metav1.OwnerReference{controllerRef(l)})
	return o
}

func stringMap(m map[string]any) map[string]string {
	out := map[string]string{}
	for key, v := range m {
		if s, ok := v.(string); ok {
			out[key] = s
		}
	}
	return out
}

// syncObject makes l the owner of the provider object o and copies l's endpoint to o. Once the
// external load balancer exists, syncObject no longer changes o's endpoint, and describes any
// difference between the two endpoints in mismatch.
func (k *Backend) syncObject(ctx context.Context, l *clusterv1.LoadBalancer, ref reference, o *unstructured.Unstructured) (mismatch string, t *blocker, err error) {
	next := o.DeepCopy()
	if by, uid, _ := owner(o); by == "" || uid != l.UID {
		next.SetOwnerReferences(append(nonControllerOwners(o), controllerRef(l)))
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
	plan := endpoint.Decide(endpoint.Input{LoadBalancer: &endpoint.LoadBalancer{
		Name: l.Name, Spec: endpoint.HostPort(endpointValue(l.Spec.Endpoint)), Allocated: endpoint.HostPort(own), Programmed: true,
		Provider: &endpoint.Provider{Spec: endpoint.HostPort(own), Exists: exists(o)},
	}})
	if plan.Provider.IsComplete() {
		if err := unstructured.SetNestedMap(next.Object, map[string]any{"host": plan.Provider.Host, "port": int64(plan.Provider.Port)}, "spec", "endpoint"); err != nil {
			return "", newBlocker(clusterv1.ReasonProviderObjectInvalid, "%s: cannot set spec.endpoint: %v", ref.describe(l.Namespace), err), nil
		}
	}
	for _, p := range plan.Problems {
		if p.Reason == endpoint.ReasonLBMatchesConfig {
			mismatch = p.Message
		}
	}
	t, err = k.patch(ctx, o, next, "writing", ref.describe(l.Namespace))
	return mismatch, t, err
}

// patch writes the changes from o to next with optimistic locking, and updates o on success.
func (k *Backend) patch(ctx context.Context, o, next *unstructured.Unstructured, verb, subject string) (*blocker, error) {
	if equality.Semantic.DeepEqual(o.Object, next.Object) {
		return nil, nil
	}
	patch := client.MergeFromWithOptions(o, client.MergeFromWithOptimisticLock{})
	t, err := classifyError(k.Client.Patch(ctx, next, patch, client.FieldOwner(kube.FieldManager)), verb, subject)
	if err == nil && t == nil {
		*o = *next
	}
	return t, err
}
