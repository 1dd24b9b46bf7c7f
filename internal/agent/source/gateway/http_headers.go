package gateway

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// headerChanges converts a RequestHeaderModifier or ResponseHeaderModifier.
func headerChanges(in *gwv1.HTTPHeaderFilter) *v1alpha1.HeaderChanges {
	return &v1alpha1.HeaderChanges{Set: convertHeaders(in.Set), Add: convertHeaders(in.Add), Remove: in.Remove}
}

func convertHeaders(in []gwv1.HTTPHeader) (out []v1alpha1.Header) {
	for _, header := range in {
		out = append(out, v1alpha1.Header{Name: string(header.Name), Value: header.Value})
	}
	return out
}
