package explain

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// ParseAddress parses an IP address or the name of an Address object.
func ParseAddress(s string) (netip.Addr, error) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		return a.Unmap(), nil
	}
	if w, err := ipam.ParseName(s); err == nil {
		return w.Address, nil
	}
	return netip.Addr{}, fmt.Errorf("%q is neither an IP address nor the name of an Address object", s)
}

// Address reports the allocation of an address, the proxies that serve it and pending
// requests for it. If the user cannot list Addresses, it reports only on the LoadBalancers in o.
func Address(o *inspect.Objects, a netip.Addr) Explanation {
	return explainAddress(o, a.String(), privateAddress(o, a))
}

// explainAddress builds the result of "fairlead explain address": the pool, the allocation, the holders and the
// proxies of a. name is what the user asked for, which can be a public IP address or hostname that leads to a.
func explainAddress(o *inspect.Objects, name string, a netip.Addr) Explanation {
	e := Explanation{Kind: kindAddress, Subject: "Address " + name, Now: o.Now}
	if o.IsForbidden("addresses") {
		e.Stages = append(e.Stages, ownerStage(o, a))
		e.conclude()
		return e
	}
	entry := allocationFor(o, a)
	if l := findDelegatedOwner(o, a); entry == nil && l != nil {
		by := o.DescribeBackend(l).Owner
		e.Stages = append(e.Stages, output.Stage{Name: "assigned", State: output.OK, Message: "the address was assigned to LoadBalancer " + l.Namespace + "/" + l.Name + " by " + by + ", not from an AddressPool"}, programmedStage(o, l))
		e.conclude()
		return e
	}
	e.Stages = append(e.Stages, poolStage(o, a), allocationStage(o, a, entry))
	if entry == nil || entry.Spec.Phase != v1alpha1.AddressAllocated {
		e.Stages = append(e.Stages, skippedStages("holders", "proxies")...)
	} else {
		e.Stages = append(e.Stages, holdersStage(o, entry), servingStage(o, a, entry))
	}
	if desired, any := waitingStage(o, a); any {
		e.Stages = append(e.Stages, desired)
	}
	e.conclude()
	return e
}

// allocationFor returns the Address object for an IP address, or nil. If each port has its own
// Address object, it combines them into one, preferring those in phase Allocated.
func allocationFor(o *inspect.Objects, a netip.Addr) *v1alpha1.Address {
	var found []*v1alpha1.Address
	for _, x := range o.Addresses {
		if sameAddress(x.Spec.Address, a) || coversHostAddress(o, x, a) {
			found = append(found, x)
		}
	}
	if len(found) == 0 {
		return nil
	}
	first := found[0]
	if i := slices.IndexFunc(found, func(x *v1alpha1.Address) bool { return x.Spec.Phase == v1alpha1.AddressAllocated }); i >= 0 {
		first = found[i]
	}
	if len(found) == 1 {
		return first
	}
	all := first.DeepCopy()
	all.Spec.Holders = nil
	for _, x := range found {
		if x.Spec.Phase != first.Spec.Phase {
			continue
		}
		for _, h := range x.Spec.Holders {
			i := slices.IndexFunc(all.Spec.Holders, func(y v1alpha1.Holder) bool { return y.Namespace == h.Namespace && y.Name == h.Name })
			if i < 0 {
				all.Spec.Holders = append(all.Spec.Holders, *h.DeepCopy())
				continue
			}
			all.Spec.Holders[i].Ports = append(all.Spec.Holders[i].Ports, h.Ports...)
		}
	}
	return all
}

// coversHostAddress reports whether x allocates a port on all hosts of a proxy pool, and one of
// those hosts has the given IP address.
func coversHostAddress(o *inspect.Objects, x *v1alpha1.Address, a netip.Addr) bool {
	at, err := netip.ParseAddr(x.Spec.Address)
	return err == nil && at.IsUnspecified() && at.Is4() == a.Is4() && isHostAddress(o, x.Spec.ProxyPool, a)
}

// isHostAddress reports whether a belongs to a host in the proxy pool.
func isHostAddress(o *inspect.Objects, pool string, a netip.Addr) bool {
	return slices.ContainsFunc(o.Proxies, func(p *v1alpha1.Proxy) bool {
		return p.Spec.Pool == pool && slices.ContainsFunc(p.Spec.Addresses, func(s string) bool { return sameAddress(s, a) })
	})
}

func sameAddress(s string, a netip.Addr) bool {
	x, err := netip.ParseAddr(s)
	return err == nil && x.Unmap() == a
}

