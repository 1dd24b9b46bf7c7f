// Package status implements "fairlead status", which summarizes a hub and lists its problems.
//
// Start with Summarize, whose Overview the dashboard also shows.
package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Summarize turns the hub's objects into the overview of "fairlead status", with the most severe problems
// first. It omits the problems of other objects that only repeat the fault of a proxy.
func Summarize(o *inspect.Objects) Overview {
	failed := func(resource string) bool { return slices.Contains(o.Failed, resource) }
	v := Overview{Forbidden: slices.DeleteFunc(slices.Clone(o.Forbidden), failed)}
	for _, resource := range o.Failed {
		v.add(Problem{State: output.Waiting, Object: "hub", Message: "could not list " + resource + ", so this status is incomplete"})
	}
	if ev, dead := inspect.ManagerEvidence(o); dead {
		v.add(Problem{State: output.Broken, Object: "manager", Message: ev.Text + "; check that the manager is running"})
	} else if message, failing := inspect.ManagerWatches(o); failing {
		v.add(Problem{State: output.Broken, Object: "manager", Message: message, Fix: inspect.ManagerWatchesFix})
	}
	if s, found := inspect.ManagerPlacement(o); found {
		v.add(Problem{State: s.State, Object: "manager", Message: s.Message, Fix: s.Fix})
	}

	titles := titlesOf(o)
	faults := v.addProxies(o, titles)
	ownProblems := len(v.Problems)
	v.addPools(o)
	v.addClasses(o)
	v.addLoadBalancers(o)
	v.addRoutes(o, faults)
	v.addTenants(o)
	v.addTargetGroups(o, faults)
	v.addAddresses(o)
	v.addDNSRecords(o)
	v.addVersions(o)

	for i := range v.Problems {
		p := &v.Problems[i]
		p.Title = cmp.Or(p.Title, titles[p.Object])
	}
	v.Problems = append(v.Problems[:ownProblems], withoutRepetitions(v.Problems[ownProblems:], faults)...)
	slices.SortStableFunc(v.Problems, func(a, b Problem) int { return a.State.Compare(b.State) })
	v.Healthy = len(v.Problems) == 0 || !v.Problems[0].State.IsFailing()
	return v
}

func (v *Overview) add(p Problem) { v.Problems = append(v.Problems, p) }

// addCondition adds a Problem if c exists and its status differs from want.
func (v *Overview) addCondition(object string, c *metav1.Condition, want metav1.ConditionStatus, s output.State) {
	if c != nil && c.Status != want {
		v.add(Problem{State: s, Object: object, Reason: c.Reason, Message: c.Message, Since: &c.LastTransitionTime})
	}
}

// addPools adds a table row for each AddressPool, and a problem if the pool is not ready, is exhausted, or has
// trouble with its source of addresses (DHCP, IPAM or an external load balancer).
func (v *Overview) addPools(o *inspect.Objects) {
	for _, p := range o.Pools {
		v.Pools = append(v.Pools, PoolLine{p.Name, p.Status.Free, p.Status.Allocated, p.Status.Releasing, len(p.Status.Reserved)})
		c := inspect.CurrentCondition(p.Status.Conditions, v1alpha1.ConditionReady, p.Generation)
		v.addCondition("AddressPool "+p.Name, c, metav1.ConditionTrue, output.Broken)
		degraded := inspect.CurrentCondition(p.Status.Conditions, clusterv1.ConditionDegraded, p.Generation)
		// A pool stays Ready until its DHCP leases expire.
		if degraded != nil && degraded.Reason == v1alpha1.ReasonDHCPFailed && (c == nil || c.Reason != degraded.Reason) {
			v.addCondition("AddressPool "+p.Name, degraded, metav1.ConditionFalse, output.Warning)
		}
		if p.Spec.ExternalLoadBalancer != nil {
			v.addCondition("AddressPool "+p.Name, degraded, metav1.ConditionFalse, output.Warning)
		}
		if p.Spec.IPAM != nil {
			// The pool claims addresses on demand, so only Degraded tells whether it can get more.
			if degraded != nil && isIPAMReason(degraded.Reason) {
				v.addCondition("AddressPool "+p.Name, degraded, metav1.ConditionFalse, output.Warning)
			}
			continue
		}
		// A pool with a single address sets that address aside for one load balancer, and is meant to be full.
		isSingle := p.Status.Allocated+p.Status.Releasing == 1 && len(p.Status.Reserved) == 0
		if c != nil && c.Status == metav1.ConditionTrue && p.Status.Free == 0 && !isSingle {
			v.add(Problem{State: output.Warning, Object: "AddressPool " + p.Name, Reason: clusterv1.ReasonPoolExhausted,
				Message: fmt.Sprintf("no free addresses (%d allocated, %d being released)", p.Status.Allocated, p.Status.Releasing)})
		}
	}
	slices.SortFunc(v.Pools, func(a, b PoolLine) int { return cmp.Compare(a.Name, b.Name) })
}

