package routing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	fieldOwner = client.FieldOwner(v1alpha1.AgentFieldManager)
	// sliceManager is the managed-by label of the EndpointSlices that the agent copies.
	sliceManager = "agent.fairlead.dev"
)

// companionFor returns the companion for one port of s: an extra NodePort Service with the same selector,
// through which proxies reach a backend without a usable node port. Node ports are scarce, so all users of the
// port with the same suffix share it.
func companionFor(s *v1.Service, port v1.ServicePort, suffix string) *v1.Service {
	families := s.Spec.IPFamilies
	policy := v1.IPFamilyPolicySingleStack
	if len(families) > 1 { // A headless Service can have both families in a single-stack cluster.
		families = families[:1]
		policy = v1.IPFamilyPolicyPreferDualStack
	}
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: s.Namespace,
			Name:      hubname.Hashed(s.Name+"-"+suffix, port.Port, port.Protocol),
			Labels:    map[string]string{v1alpha1.LabelCompanionOf: s.Name},
		},
		Spec: v1.ServiceSpec{
			Type:                     v1.ServiceTypeNodePort,
			Selector:                 s.Spec.Selector,
			PublishNotReadyAddresses: s.Spec.PublishNotReadyAddresses,
			IPFamilies:               families,
			IPFamilyPolicy:           &policy,
			Ports: []v1.ServicePort{
				{Name: port.Name, Protocol: port.Protocol, Port: port.Port, TargetPort: port.TargetPort},
			},
		},
	}
}

// mergeCompanion returns the next version of a companion, the NodePort Service that the agent creates for a
// backend: current, which may be nil, with the settings of want and the owner. It keeps the node port, which
// proxies use, and the other owners. The result shares no memory with the cache, because the client decodes its
// response into it.
func mergeCompanion(current, want *v1.Service, owner metav1.OwnerReference) *v1.Service {
	next := want.DeepCopy()
	if current != nil {
		settings := next.Spec
		next = current.DeepCopy()
		next.Spec.Type = settings.Type
		next.Spec.Selector = settings.Selector
		next.Spec.PublishNotReadyAddresses = settings.PublishNotReadyAddresses
		next.Spec.Ports = settings.Ports
		next.Spec.Ports[0].NodePort = nodePort(current)
		for name, value := range want.Annotations {
			metav1.SetMetaDataAnnotation(&next.ObjectMeta, name, value)
		}
	}
	if !slices.ContainsFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == owner.UID }) {
		next.OwnerReferences = append(next.OwnerReferences, *owner.DeepCopy())
	}
	return next
}

func nodePort(s *v1.Service) int32 {
	if s == nil || len(s.Spec.Ports) == 0 {
		return 0
	}
	return s.Spec.Ports[0].NodePort
}

func isCompanion(s *v1.Service) bool { return s != nil && s.Labels[v1alpha1.LabelCompanionOf] != "" }

// isUnrelated reports whether an existing Service only shares its name with the companion want.
func isUnrelated(existing, want *v1.Service) bool {
	return existing != nil && existing.Labels[v1alpha1.LabelCompanionOf] != want.Labels[v1alpha1.LabelCompanionOf]
}

// applyCompanion creates or updates a companion, the NodePort Service that the agent creates for a backend, and
// returns it. After an error, it returns the existing companion, whose node port can stay in use, or nil.
func (r *Resolver) applyCompanion(ctx context.Context, want *v1.Service, owner metav1.OwnerReference) (*v1.Service, error) {
	companion, err := syncer.Get[*v1.Service](ctx, r.Tenant, client.ObjectKeyFromObject(want))
	if err != nil {
		return nil, err
	}
	if !equality.Semantic.DeepEqual(companion, mergeCompanion(companion, want, owner)) {
		companion, err = r.writeCompanion(ctx, companion, want, owner)
	}
	if isUnrelated(companion, want) {
		return nil, errors.New("an unrelated Service has that name")
	}
	return companion, err
}

// writeCompanion creates or patches a companion, the NodePort Service that the agent creates for a backend.
// Several Ingresses or routes can share it, so it starts from the API server's version instead of the cached
// one, and retries after a conflict. It returns the newest version that it has seen, even after an error.
func (r *Resolver) writeCompanion(ctx context.Context, cached, want *v1.Service, owner metav1.OwnerReference) (*v1.Service, error) {
	key := client.ObjectKeyFromObject(want)
	unlock := r.lockCompanion(key)
	defer unlock()

	newest := cached
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		live, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
		if err != nil {
			return err
		}
		newest = live
		next := mergeCompanion(live, want, owner)
		if isUnrelated(live, want) || equality.Semantic.DeepEqual(live, next) {
			return nil
		}

		if live == nil {
			err = r.Tenant.Create(ctx, next, fieldOwner)
		} else {
			err = r.Tenant.Patch(ctx, next, lockedPatch(live), fieldOwner)
		}
		if err == nil {
			newest = next
		}
		return r.record("service", err)
	})
	return newest, err
}