// ownerStage finds the LoadBalancer that has or requests the address, for users who cannot list
// Address objects.
func ownerStage(o *inspect.Objects, a netip.Addr) output.Stage {
	r := output.Stage{Name: "owner", State: output.Broken, Message: "no LoadBalancer that you can read has or requests this address"}
	r.Fix = "List your LoadBalancers with: kubectl get lb"
	for _, l := range o.LoadBalancers {
		name := "LoadBalancer " + l.Namespace + "/" + l.Name
		if origin, ok := hubname.ServiceOf(l); ok {
			name += ", created for Service " + origin.String() + ","
		}
		if slices.ContainsFunc(l.Status.Addresses, func(x clusterv1.LoadBalancerAddress) bool { return sameAddress(x.Value, a) }) {
			r = output.Stage{Name: "owner", State: output.OK, Message: name + " has this address"}
			if c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation); c == nil || c.Status != "True" {
				r.State, r.Reason = output.Waiting, clusterv1.ReasonPending
				if c != nil {
					r.Reason, r.Message = c.Reason, r.Message+": "+c.Message
				}
			}
			return r
		}
		if requestsAddress(l, a) {
			r.Message, r.Fix = name+" requests this address", ""
			if c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionAddressAllocated, l.Generation); c != nil {
				r.Reason, r.Message, r.Since = c.Reason, r.Message+": "+c.Message, &c.LastTransitionTime
			} else {
				r.State, r.Reason = output.Waiting, clusterv1.ReasonPending
			}
		}
	}
	return r
}

func requestsAddress(l *clusterv1.LoadBalancer, a netip.Addr) bool {
	return slices.ContainsFunc(l.Spec.Addresses, func(s string) bool { return sameAddress(s, a) })
}

// poolStage reports, for "explain address", which AddressPool contains a and whether a is reserved for a former
// holder. If several pools contain it, the stage shows the oldest and warns of the overlap.
func poolStage(o *inspect.Objects, a netip.Addr) output.Stage {
	r := output.Stage{Name: "pool", State: output.Broken, Reason: clusterv1.ReasonAddressNotInPool}
	if o.IsForbidden("addresspools") {
		return output.Stage{Name: "pool", State: output.Skipped, Message: o.Cannot("list AddressPools")}
	}
	entry := allocationFor(o, a)
	var pools []*v1alpha1.AddressPool
	for _, p := range o.Pools {
		if slices.ContainsFunc(p.Spec.Ranges, func(s string) bool { x, err := ipam.ParseRange(s); return err == nil && x.Contains(a) }) ||
			slices.ContainsFunc(p.Status.Leases, func(l v1alpha1.DHCPLease) bool { return l.Address == a.String() }) ||
			p.Spec.IPAM != nil && entry != nil && entry.Spec.Pool == p.Name ||
			p.Spec.ProxyHosts != nil && isHostAddress(o, p.Spec.ProxyHosts.Pool, a) {
			pools = append(pools, p)
		}
	}
	if len(pools) == 0 {
		r.Message, r.Fix = "no AddressPool contains this address", "To make the address available, add it to spec.ranges of an AddressPool."
		return r
	}
	p := slices.MinFunc(pools, tenancy.CompareAge[*v1alpha1.AddressPool])
	r.State, r.Reason, r.Message = output.OK, "", fmt.Sprintf("the address is in pool %s: %d free, %d allocated, %d being released", p.Name, p.Status.Free, p.Status.Allocated, p.Status.Releasing)
	if c := inspect.CurrentCondition(p.Status.Conditions, v1alpha1.ConditionReady, p.Generation); c != nil && c.Status != "True" {
		// An AddressPool that is not ready is only a warning, because allocated addresses keep working.
		r.State, r.Reason, r.Since = output.Warning, c.Reason, &c.LastTransitionTime
		r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: c.Message})
	}
	for _, x := range p.Status.Reserved {
		if sameAddress(x.Address, a) {
			text := fmt.Sprintf("%s is reserved for LoadBalancer %s/%s until %s",
				cmp.Or(x.Port, "the address"), x.Namespace, x.Name, x.Until.UTC().Format(time.RFC3339))
			r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: text})
		}
	}
	for _, other := range pools {
		if other != p && other.Spec.ProxyHosts == nil {
			r.State, r.Reason = output.Warning, v1alpha1.ReasonRangesOverlap
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("AddressPool %s also contains this address; remove the overlap", other.Name)})
		}
	}
	return r
}

