// Package provider is the backend that delegates a LoadBalancer to a provider object: an object in
// the infrastructure.cluster.x-k8s.io group whose controller manages one external load balancer.
//
// The backend clones the object from the class's infrastructureTemplate, or adopts the unowned
// object named in spec.infrastructureRef. It copies spec.endpoint to the object until the external
// load balancer exists. After that, the object's endpoint is copied to a LoadBalancer that has
// none.
//
// If the class has AddressPools, the backend allocates one address before it creates the object,
// and passes it in spec.address. The address is released only once the object is gone, because the
// provider's finalizer keeps the object until the external load balancer is deleted.
//
// An annotation on the LoadBalancer records the object before it is created or adopted, so a crash
// or a spec change cannot leak it. When a LoadBalancer switches objects, a cloned object is
// deleted. An adopted object only loses its owner reference and keeps working.
//
// Provider CRDs and RBAC permissions can be installed at any time, so a kind is watched from its
// first use. Until it is readable, its LoadBalancers report the problem and are retried every 15
// seconds. Objects are unstructured, because only the fields of the provider contract are known.
//
// Start reading at [Backend.Ensure], and at ensure in ensure.go, which does most of its work.
package provider
