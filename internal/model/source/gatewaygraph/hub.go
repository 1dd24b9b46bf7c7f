package gatewaygraph

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
)

// HubObjects holds the objects that the agent has written to the hub for Gateway API, by name.
type HubObjects struct {
	LoadBalancers map[string]*clusterv1.LoadBalancer
	Certificates  map[string]*v1alpha1.RouteCertificate
}

// These kinds in origin annotations keep the source's objects apart from those for Ingresses.
const (
	OriginSecret  = string(v1alpha1.OriginGatewaySecret)
	OriginService = string(v1alpha1.OriginGatewayService)
)

// HubID identifies a LoadBalancer or Route. The name is not enough, because those of two origins can collide.
type HubID struct{ name, Origin string }

// HubIDOf returns the name and origin of an object in the hub.
func HubIDOf(o Object) HubID { return HubID{o.GetName(), hubname.OriginOf(o)} }

// FindOwn returns the object that has both the name and the origin of id, or nil.
func FindOwn[T Object](byName map[string]T, id HubID) T {
	if o, exists := byName[id.name]; exists && HubIDOf(o) == id {
		return o
	}
	var none T
	return none
}
