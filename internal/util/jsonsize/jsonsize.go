// Package jsonsize finds out cheaply whether a value is too large for the hub.
package jsonsize

import "reflect"

// Estimate estimates the length of value in JSON, in bytes, without encoding it. A value whose parts
// share memory can be far larger in JSON. It stops counting soon after limit.
func Estimate(value any, limit int) int { return encodedSize(reflect.ValueOf(value), limit) }

// encodedSize roughly estimates the length of v in JSON without encoding it, so that the agent can cheaply
// detect an object that is too large for the hub. It stops counting soon after limit.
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