func isIPAMReason(reason string) bool {
	switch reason {
	case clusterv1.ReasonPoolExhausted, clusterv1.ReasonIPAMFailed, v1alpha1.ReasonIPAMAddressConflict, v1alpha1.ReasonIPAMClaimLost:
		return true
	}
	return false
}

func (v *Overview) addClasses(o *inspect.Objects) {
	for _, c := range o.Classes {
		v.addCondition("LoadBalancerClass "+c.Name, inspect.CurrentCondition(c.Status.Conditions, v1alpha1.ConditionAccepted, c.Generation), metav1.ConditionTrue, output.Broken)
	}
}

// addLoadBalancers counts the LoadBalancers by state, and adds a table row for each. It adds a problem for each one
// that is not ready, is degraded, or is stuck in deletion.
func (v *Overview) addLoadBalancers(o *inspect.Objects) {
	for _, l := range o.LoadBalancers {
		v.Totals.Total++
		object := loadBalancerObject(l.Namespace, l.Name)
		line := LoadBalancerLine{Namespace: l.Namespace, Name: l.Name, Origin: l.Annotations[v1alpha1.AnnotationOrigin], Class: l.Spec.ClassName}
		var addresses []string
		for _, a := range l.Status.Addresses {
			addresses = append(addresses, a.Value)
		}
		line.Address = strings.Join(addresses, ",")
		line.AnnouncedBy = l.Status.AnnouncedBy

		ready := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionReady, l.Generation)
		switch degraded := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation); {
		case l.DeletionTimestamp != nil:
			v.Totals.Deleting++
			line.State, line.Reason = output.Waiting, clusterv1.ReasonDeleting
			if o.Now.Sub(l.DeletionTimestamp.Time) >= feedback.StuckDelay {
				message := fmt.Sprintf("the deletion is waiting for the finalizers %v; check the controllers that own them", l.Finalizers)
				if ready != nil && ready.Status != metav1.ConditionTrue {
					message = ready.Message
				}
				line.State = output.Broken
				v.add(Problem{State: output.Broken, Object: object, Reason: clusterv1.ReasonDeleting, Message: message, Since: l.DeletionTimestamp})
			}
		case ready == nil:
			v.Totals.Waiting++
			line.State, line.Reason = output.Waiting, clusterv1.ReasonPending
			v.add(Problem{State: output.Waiting, Object: object, Reason: clusterv1.ReasonPending, Message: fmt.Sprintf("the manager has not reconciled generation %d yet", l.Generation)})
		case ready.Status != metav1.ConditionTrue && clusterv1.IsTransient(ready.Reason):
			v.Totals.Waiting++
			line.State, line.Reason = output.Waiting, ready.Reason
			v.addCondition(object, ready, metav1.ConditionTrue, output.Waiting)
		case ready.Status != metav1.ConditionTrue:
			v.Totals.NotReady++
			line.State, line.Reason = output.Broken, ready.Reason
			v.addCondition(object, ready, metav1.ConditionTrue, output.Broken)
		default:
			v.Totals.Ready++
			line.State = output.OK
			if c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDNSResolvable, l.Generation); c != nil && c.Status != metav1.ConditionTrue {
				line.State, line.Reason = output.Warning, c.Reason
				v.addCondition(object, c, metav1.ConditionTrue, output.Warning)
			}
			if degraded == nil || degraded.Status != metav1.ConditionTrue {
				break
			}
			v.Totals.Degraded++
			line.State, line.Reason = output.Warning, degraded.Reason
			if degraded.Reason == clusterv1.ReasonNotServed || degraded.Reason == clusterv1.ReasonPartiallyServed || clusterv1.IsTrafficFailure(degraded.Reason) {
				line.State = output.Broken
			}
			v.addCondition(object, degraded, metav1.ConditionFalse, line.State)
		}
		v.Lines = append(v.Lines, line)
	}
	slices.SortFunc(v.Lines, func(a, b LoadBalancerLine) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
}

