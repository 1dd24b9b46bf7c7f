// Package skewclient reads Fairlead's API objects without losing sight of the fields of a newer version. Each
// object that it returns has the result of skew.Find, which skew.UnknownOf reads.
//
// Start at Codecs for a REST client, and at NewCache for a controller-runtime cache.
package skewclient

import (
	"encoding/json"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	kjson "sigs.k8s.io/json"
)

// isRecorded reports whether the unknown fields of an object are recorded. It omits the kinds that Fairlead
// updates as a whole, such as Address and Proxy, because the record would then be stored in the hub.
func isRecorded(o any) bool {
	switch o.(type) {
	case *clusterv1.LoadBalancer, *clusterv1.ClusterEndpoint,
		*v1alpha1.AddressPool, *v1alpha1.DNSZone, *v1alpha1.LoadBalancerClass, *v1alpha1.MultiClusterService,
		*v1alpha1.ProxyPool, *v1alpha1.Route, *v1alpha1.TargetGroup, *v1alpha1.Tenant,
		*ingressv1.IngressClassParameters, *policyv1.RoutePolicy:
		return true
	}
	return false
}

// Unmarshal decodes an object that a Fairlead process has saved as JSON. It keeps the record of unknown fields
// that this process made, because the JSON lacks those fields. reader is as in skew.Unknown.
func Unmarshal(data []byte, o metav1.Object, reader string) error {
	dropped, err := kjson.UnmarshalStrict(data, o, kjson.DisallowUnknownFields)
	if err != nil || len(dropped) == 0 || skew.UnknownOf(o).Required != "" {
		return err
	}
	return record(data, o, reader)
}

// record stores the result of skew.Find in o, which was decoded from data. Strict decoding cannot provide
// that, because it reports only the first 100 fields of a response, and none of their values.
func record(data []byte, o any, reader string) error {
	if !isRecorded(o) {
		return nil
	}
	object := o.(metav1.Object)
	unknown, err := skew.Find(data, object, reader)
	skew.SetUnknown(object, unknown)
	return err
}

// Codecs returns the serializers for a REST client. reader is as in skew.Unknown.
func Codecs(scheme *runtime.Scheme, reader string) runtime.NegotiatedSerializer {
	return codecs{NegotiatedSerializer: serializer.NewCodecFactory(scheme).WithoutConversion(), reader: reader}
}

type codecs struct {
	runtime.NegotiatedSerializer
	reader string
}

func (c codecs) SupportedMediaTypes() []runtime.SerializerInfo {
	types := slices.Clone(c.NegotiatedSerializer.SupportedMediaTypes())
	for i, info := range types {
		if info.MediaType == runtime.ContentTypeJSON {
			types[i].Serializer = info.StrictSerializer
		}
	}
	return types
}

func (c codecs) DecoderToVersion(d runtime.Decoder, version runtime.GroupVersioner) runtime.Decoder {
	return decoder{strict: c.NegotiatedSerializer.DecoderToVersion(d, version), reader: c.reader}
}

type decoder struct {
	strict runtime.Decoder
	reader string
}

// Decode decodes an object or a list, and records the unknown fields of each object.
func (d decoder) Decode(
	data []byte, defaults *schema.GroupVersionKind, into runtime.Object,
) (runtime.Object, *schema.GroupVersionKind, error) {
	o, kind, err := d.strict.Decode(data, defaults, into)
	switch {
	case err == nil:
		err = clearRecords(o)
	case !runtime.IsStrictDecodingError(err):
	case meta.IsListType(o):
		err = d.recordItems(data, o)
	default:
		err = record(data, o, d.reader)
	}
	return o, kind, err
}

// clearRecords removes any record that a client has stored in the API server.
func clearRecords(o runtime.Object) error {
	if object, isSingle := o.(metav1.Object); isSingle {
		skew.SetUnknown(object, skew.Unknown{})
	} else if meta.IsListType(o) {
		return meta.EachListItem(o, clearRecords)
	}
	return nil
}

func (d decoder) recordItems(data []byte, list runtime.Object) error {
	var raw struct {
		Items []json.RawMessage `json:"items"`
	}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &raw); err != nil {
		return err
	}

	return meta.EachListItem(list, func(item runtime.Object) error {
		next := raw.Items[0]
		raw.Items = raw.Items[1:]
		return record(next, item, d.reader)
	})
}
