package v1alpha1

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func annotatedWithOrigin(value string) metav1.Object {
	return &metav1.ObjectMeta{Annotations: map[string]string{AnnotationOrigin: value}}
}

func TestOriginRoundTripsThroughAnnotation(t *testing.T) {
	for value, want := range map[string]Origin{
		"":                    {},
		"Service/shop/web":    {Kind: OriginService, Namespace: "shop", Name: "web"},
		"FutureKind/shop/web": {Kind: "FutureKind", Namespace: "shop", Name: "web"},
		"Ingresses/public":    {Kind: OriginIngresses, Name: "public"},
		"Ingresses/":          {Kind: OriginIngresses},
	} {
		if got := OriginOf(annotatedWithOrigin(value)); got != want {
			t.Errorf("OriginOf(%q) = %#v, want %#v", value, got, want)
		}
		if got := want.String(); got != value {
			t.Errorf("String() = %q, want %q", got, value)
		}
	}
}

func TestMalformedOriginCountsAsMissing(t *testing.T) {
	for _, value := range []string{"Service", "Service/web", "Service//web", "Service/shop/", "/shop/web", "Service/shop/web/x", "Service/shop/\x1b[2K"} {
		if got := OriginOf(annotatedWithOrigin(value)); got != (Origin{}) {
			t.Errorf("OriginOf(%q) = %#v, want the zero Origin", value, got)
		}
	}
}

func TestOnlyObjectsOfUsersRequestLoadBalancing(t *testing.T) {
	for kind, want := range map[OriginKind]bool{
		OriginService:       true,
		OriginIngress:       true,
		OriginTLSRoute:      true,
		OriginIngresses:     false,
		OriginGatewaySecret: false,
		OriginLoadBalancer:  false,
		"":                  false,
	} {
		if got := kind.RequestsLoadBalancing(); got != want {
			t.Errorf("OriginKind(%q).RequestsLoadBalancing() = %t, want %t", kind, got, want)
		}
	}
}