// addRoutes counts the Routes by state, and adds a row for each. A failing Route also gets a problem, unless a
// proxy's problem already explains the same failure of its LoadBalancer.
func (v *Overview) addRoutes(o *inspect.Objects, faults proxyFaults) {
	for _, r := range o.Routes {
		v.Routes.Total++
		c := inspect.RouteCondition(r)
		line := LoadBalancerLine{Namespace: r.Namespace, Name: r.Name, Origin: r.Annotations[v1alpha1.AnnotationOrigin], Class: r.Spec.ClassName, State: c.State}
		if len(r.Status.Addresses) > 0 {
			line.Address = r.Status.Addresses[0]
		}
		if c.State != output.OK {
			line.Reason = c.Reason
		}
		v.RouteLines = append(v.RouteLines, RouteLine{line, inspect.HostnamesOf(r)})
		switch {
		case c.State == output.Waiting:
			v.Routes.Waiting++
		case !meta.IsStatusConditionTrue(r.Status.Conditions, clusterv1.ConditionProgrammed):
			v.Routes.NotReady++
		case c.State != output.OK:
			v.Routes.Degraded++
			v.Routes.Ready++
		default:
			v.Routes.Ready++
			continue
		}

		if parent := o.ParentOf(r); faults.symptoms[symptom{loadBalancerObject(parent.Namespace, parent.Name), c.Reason}] {
			continue
		}
		object := inspect.DescribeRoute(r)
		v.add(Problem{State: line.State, Object: object, Reason: c.Reason, Message: c.Message, Fix: c.Fix, Since: c.Since})
	}
}

// addTenants adds a table row with the usage of each Tenant. It adds problems for a Tenant that is suspended, not
// ready or degraded, or whose agent or tunnel is disconnected.
func (v *Overview) addTenants(o *inspect.Objects) {
	active, targets := countTargets(o)
	lbs, addresses := map[string]int{}, map[string]int{}
	for _, l := range o.LoadBalancers {
		lbs[l.Namespace]++
	}
	for _, a := range o.Addresses {
		namespaces := map[string]bool{}
		for _, h := range a.Spec.Holders {
			if a.Spec.Phase == v1alpha1.AddressAllocated && !namespaces[h.Namespace] {
				namespaces[h.Namespace] = true
				addresses[h.Namespace]++
			}
		}
	}
	for _, t := range o.Tenants {
		n := t.NamespaceName()
		object := "Tenant " + t.Name
		if !t.InEffect() {
			n = "" // The objects in the namespace are not this Tenant's.
		}
		v.Tenants = append(v.Tenants, TenantLine{
			Name: t.Name, Namespace: t.NamespaceName(),
			Ready:         statusOf(t.Status.Conditions, v1alpha1.ConditionReady),
			Agent:         statusOf(t.Status.Conditions, v1alpha1.ConditionAgentConnected),
			AgentVersion:  t.Status.AgentVersion,
			Tunnel:        tunnelStatus(t),
			LoadBalancers: lbs[n], Addresses: addresses[n], Targets: fmt.Sprintf("%d/%d", active[n], targets[n]),
		})
		if t.Spec.Suspend && t.InEffect() {
			v.add(Problem{State: output.Warning, Object: object, Reason: clusterv1.ReasonSuspended, Message: "the Tenant is suspended, so its load balancers are not served"})
			continue
		}
		v.addCondition(object, inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionReady, t.Generation), metav1.ConditionTrue, output.Broken)
		v.addCondition(object, inspect.CurrentCondition(t.Status.Conditions, clusterv1.ConditionDegraded, t.Generation), metav1.ConditionFalse, output.Warning)
		v.addCondition(object, inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected, t.Generation), metav1.ConditionTrue, output.Warning)
		if s, found := inspect.TunnelStage(o, t); found && s.State != output.OK {
			v.add(Problem{State: s.State, Object: object, Reason: s.Reason, Message: s.Message, Since: s.Since, Fix: s.Fix})
		}
		v.addReplacement(o, t)
	}
	slices.SortFunc(v.Tenants, func(a, b TenantLine) int { return cmp.Compare(a.Name, b.Name) })
}

