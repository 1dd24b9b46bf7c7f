package allocator

import (
	"cmp"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Observe handles an add or update event for an Address.
func (k *Allocator) Observe(a *v1alpha1.Address) {
	k.mu.Lock()
	k.observe(a)
	if r := k.objects[a.Name]; r != nil && r.object.UID == a.UID && r.object.ResourceVersion == a.ResourceVersion {
		// Share the cache's copy instead of keeping the response to the allocator's own write.
		k.objects[a.Name] = &record{object: a, version: r.version}
	}
	k.unlockAndNotify()
}

// observe stores the Address in memory, unless the allocator has already seen a newer version or
// its deletion. The caller must hold k.mu.
func (k *Allocator) observe(a *v1alpha1.Address) {
	if _, ok := k.tombstones[a.UID]; ok {
		return
	}
	version, err := proxystate.ParseVersion(a.ResourceVersion)
	if err != nil {
		k.Logger.Error("ignoring Address with a non-numeric resource version", "address", a.Name, "err", err)
		return
	}
	if old := k.objects[a.Name]; old != nil {
		if seen, err := proxystate.ParseVersion(old.object.ResourceVersion); err == nil && version <= seen {
			return
		}
		if IsOrphaned(old.object) != IsOrphaned(a) {
			k.changedPools[a.Spec.Pool] = struct{}{}
		}
	} else if IsOrphaned(a) {
		k.changedPools[a.Spec.Pool] = struct{}{}
	}
	isNew := k.objects[a.Name] == nil
	// Record the new resource version even if the spec looks unchanged. Addresses have no status
	// updates, so the spec may have been changed and then changed back.
	k.objects[a.Name] = &record{a, version}
	if a.Spec.Phase == v1alpha1.AddressReleasing || IsOrphaned(a) {
		k.transient[a.Name] = k.objects[a.Name]
	} else {
		delete(k.transient, a.Name)
	}
	k.syncEntry(a)
	if k.allocations.ConsumeReservations(a.Name, isNew) {
		k.changedPools[a.Spec.Pool] = struct{}{}
	}
}

// syncEntry replaces the allocator's in-memory entry for an Address with the object's spec. It
// discards any changes to the entry that have not been written to the API server.
func (k *Allocator) syncEntry(a *v1alpha1.Address) {
	e, err := toEntry(a)
	if err != nil {
		k.Logger.Error("failed to parse Address", "address", a.Name, "err", err)
		return
	}
	before, had := k.allocations.Get(a.Name)
	delete(k.unwritten, a.Name)
	delete(k.adopted, a.Name)
	if had && before.Equal(e) {
		if before.Created.IsZero() {
			k.allocations.Set(e) // Only the creation time is new.
		}
		return
	}
	// The Address differs from the allocator's in-memory copy. Reconcile the LoadBalancers that use
	// the address in either version.
	k.put(e)
	k.dirty = true
	for _, h := range slices.Concat(before.Holders, e.Holders) {
		if !slices.Contains(k.toEnqueue, h.Ref) {
			k.toEnqueue = append(k.toEnqueue, h.Ref)
		}
	}
}

// Forget handles a delete event for an Address.
func (k *Allocator) Forget(a *v1alpha1.Address) {
	k.mu.Lock()
	delete(k.tombstones, a.UID)
	if deleted, ok := k.inFlight[a.Name]; ok {
		k.inFlight[a.Name] = append(deleted, a.UID)
	}
	if r := k.objects[a.Name]; r != nil && r.object.UID == a.UID {
		k.removeObject(a.Name)
	}
	k.unlockAndNotify()
}

// trackDeletions records the deletions of an Address in k.inFlight until stop is called. The response to an
// API request can arrive after the watch has reported the object's deletion. The caller must check
// k.inFlight before it stores the response, or it would bring the deleted Address back into memory. The
// caller must hold the lock k.stripe(name).
func (k *Allocator) trackDeletions(name string) (stop func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inFlight[name] = nil
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.inFlight, name)
	}
}