func lockedPatch(from client.Object) client.Patch {
	return client.MergeFromWithOptions(from, client.MergeFromWithOptimisticLock{})
}

// Release removes an owner from a companion Service. It deletes a companion that has no other owner. A companion is
// the NodePort Service that the agent creates for a backend. Callers release it when the owner no longer uses that
// backend, which frees the node port.
func (r *Resolver) Release(ctx context.Context, key syncer.Key, ownerKind, ownerName string) error {
	unlock := r.lockCompanion(key)
	defer unlock()
	current, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
	if !isCompanion(current) {
		return err
	}

	next := current.DeepCopy()
	next.OwnerReferences = slices.DeleteFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool {
		return o.Kind == ownerKind && o.Name == ownerName
	})
	if len(next.OwnerReferences) == len(current.OwnerReferences) {
		return nil
	}

	return r.writeRelease(ctx, current, next, len(next.OwnerReferences))
}

// writeRelease stores next, which is the companion NodePort Service current without one of its owners or users.
// If none remains, it deletes the Service instead, which frees the node port. Both writes fail if the Service
// has changed meanwhile, for example because it gained an owner.
func (r *Resolver) writeRelease(ctx context.Context, current, next *v1.Service, remaining int) error {
	var err error
	if remaining == 0 {
		err = r.Tenant.Delete(ctx, current, client.Preconditions{UID: &current.UID, ResourceVersion: &current.ResourceVersion})
	} else {
		err = r.Tenant.Patch(ctx, next, lockedPatch(current), fieldOwner)
	}
	err = client.IgnoreNotFound(r.record("service", err))
	if err != nil {
		return fmt.Errorf("releasing Service %s: %w", client.ObjectKeyFromObject(current), err)
	}
	return nil
}

// record counts a write to the tenant cluster and returns err.
func (r *Resolver) record(resource string, err error) error {
	r.Metrics.RecordWrite(syncer.Tenant, resource, err)
	return err
}

// lockCompanion keeps workers that share a companion from invalidating each other's writes.
func (r *Resolver) lockCompanion(key syncer.Key) (unlock func()) {
	r.companionLocks.LockKey(key.String())
	return func() { _ = r.companionLocks.UnlockKey(key.String()) } // A hashed KeyMutex returns no error.
}

// An owner must be in the namespace of its object. A companion that other namespaces use is therefore owned
// by its Service, and has an annotation for each user.

const userAnnotationPrefix = "users.fairlead.dev/"

func userAnnotation(user syncer.Key) string {
	return userAnnotationPrefix + hubname.Unique("user", user.String())
}

// OwnedByService returns the owner for a companion of s that several namespaces use.
func OwnedByService(s *v1.Service) metav1.OwnerReference {
	return metav1.OwnerReference{APIVersion: "v1", Kind: "Service", Name: s.Name, UID: s.UID}
}

// CompanionUsers returns each Request.User that is recorded in a companion, in no particular order.
func CompanionUsers(companion metav1.Object) (users []syncer.Key) {
	for annotation, value := range companion.GetAnnotations() {
		namespace, name, _ := strings.Cut(value, "/")
		if strings.HasPrefix(annotation, userAnnotationPrefix) && name != "" {
			users = append(users, syncer.Key{Namespace: namespace, Name: name})
		}
	}
	return users
}

// ReleaseUser records that user no longer needs the companion Service at key, which provides a node
// port for a backend. A user is an Ingress in another namespace, or the IngressClasses. It cannot own
// the companion, so an annotation records it. Releasing the last user deletes the companion.
func (r *Resolver) ReleaseUser(ctx context.Context, key, user syncer.Key) error {
	unlock := r.lockCompanion(key)
	defer unlock()
	current, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
	if !isCompanion(current) || !slices.Contains(CompanionUsers(current), user) {
		return err
	}

	next := current.DeepCopy()
	maps.DeleteFunc(next.Annotations, func(annotation, value string) bool {
		return strings.HasPrefix(annotation, userAnnotationPrefix) && value == user.String()
	})
	return r.writeRelease(ctx, current, next, len(CompanionUsers(next)))
}