// addReplacement warns while a Tenant moves to another cluster, and names the objects that have not moved.
func (v *Overview) addReplacement(o *inspect.Objects, t *v1alpha1.Tenant) {
	// Only a rebind sets the annotation, so other Tenants cost nothing.
	if t.Annotations[v1alpha1.AnnotationClusterUID] == "" {
		return
	}

	p := Problem{State: output.Warning, Object: "Tenant " + t.Name}
	if remaining := inspect.ServedByPreviousCluster(o, t); len(remaining) > 0 {
		p.Reason = feedback.ReasonServedByPreviousCluster
		p.Message = fmt.Sprintf("its cluster is being replaced, and the previous one still serves %s, whose targets are no longer updated",
			output.Count(len(remaining), "object"))
		p.Affected = remaining
		p.Fix = fmt.Sprintf("For the causes, run fairlead replace %s --to-context NEW --dry-run.", t.Name)
	} else if t.Annotations[v1alpha1.AnnotationReplacement] != "" {
		p.Message = "all objects have moved to its new cluster, but the replacement is not finished"
		p.Fix = fmt.Sprintf("Run fairlead replace %s --from-context OLD --to-context NEW --finish.", t.Name)
	} else {
		return
	}
	v.add(p)
}

func (v *Overview) addVersions(o *inspect.Objects) {
	v.HubVersion = o.HubVersion()
	for _, u := range inspect.UnsupportedVersions(o) {
		v.add(Problem{State: output.Warning, Object: u.Object, Message: u.Message, Fix: u.Fix})
	}
}

func tunnelStatus(t *v1alpha1.Tenant) string {
	if !inspect.HasTunnel(t) {
		return ""
	}
	return statusOf(t.Status.Conditions, v1alpha1.ConditionTunnelConnected)
}

func statusOf(conditions []metav1.Condition, kind string) string {
	if c := meta.FindStatusCondition(conditions, kind); c != nil {
		return string(c.Status)
	}
	return string(metav1.ConditionUnknown)
}

// slowReleaseThreshold is how long an address release may take before `fairlead status` warns about
// it.
const slowReleaseThreshold = proxystate.LeaseTimeout

// addAddresses warns of each Address whose release has waited for proxies for at least slowReleaseThreshold.
func (v *Overview) addAddresses(o *inspect.Objects) {
	for _, a := range o.Addresses {
		if a.Spec.Phase != v1alpha1.AddressReleasing || a.Spec.ReleasingSince == nil || o.Now.Sub(a.Spec.ReleasingSince.Time) < slowReleaseThreshold {
			continue
		}
		if blockers := inspect.DescribeReleaseBlockers(o, a); blockers != "" {
			v.add(Problem{State: output.Warning, Object: "Address " + a.Name, Reason: clusterv1.ReasonReleaseBlocked, Message: "the address cannot be reused yet" + blockers, Since: a.Spec.ReleasingSince})
		}
	}
}

// addDNSRecords reports the DNSRecords that are not published or whose certificate is not ready. These are only
// warnings, because the load balancers still serve their addresses.
func (v *Overview) addDNSRecords(o *inspect.Objects) {
	for _, r := range o.DNSRecords {
		object := "DNSRecord " + r.Name
		published := inspect.CurrentCondition(r.Status.Conditions, v1alpha1.ConditionPublished, r.Generation)
		if published == nil {
			v.add(Problem{
				State:   output.Warning,
				Object:  object,
				Reason:  clusterv1.ReasonPending,
				Message: "the record is not published yet; if this persists, check DNSZone " + r.Spec.ZoneName + " and its controller",
			})
			continue
		}

		certificate := inspect.CurrentCondition(r.Status.Conditions, v1alpha1.ConditionCertificateReady, r.Generation)
		v.addCondition(object, published, metav1.ConditionTrue, output.Warning)
		v.addCondition(object, certificate, metav1.ConditionTrue, output.Warning)
	}
}
