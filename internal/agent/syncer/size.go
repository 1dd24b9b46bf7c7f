package syncer

import (
	"fmt"
	"reflect"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxObjectBytes is etcd's default limit for a request. The hub would reject a larger object anyway.
const maxObjectBytes = 1536 << 10

// EncodedSize estimates the length of value in JSON, in bytes, without encoding it. A value whose parts
// share memory can be far larger in JSON. It stops counting soon after limit.
func EncodedSize(value any, limit int) int { return encodedSize(reflect.ValueOf(value), limit) }

func encodedSize(v reflect.Value, limit int) (size int) {
	const punctuation = len(`"",`)

	switch v.Kind() {
	case reflect.String:
		return v.Len() + punctuation
	case reflect.Pointer, reflect.Interface:
		return encodedSize(v.Elem(), limit)
	case reflect.Slice:
		for i := 0; i < v.Len() && size <= limit; i++ {
			size += encodedSize(v.Index(i), limit-size)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			size += encodedSize(key, limit) + encodedSize(value, limit-size)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).IsZero() {
				continue
			}
			if member := v.Type().Field(i); member.IsExported() {
				size += len(member.Name) + punctuation + encodedSize(v.Field(i), limit-size)
			}
		}
	}
	return size + punctuation
}

// checkSize returns an Invalid error, as the hub would, for an object that is too large to store.
func checkSize(id objectID, desired client.Object) error {
	if EncodedSize(specOf(desired).Interface(), maxObjectBytes) <= maxObjectBytes {
		return nil
	}
	detail := fmt.Sprintf("the %s in the hub would be larger than %d KiB; split the object into smaller ones", id.kind, maxObjectBytes>>10)
	return apierrors.NewInvalid(schema.GroupKind{Kind: id.kind}, id.name, field.ErrorList{field.Forbidden(field.NewPath("spec"), detail)})
}