// allocationStage reports whether the address is allocated. entry is its Address object, or nil. If it is not,
// the stage also lists the proxies that still serve it although the hub has no record of that allocation.
func allocationStage(o *inspect.Objects, a netip.Addr, entry *v1alpha1.Address) output.Stage {
	r := output.Stage{Name: "allocation", State: output.Broken}
	if entry == nil || entry.Spec.Phase != v1alpha1.AddressAllocated {
		for _, v := range inspect.ProxyViews(o, "") {
			r.Evidence = append(r.Evidence, claimEvidence(v, a)...)
		}
	}
	switch {
	case entry == nil:
		r.Message = "the address is not allocated to any LoadBalancer"
		r.Fix = "To request the address, set spec.addresses on a LoadBalancer, or annotate a Service with " + v1alpha1.AnnotationAddresses + ": " + a.String()
		if len(r.Evidence) > 0 {
			r.Fix = "To keep the address, recreate its LoadBalancer in this hub. Otherwise, take the listed proxy out of service by setting spec.fenced on its Proxy object."
		}
	case entry.Spec.Phase == v1alpha1.AddressReleasing:
		r.State, r.Reason, r.Since = output.Waiting, clusterv1.ReasonPending, entry.Spec.ReleasingSince
		r.Message = "the address is being released by " + holderNames(entry) + inspect.DescribeReleaseBlockers(o, entry)
		if inspect.DescribeReleaseBlockers(o, entry) != "" {
			r.Fix = "Check the listed proxies with: fairlead explain proxy NAME"
		}
	case entry.Spec.Phase == v1alpha1.AddressMoved:
		r.Message = "the address stays reserved for a LoadBalancer that was migrated to another hub: " + holderNames(entry)
		r.Fix = "When the other hub no longer serves the address, run: kubectl delete address " + entry.Name
	default:
		r.State, r.Message = output.OK, "the address is allocated to "+holderNames(entry)
		r.Evidence = publicEvidence(entry)
		if until, ok := retainedUntil(entry); ok {
			r.State, r.Reason = output.Warning, v1alpha1.ReasonHolderMissing
			r.Message += fmt.Sprintf(", which no longer exists; the address is retained until %s. Recreate the LoadBalancer, or release the address sooner by editing the annotation %s on Address %s", until, v1alpha1.AnnotationRetainUntil, entry.Name)
		}
	}
	return r
}

func holderNames(entry *v1alpha1.Address) string {
	var names []string
	for _, h := range entry.Spec.Holders {
		names = append(names, strings.TrimSpace(h.Namespace+"/"+h.Name+" "+strings.Join(h.Ports, ",")))
	}
	if len(names) == 0 {
		return "<none>"
	}
	return diagnostic.List(names, output.MaxListedNames)
}

// holdersStage reports whether each LoadBalancer that holds the address is programmed.
func holdersStage(o *inspect.Objects, entry *v1alpha1.Address) output.Stage {
	r := output.Stage{Name: "holders", State: output.OK, Message: output.Count(len(entry.Spec.Holders), "LoadBalancer")}
	for _, h := range entry.Spec.Holders {
		i := slices.IndexFunc(o.LoadBalancers, func(l *clusterv1.LoadBalancer) bool { return l.Namespace == h.Namespace && l.Name == h.Name })
		if i < 0 {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("the hub has no LoadBalancer %s/%s", h.Namespace, h.Name)})
			r.State = output.Worse(r.State, output.Warning)
			continue
		}
		x := programmedStage(o, o.LoadBalancers[i])
		name := h.Namespace + "/" + h.Name
		if origin, ok := hubname.ServiceOf(o.LoadBalancers[i]); ok {
			name += " (Service " + origin.String() + ")"
		}
		text := x.Message
		if x.State != output.OK && x.Reason != "" {
			text = x.Reason + ": " + text
		}
		r.Evidence = append(r.Evidence, output.Evidence{State: x.State, Text: name + ": programmed " + text, Since: x.Since})
		r.State = output.Worse(r.State, x.State)
		if x.State.IsFailing() && r.Reason == "" {
			r.Reason = x.Reason
		}
	}
	return r
}

// affectsHolder reports whether a proxy's fault concerns a LoadBalancer that holds the address.
func affectsHolder(o *inspect.Objects, health *inspect.ProxyHealth, entry *v1alpha1.Address) bool {
	return slices.ContainsFunc(entry.Spec.Holders, func(h v1alpha1.Holder) bool {
		l := o.LoadBalancer(h.Namespace, h.Name)
		return l != nil && health.Affects(l)
	})
}

// servingStage reports the state of each proxy that should serve the address.
func servingStage(o *inspect.Objects, a netip.Addr, entry *v1alpha1.Address) output.Stage {
	r := output.Stage{Name: "proxies", State: output.OK}
	if o.IsForbidden("proxies") || o.IsForbidden("leases") {
		return output.Stage{Name: "proxies", State: output.Skipped, Message: o.Cannot("read proxy status")}
	}
	serving := 0
	for _, v := range inspect.ProxyViews(o, entry.Spec.ProxyPool) {
		state, text, since := inspect.ProxyState(o, v)
		if state == output.OK || state == output.Warning || inspect.ForwardsDespiteFault(v) {
			serving++
		}
		if h := inspect.HealthOf(o, v); affectsHolder(o, h, entry) {
			r.Reason = reasonProxyFault
			state, text, since = h.State, h.Text(), h.Since
		}
		r.Evidence = append(r.Evidence, output.Evidence{State: state, Text: v.Name + ": " + text, Since: since})
		r.Evidence = append(r.Evidence, conflictEvidence(v, a, entry)...)
	}
	switch {
	case serving == 0:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoProxies, "proxy pool "+entry.Spec.ProxyPool+" has no live proxy"
	case slices.ContainsFunc(r.Evidence, func(e output.Evidence) bool { return e.State == output.Broken || e.State == output.Warning }):
		r.State, r.Message = output.Warning, "the address is served "+onProxies(serving)+" in pool "+entry.Spec.ProxyPool
	default:
		r.Message = "the address is served " + onProxies(serving) + " in pool " + entry.Spec.ProxyPool
	}
	return r
}

