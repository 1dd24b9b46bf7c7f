// Package service is the backend for classes with spec.service. It implements a LoadBalancer with a
// selectorless Service in the hub and one EndpointSlice per TargetGroup and IP family, and copies
// the Service's status back.
//
// The address belongs to the Service, not to an AddressPool. A rejected LoadBalancer therefore
// keeps its Service and only loses its endpoints.
//
// EndpointSlices attach to a Service by name, so they would take traffic from an unrelated Service
// with that name. The backend therefore creates the Service first and never modifies a Service that
// it does not own. On deletion it waits for the Service's finalizers, deletes the slices, and only
// then lets the LoadBalancer's finalizer be removed.
//
// Start reading at [Backend.Ensure], and at ensure in services.go, which does most of its work.
package service