// removeObject forgets a deleted Address and enqueues the LoadBalancers that used it.
func (k *Allocator) removeObject(name string) {
	e, _ := k.allocations.Get(name)
	delete(k.objects, name)
	delete(k.transient, name)
	k.drop(name)
	for _, h := range e.Holders {
		k.toEnqueue = append(k.toEnqueue, h.Ref)
	}
}

// toEntry converts an Address to an in-memory allocation. It sorts the holders and their ports, so that
// entries can be compared.
func toEntry(a *v1alpha1.Address) (ipam.Entry, error) {
	address, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return ipam.Entry{}, err
	}
	e := ipam.Entry{
		Name: a.Name, Address: address.Unmap(), Pool: a.Spec.Pool, ProxyPool: a.Spec.ProxyPool, Phase: ipam.Phase(a.Spec.Phase),
		Created: a.CreationTimestamp.Time, Public: a.Spec.Public, External: a.Spec.External,
	}
	if w, err := ipam.ParseName(a.Name); err == nil {
		e.Port = w.Port
	}
	for _, h := range a.Spec.Holders {
		holder := ipam.Holder{Ref: ipam.Ref{Namespace: h.Namespace, Name: h.Name}}
		holder.Settings = ipam.Settings{ServiceNamespace: h.ServiceNamespace, Class: h.ClassName, SharingKey: h.SharingKey, SharingNamespaces: h.SharingNamespaces}
		for _, s := range h.Ports {
			p, err := ipam.ParsePort(s)
			if err != nil {
				return ipam.Entry{}, err
			}
			holder.Ports = append(holder.Ports, p)
		}
		for _, s := range h.Replaces {
			if replaced, err := netip.ParseAddr(s); err == nil {
				holder.Settings.Replaces = append(holder.Settings.Replaces, replaced)
			}
		}
		holder.Ports = ipam.SortPorts(holder.Ports)
		e.Holders = append(e.Holders, holder)
	}
	slices.SortFunc(e.Holders, func(a, b ipam.Holder) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return e, nil
}

// toSpec converts an in-memory allocation to an AddressSpec. since is the Address's current
// spec.releasingSince, or nil.
func toSpec(e ipam.Entry, since *metav1.Time) v1alpha1.AddressSpec {
	s := v1alpha1.AddressSpec{Address: e.Address.String(), Pool: e.Pool, ProxyPool: e.ProxyPool, Phase: v1alpha1.AddressPhase(e.Phase)}
	for _, h := range e.Holders {
		holder := v1alpha1.Holder{
			Namespace: h.Namespace, Name: h.Name, ServiceNamespace: h.Settings.ServiceNamespace, ClassName: h.Settings.Class,
			SharingKey: h.Settings.SharingKey, SharingNamespaces: slices.Clone(h.Settings.SharingNamespaces),
		}
		for _, p := range h.Ports {
			holder.Ports = append(holder.Ports, p.String())
		}
		for _, replaced := range h.Settings.Replaces {
			holder.Replaces = append(holder.Replaces, replaced.String())
		}
		s.Holders = append(s.Holders, holder)
	}
	if e.Phase == ipam.Releasing {
		if since == nil {
			t := metav1.NewTime(now())
			s.ReleasingSince = &t
		} else {
			s.ReleasingSince = since
		}
	}
	return s
}

// PortsOf converts a LoadBalancer's ports to sorted ipam ports. The protocol defaults to TCP.
func PortsOf(ports []clusterv1.Port) []ipam.Port {
	out := make([]ipam.Port, 0, len(ports))
	for _, p := range ports {
		out = append(out, ipam.Port{Protocol: string(cmp.Or(p.Protocol, clusterv1.ProtocolTCP)), Number: p.Port})
	}
	return ipam.SortPorts(out)
}