// conflictEvidence returns the faults of proxy v for "fairlead explain address": the ports that it rejected for
// the LoadBalancers that hold a, and any use of a that the hub has no record of. entry is the Address object
// for a.
func conflictEvidence(v *proxystate.Proxy, a netip.Addr, entry *v1alpha1.Address) []output.Evidence {
	out := claimEvidence(v, a)
	for namespace, report := range v.Reports {
		for _, f := range report.Rejected {
			if slices.ContainsFunc(entry.Spec.Holders, func(h v1alpha1.Holder) bool { return h.Namespace == namespace && h.Name == f.LoadBalancer }) {
				out = append(out, output.Evidence{State: output.Broken, Text: fmt.Sprintf("proxy %s rejected %s of LoadBalancer %s/%s: %s: %s", v.Name, portName(&f), namespace, f.LoadBalancer, f.Problem.Reason, f.Problem.Message)})
			}
		}
	}
	slices.SortFunc(out, func(a, b output.Evidence) int { return cmp.Compare(a.Text, b.Text) })
	return out
}

// claimEvidence lists the LoadBalancers for which proxy v still serves address a although the hub
// has no record of that allocation, for example after a restore. The proxy reports each as a claim,
// which names the missing Address object. That name stands for an IP address, one of its ports, or
// a port on all hosts of a proxy pool (ipam.Key.Hosts). The last kind matches if a is one of the
// proxy's own addresses.
func claimEvidence(v *proxystate.Proxy, a netip.Addr) []output.Evidence {
	var out []output.Evidence
	add := func(namespace string, s v1alpha1.AddressClaim) {
		if is, err := ipam.ParseName(s.Address); err == nil && (is.Address == a || is.Hosts == v.Pool && is.Address.Is4() == a.Is4() && slices.Contains(v.Addresses, a)) {
			out = append(out, output.Evidence{State: output.Broken, Text: fmt.Sprintf("proxy %s serves the address for %s/%s, but the hub has no record of that allocation; to take the proxy out of service, set spec.fenced on its Proxy object", v.Name, namespace, s.LoadBalancer)})
		}
	}
	for _, namespace := range slices.Sorted(maps.Keys(v.Reports)) {
		for _, s := range v.Reports[namespace].AddressClaims {
			add(namespace, s)
		}
		// Claims for namespaces that the hub has lost are in the report of the system namespace.
		if namespace != v1alpha1.SystemNamespace {
			continue
		}
		for _, s := range v.Reports[namespace].OrphanedAddressClaims {
			add(s.Namespace, s.AddressClaim)
		}
	}
	return out
}

// waitingStage lists the LoadBalancers that are waiting for the address. It returns false if there
// are none.
func waitingStage(o *inspect.Objects, a netip.Addr) (output.Stage, bool) {
	r := output.Stage{Name: "waiting", State: output.Warning}
	for _, l := range o.LoadBalancers {
		requests := slices.ContainsFunc(l.Spec.Addresses, func(text string) bool {
			requested, err := netip.ParseAddr(text)
			return err == nil && privateAddress(o, requested.Unmap()) == a
		})
		if !requests || allocatedAddresses(o, l)[a.String()] || l.DeletionTimestamp != nil {
			continue
		}
		text, since := fmt.Sprintf("%s/%s requests this address", l.Namespace, l.Name), &l.CreationTimestamp
		if c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionAddressAllocated, l.Generation); c != nil && c.Status != "True" {
			r.Reason = cmp.Or(r.Reason, c.Reason)
			text, since = text+": "+c.Reason+": "+c.Message, &c.LastTransitionTime
		}
		r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: text, Since: since})
	}
	r.Message = fmt.Sprintf("%s is waiting for this address", output.Count(len(r.Evidence), "LoadBalancer"))
	if len(r.Evidence) > 1 {
		r.Message = fmt.Sprintf("%s are waiting for this address", output.Count(len(r.Evidence), "LoadBalancer"))
	}
	return r, len(r.Evidence) > 0
}
