package ipam

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestAdviceNamesObjectOfUser(t *testing.T) {
	for kind, want := range map[v1alpha1.OriginKind]struct{ recreate, remove string }{
		"":                          {"the load balancer", "load balancer"},
		v1alpha1.OriginLoadBalancer: {"the load balancer", "load balancer"},
		v1alpha1.OriginService:      {"the Service", "Service, Ingress or Gateway"},
		v1alpha1.OriginGateway:      {"the Gateway", "Service, Ingress or Gateway"},
		v1alpha1.OriginIngresses:    {"all Ingresses of the class", "Service, Ingress or Gateway"},
	} {
		c := &chooser{Request: Request{OriginKind: kind}}
		if c.requesterName() != want.recreate || c.deletableKinds() != want.remove {
			t.Errorf("origin %q: got %q and %q, want %+v", kind, c.requesterName(), c.deletableKinds(), want)
		}
	}
}

func TestHolderNameRevealsOnlyWhatUserCanSee(t *testing.T) {
	ofService := Holder{Ref: Ref{Namespace: "prod", Name: "api-abc"}, Settings: Settings{ServiceNamespace: "shop"}}
	ofGateway := Holder{Ref: Ref{Namespace: "prod", Name: "edge-abc"}}
	ofStranger := Holder{Ref: Ref{Namespace: "test", Name: "api-abc"}, Settings: Settings{ServiceNamespace: "shop"}}

	for _, tc := range []struct {
		kind   v1alpha1.OriginKind
		holder Holder
		want   string
	}{
		{"", ofService, "LoadBalancer api-abc"},
		{"", ofStranger, "another tenant"},
		{v1alpha1.OriginGateway, ofService, "a Service or Gateway in namespace shop"},
		{v1alpha1.OriginService, ofGateway, "another of your load balancers"},
		{v1alpha1.OriginService, ofStranger, "another tenant"},
	} {
		c := &chooser{Request: Request{Ref: Ref{Namespace: "prod", Name: "web"}, OriginKind: tc.kind}}
		if got := c.holderName(tc.holder); got != tc.want {
			t.Errorf("origin %q, holder %v: got %q, want %q", tc.kind, tc.holder.Ref, got, tc.want)
		}
	}
}
