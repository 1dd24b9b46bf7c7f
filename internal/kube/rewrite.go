package kube

import (
	"context"
	"encoding/json"
	"fmt"

	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Create creates an object that the manager generates, with the annotation for older proxies.
func Create(ctx context.Context, c client.Client, o client.Object) error {
	skew.Declare(o, skew.OldProxy)
	return c.Create(ctx, o, client.FieldOwner(FieldManager))
}

// PatchGenerated writes the changes from old to next to an object whose whole spec belongs to owner, which is a
// field manager. It fails with a conflict if old is stale. It also updates the annotation for older proxies, and
// removes the spec fields of a newer version, so call it whenever skew.NeedsRewrite is true.
func PatchGenerated(ctx context.Context, c client.Client, old, next client.Object, owner string) error {
	if skew.UnknownOf(old).InSpec {
		replaced := next.DeepCopyObject().(client.Object)
		if err := c.Patch(ctx, replaced, replaceSection("spec"), client.FieldOwner(owner)); err != nil {
			return err
		}
		old = old.DeepCopyObject().(client.Object)
		old.SetResourceVersion(replaced.GetResourceVersion())
		next.SetResourceVersion(replaced.GetResourceVersion())
	}

	skew.Declare(next, skew.OldProxy)
	return c.Patch(ctx, next, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(owner))
}

// DeclareIgnorable tells older proxies which fields of an administrator's object they can ignore. The list does
// not depend on the spec, so it is in place before the administrator uses a new field. After a write, o is stale,
// and the caller should wait for the watch to deliver the new version.
func DeclareIgnorable(ctx context.Context, c client.Client, o client.Object) (wrote bool, _ error) {
	// After a rollback, only the newer version's list can exempt the fields that this one lacks.
	if skew.IsDeclared(o) || skew.UnknownOf(o).InSpec {
		return false, nil
	}

	next := o.DeepCopyObject().(client.Object)
	skew.Declare(next, skew.OldProxy)
	if err := c.Patch(ctx, next, client.MergeFrom(o), client.FieldOwner(FieldManager)); client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("annotating %T %s: %w", o, o.GetName(), err)
	}
	return true, nil
}

// replaceSection is a client.Patch that replaces an object's "spec" or "status" as a whole, unless the object is
// stale. Unlike a merge patch, it removes the fields that the Go type lacks.
type replaceSection string

func (replaceSection) Type() types.PatchType { return types.JSONPatchType }

func (section replaceSection) Data(o client.Object) ([]byte, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		return nil, err
	}
	value, found := fields[string(section)]
	if !found {
		value = struct{}{}
	}

	return json.Marshal([]map[string]any{
		{"op": "replace", "path": "/metadata/resourceVersion", "value": o.GetResourceVersion()},
		{"op": "add", "path": "/" + string(section), "value": value},
	})
}
