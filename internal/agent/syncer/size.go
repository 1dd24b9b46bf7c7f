package syncer

import (
	"fmt"

	"fairlead.dev/fairlead/internal/util/jsonsize"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxObjectBytes is etcd's default limit for a request. The hub would reject a larger object anyway.
const maxObjectBytes = 1536 << 10

// checkSize returns an Invalid error, as the hub would, for an object that is too large to store.
func checkSize(id objectID, desired client.Object) error {
	if jsonsize.Estimate(specOf(desired).Interface(), maxObjectBytes) <= maxObjectBytes {
		return nil
	}
	detail := fmt.Sprintf("the %s in the hub would be larger than %d KiB; split the object into smaller ones", id.kind, maxObjectBytes>>10)
	return apierrors.NewInvalid(schema.GroupKind{Kind: id.kind}, id.name, field.ErrorList{field.Forbidden(field.NewPath("spec"), detail)})
}
