package allocator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// annotationMissing lists the LoadBalancers of an Address that no longer exist, as comma-separated
// namespace/name pairs.
const annotationMissing = "fairlead.dev/missing-holders"

// MissingHolders returns which of an Address's LoadBalancers no longer exist, and until when the
// address stays reserved for them. It reads both from annotations, and ignores an invalid time.
func MissingHolders(a *v1alpha1.Address) proxystate.Missing {
	var out proxystate.Missing
	if s := a.Annotations[annotationMissing]; s != "" {
		out.Holders = strings.Split(s, ",")
	}
	if t, err := time.Parse(time.RFC3339, a.Annotations[v1alpha1.AnnotationRetainUntil]); err == nil {
		out.Until = t
	}
	return out
}

// IsOrphaned reports whether an Address is retained for a LoadBalancer that no longer exists.
func IsOrphaned(a *v1alpha1.Address) bool {
	return a.Spec.Phase == v1alpha1.AddressAllocated && a.Annotations[annotationMissing] != ""
}

// SetMissingHolders annotates an Address with m, its LoadBalancers that no longer exist, and
// reports whether it updated the object. The Address must be the version that the Allocator last
// observed.
func (k *Allocator) SetMissingHolders(ctx context.Context, a *v1alpha1.Address, m proxystate.Missing) (bool, error) {
	until := ""
	switch {
	case m.Until.IsZero():
	case m.Until.Equal(MissingHolders(a).Until):
		until = a.Annotations[v1alpha1.AnnotationRetainUntil] // Preserve the formatting of a manually edited value.
	default:
		until = m.Until.UTC().Format(time.RFC3339)
	}
	return k.annotate(ctx, a, map[string]string{annotationMissing: strings.Join(m.Holders, ","), v1alpha1.AnnotationRetainUntil: until})
}

func clearHolderAnnotations(a *v1alpha1.Address) {
	delete(a.Annotations, annotationMissing)
	delete(a.Annotations, v1alpha1.AnnotationRetainUntil)
	delete(a.Annotations, annotationAdopted)
	delete(a.Annotations, v1alpha1.AnnotationImplementedBy)
}

// annotate updates annotations of an Address and reports whether they changed. An empty value
// removes the annotation.
func (k *Allocator) annotate(ctx context.Context, a *v1alpha1.Address, want map[string]string) (bool, error) {
	next, differs := a.DeepCopy(), false
	for key, value := range want {
		if next.Annotations[key] == value {
			continue
		}
		differs = true
		if next.Annotations == nil {
			next.Annotations = map[string]string{}
		}
		if value == "" {
			delete(next.Annotations, key)
		} else {
			next.Annotations[key] = value
		}
	}
	if !differs {
		return false, nil
	}
	err := k.update(ctx, next)
	return err == nil, err
}

// update writes a change that does not affect the allocation, such as an annotation. On a conflict, it
// reloads the Address and returns an error, so that the caller retries with the current version.
func (k *Allocator) update(ctx context.Context, next *v1alpha1.Address) error {
	lock := k.stripe(next.Name)
	lock.Lock()
	defer lock.Unlock()
	defer k.trackDeletions(next.Name)()
	if err := k.Client.Update(ctx, next); err != nil {
		if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
			if refreshErr := k.refresh(ctx, next.Name); refreshErr != nil {
				return refreshErr
			}
		}
		return fmt.Errorf("updating address %s: %w", next.Name, err)
	}

	next.ManagedFields = nil
	k.mu.Lock()
	if !slices.Contains(k.inFlight[next.Name], next.UID) {
		k.observe(next)
	}
	k.unlockAndNotify()
	return nil
}

// OrphanedInPool returns the Addresses in a pool that are retained for missing LoadBalancers.
func (k *Allocator) OrphanedInPool(pool string) []Address {
	return k.filter(func(a *v1alpha1.Address) bool { return a.Spec.Pool == pool && IsOrphaned(a) })
}

// ReleasingOrOrphaned returns all Addresses that are being released or retained for missing
// LoadBalancers.
func (k *Allocator) ReleasingOrOrphaned() []Address {
	return k.filter(func(*v1alpha1.Address) bool { return true })
}

// OrphanedInNamespace returns a namespace's Addresses that stay reserved for LoadBalancers that no
// longer exist.
func (k *Allocator) OrphanedInNamespace(namespace string) []Address {
	return k.filter(func(a *v1alpha1.Address) bool {
		if !IsOrphaned(a) {
			return false
		}
		for _, h := range a.Spec.Holders {
			if h.Namespace == namespace {
				return true
			}
		}
		return false
	})
}
