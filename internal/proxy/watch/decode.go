package watch

import (
	"encoding/json"
	"errors"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	strictjson "sigs.k8s.io/json"
)

// Unmarshal decodes JSON into o. If the spec of a Route or LoadBalancer has a field that this version does
// not know, it sets translate.AnnotationUnknownField. The proxy then refuses the object instead of ignoring a
// field that may restrict access.
func Unmarshal(data []byte, o Object) error {
	unknown, err := strictjson.UnmarshalStrict(data, o, strictjson.DisallowUnknownFields)
	if err != nil || len(unknown) == 0 {
		return err
	}
	return markUnknownFields(data, o)
}

// markingCodecs decodes the hub's responses like Unmarshal.
type markingCodecs struct{ runtime.NegotiatedSerializer }

func (c markingCodecs) SupportedMediaTypes() []runtime.SerializerInfo {
	types := slices.Clone(c.NegotiatedSerializer.SupportedMediaTypes())
	for i, info := range types {
		if info.MediaType == runtime.ContentTypeJSON {
			types[i].Serializer = info.StrictSerializer
		}
	}
	return types
}

func (c markingCodecs) DecoderToVersion(d runtime.Decoder, version runtime.GroupVersioner) runtime.Decoder {
	return markingDecoder{strict: c.NegotiatedSerializer.DecoderToVersion(d, version)}
}

type markingDecoder struct{ strict runtime.Decoder }

func (d markingDecoder) Decode(
	data []byte, defaults *schema.GroupVersionKind, into runtime.Object,
) (runtime.Object, *schema.GroupVersionKind, error) {
	o, gvk, err := d.strict.Decode(data, defaults, into)
	if runtime.IsStrictDecodingError(err) {
		err = markUnknownFields(data, o)
	}
	return o, gvk, err
}

// markUnknownFields sets translate.AnnotationUnknownField on each Route or LoadBalancer whose spec has an
// unknown field. o is the object or list that data was decoded into. It decodes each spec again, because
// strict decoding reports only the first 100 unknown fields of a response.
func markUnknownFields(data []byte, o runtime.Object) error {
	switch o := o.(type) {
	case *v1alpha1.Route:
		return markSpec(data, &o.ObjectMeta, &v1alpha1.RouteSpec{})
	case *clusterv1.LoadBalancer:
		return markSpec(data, &o.ObjectMeta, &clusterv1.LoadBalancerSpec{})
	case *v1alpha1.RouteList, *clusterv1.LoadBalancerList:
		return markItems(data, o)
	}
	return nil
}

// markItems calls markUnknownFields for each item of a list, with that item's part of data.
func markItems(data []byte, list runtime.Object) error {
	var raw struct {
		Items []json.RawMessage `json:"items"`
	}
	if err := strictjson.UnmarshalCaseSensitivePreserveInts(data, &raw); err != nil {
		return err
	}

	return meta.EachListItem(list, func(item runtime.Object) error {
		next := raw.Items[0]
		raw.Items = raw.Items[1:]
		return markUnknownFields(next, item)
	})
}

// markSpec decodes the spec in data into emptySpec, and annotates o with the path of the first unknown field.
func markSpec(data []byte, o *metav1.ObjectMeta, emptySpec any) error {
	var raw struct {
		Spec json.RawMessage `json:"spec"`
	}
	if err := json.Unmarshal(data, &raw); err != nil || raw.Spec == nil {
		return err
	}

	unknown, err := strictjson.UnmarshalStrict(raw.Spec, emptySpec, strictjson.DisallowUnknownFields)
	var field strictjson.FieldError
	if errors.As(errors.Join(unknown...), &field) {
		metav1.SetMetaDataAnnotation(o, translate.AnnotationUnknownField, "spec."+field.FieldPath())
	}
	return err
}
