package provider

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// heldAddress returns the allocation of a LoadBalancer's provider object, if it has one.
func (k *Backend) heldAddress(ref ipam.Ref) (ipam.Entry, bool) {
	for _, e := range k.Allocator.HeldBy(ref) {
		if e.IsExternal() && e.Phase == ipam.Allocated {
			return e, true
		}
	}
	return ipam.Entry{}, false
}

// recordUser records on the LoadBalancer's Address, if it has one, which provider object uses it.
// releaseAddress later waits until that object is gone.
func (k *Backend) recordUser(ctx context.Context, req *backend.Request, user reference) error {
	held, holds := k.heldAddress(req.Ref())
	if !holds {
		return nil
	}
	return k.Allocator.RecordProviderObject(ctx, held.Name, user.String())
}

// hasOtherUser reports whether the LoadBalancer's Address was given to an object other than want.
func (k *Backend) hasOtherUser(req *backend.Request, want reference) bool {
	held, holds := k.heldAddress(req.Ref())
	if !holds {
		return false
	}
	user := k.Allocator.RecordedProviderObject(held.Name)
	return user != "" && user != want.String()
}

// releaseAddress deletes the provider object that uses the LoadBalancer's address, and releases the
// address once the object is gone. Until then, it returns a progress message. It trusts neither the
// LoadBalancer's annotation nor the object's owner reference, because a tenant can remove both.
func (k *Backend) releaseAddress(ctx context.Context, req *backend.Request) (progress string, err error) {
	var user *unstructured.Unstructured
	if held, holds := k.heldAddress(req.Ref()); holds {
		user, err = k.Allocator.ProviderObject(ctx, k.RESTMapper, k.Reader, held.Name)
		if err != nil {
			return "", err
		}
	}
	if user == nil {
		return "", k.Allocator.ReleaseExternal(ctx, req.Ref())
	}

	if by := OwnerOf(user); by == "" || by == req.LoadBalancer.Name {
		if err := allocator.DeleteProviderObject(ctx, k.Client, user); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s %s/%s still uses the address; check that it is being deleted, and that its provider is running",
		user.GetKind(), user.GetNamespace(), user.GetName()), nil
}

// addressRequest builds the allocator request for a provider object, which takes exactly one address and
// cannot share it. If the LoadBalancer's endpoint is an IP address, it requests that address.
func (k *Backend) addressRequest(req *backend.Request) ipam.Request {
	n := k.AllocationRequest(req)
	n.External = true
	n.ProxyPool = ""
	n.Settings = ipam.Settings{}
	n.Published = nil // They may come from a previous class, whose addresses the provider cannot serve.
	n.Families = n.Families[:min(len(n.Families), 1)]
	n.RequireAllFamilies = false

	e := endpointValue(translate.ForProvider(req.LoadBalancer, req.Tenant).Spec.Endpoint)
	if host, err := netip.ParseAddr(e.Host); err == nil {
		n.Addresses = []netip.Addr{host.Unmap()}
	}
	return n
}

// allocate allocates an address from the class's AddressPools for a provider object that is about to be
// created, which receives it in spec.address. If the provider chooses the address itself, allocate releases
// any earlier one instead. It returns a Problem if the object must not be created yet. The allocator enqueues
// the LoadBalancer when that changes.
func (k *Backend) allocate(ctx context.Context, req *backend.Request) (*diagnostic.Problem, error) {
	if !translate.ProviderUsesPools(req.LoadBalancer, req.Class) {
		return nil, k.Allocator.ReleaseExternal(ctx, req.Ref())
	}

	n := k.addressRequest(req)
	n.PoolsRequested = true // Replace the address of a previous object if the pools have changed.
	result, err := k.Allocator.Allocate(ctx, n)
	if err != nil || result.Reason == "" {
		return nil, err
	}
	return &diagnostic.Problem{Reason: result.Reason, Message: result.Message}, nil
}

// keepAddress keeps the address of the existing provider object o allocated, and adds any problems
// to its state. After a move or a restore of the hub, this recreates the Address object.
func (k *Backend) keepAddress(ctx context.Context, req *backend.Request, o *unstructured.Unstructured, state State) (State, error) {
	usesPools := translate.ProviderUsesPools(req.LoadBalancer, req.Class)
	held, holds := k.heldAddress(req.Ref())
	address := held.Address
	if !holds && usesPools {
		address = addressOf(o)
	}
	if !address.IsValid() {
		k.Allocator.RemoveWaiter(req.Ref())
		if usesPools {
			state.addressProblem = diagnostic.Problemf(clusterv1.ReasonAddressNotInPool,
				"the provider chose the address, because the class had no address pools at the time or the provider lacks spec.address; recreate the load balancer, or remove the class's addressPools")
		}
		return state, nil
	}

	n := k.addressRequest(req)
	if len(n.Addresses) > 0 && !slices.Contains(n.Addresses, address) {
		state.addressProblem = diagnostic.Problemf(clusterv1.ReasonNotSupported,
			"a provider's address cannot change from %s to %s; remove the request, or recreate the load balancer", address, n.Addresses[0])
	}
	n.Addresses = []netip.Addr{address}
	n.Published = n.Addresses
	n.Families = []ipam.Family{ipam.FamilyOf(address)}
	n.PoolsRequested = false
	result, err := k.Allocator.Allocate(ctx, n)
	if err != nil {
		return State{}, err
	}
	if err := k.recordUser(ctx, req, reference{o.GroupVersionKind().GroupKind(), o.GetName()}); err != nil {
		return State{}, err
	}

	switch {
	case len(result.Entries) == 0:
		state.unallocated = &diagnostic.Problem{Reason: result.Reason, Message: result.Message}
	case len(state.Addresses) > 0 && state.Addresses[0].Value != address.String():
		state.Reason = clusterv1.ReasonEndpointMismatch
		state.Message = fmt.Sprintf("the provider listens on %s instead of the allocated address %s; set spec.address of %s %s to %[2]s, or use a class without addressPools",
			state.Addresses[0].Value, address, o.GetKind(), o.GetName())
		state.Endpoint = clusterv1.Endpoint{}
	case result.Reason != "":
		state.addressProblem = &diagnostic.Problem{Reason: result.Reason, Message: result.Message}
	}
	return state, nil
}

// addressOf returns the spec.address of a provider object, or the zero Addr if it has no valid one.
func addressOf(o *unstructured.Unstructured) netip.Addr {
	text, _, _ := unstructured.NestedString(o.Object, "spec", "address")
	address, _ := netip.ParseAddr(text)
	return address.Unmap()
}
