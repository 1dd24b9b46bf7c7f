// Package explain implements "fairlead explain", which checks each stage that an object needs to
// serve traffic. It also traces the paths that the dashboard draws.
//
// Start with Service in explain.go. Each such function turns inspect.Objects into an Explanation: a list of stages,
// such as "accepted", "address" and "targets". A stage is one line of the output, and its evidence is the details
// below that line. The first failing stage carries the suggested fix.
package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Service diagnoses a Service in a tenant cluster. namespace is the Tenant's namespace in
// the hub.
func Service(o *inspect.Objects, namespace string, key types.NamespacedName) Explanation {
	e := Explanation{Kind: inspect.KindService, Subject: "Service " + key.String(), Now: o.Now}
	if t := o.TenantOf(namespace); t != nil {
		e.Subject += " of Tenant " + t.Name
	}
	s := serviceStage(o, key)
	if svc := findService(o, key); svc != nil {
		e.addEvents(eventsOf(o, inspect.KindService, svc))
		if slices.Contains(o.EventsForbidden, inspect.KindService) {
			e.EventsForbidden = append(e.EventsForbidden, inspect.KindService+" "+key.String())
		}
	}
	if o.HubUnread != "" {
		return e.withoutHub(o, s, reportedServiceStage(findService(o, key)))
	}
	e.Stages = append(e.Stages, s)
	e.Stages = append(e.Stages, tenantStages(o, namespace)...)
	l := findLoadBalancerFor(o, namespace, key)
	if l == nil {
		e.Stages = append(e.Stages, noLoadBalancerStage(o, namespace, key))
		e.Stages = append(e.Stages, skippedStages("class", "address", "programmed", "targets")...)
	} else {
		e.Stages = append(e.Stages, loadBalancerStages(o, l)...)
		e.addEvents(eventsOf(o, inspect.KindLoadBalancer, l))
	}
	if o.Services != nil {
		e.Stages = append(e.Stages, publishedStage(o, namespace, key, l))
	}
	e.conclude()
	return e
}

// LoadBalancer diagnoses a LoadBalancer. For a LoadBalancer in a management cluster, hub
// optionally holds the objects of the remote hub that serves it.
func LoadBalancer(o *inspect.Objects, key types.NamespacedName, hub *RemoteHub) Explanation {
	e := Explanation{Kind: inspect.KindLoadBalancer, Subject: "LoadBalancer " + key.String(), Now: o.Now}
	i := slices.IndexFunc(o.LoadBalancers, func(l *clusterv1.LoadBalancer) bool {
		return l.Namespace == key.Namespace && l.Name == key.Name
	})
	mirrored := i >= 0 && isMirrored(o.LoadBalancers[i])
	if !mirrored {
		e.Stages = append(e.Stages, tenantStages(o, key.Namespace)...)
	}
	if i < 0 {
		e.Stages = append(e.Stages, output.Stage{
			Name:    "accepted",
			State:   output.Broken,
			Message: "there is no LoadBalancer " + key.String(),
			Fix:     "List LoadBalancers with: kubectl get lb -A",
		})
	} else {
		l := o.LoadBalancers[i]
		if origin, ok := hubname.ServiceOf(l); ok {
			// Its events are recorded on the Service, so the hub's events need not be readable.
			e.Subject += ", created for Service " + origin.String()
		} else if slices.Contains(o.EventsForbidden, inspect.KindLoadBalancer) {
			e.EventsForbidden = append(e.EventsForbidden, inspect.KindLoadBalancer+" "+key.String())
		}
		if mirrored {
			e.Stages = append(e.Stages, mirroredStages(l, hub)...)
		} else {
			e.Stages = append(e.Stages, loadBalancerStages(o, l)...)
		}
		e.addEvents(eventsOf(o, inspect.KindLoadBalancer, l))
	}
	e.conclude()
	return e
}

func findLoadBalancerFor(o *inspect.Objects, namespace string, key types.NamespacedName) *clusterv1.LoadBalancer {
	for _, l := range o.LoadBalancers {
		if origin, ok := hubname.ServiceOf(l); ok && l.Namespace == namespace && origin == key {
			return l
		}
	}
	return nil
}

func skippedStages(names ...string) []output.Stage {
	var out []output.Stage
	for _, n := range names {
		out = append(out, output.Stage{Name: n, State: output.Skipped})
	}
	return out
}

func findService(o *inspect.Objects, key types.NamespacedName) *corev1.Service {
	for _, s := range o.Services {
		if client.ObjectKeyFromObject(s) == key {
			return s
		}
	}
	return nil
}

// serviceStage checks that the Service exists in the tenant cluster, and that its type and class ask for a Fairlead
// load balancer. It is the first stage of "fairlead explain service".
func serviceStage(o *inspect.Objects, key types.NamespacedName) output.Stage {
	r := output.Stage{Name: "service", State: output.Broken}
	s := findService(o, key)
	switch {
	case o.Services == nil:
		r.State = output.Skipped
		r.Message = "the Service was not inspected; pass --tenant-context to read it from the tenant cluster"
	case s == nil:
		r.Message = "the tenant cluster has no Service " + key.String()
		r.Fix = "Create the Service, or check its name with: kubectl get services -A"
	case s.DeletionTimestamp != nil:
		r.Reason, r.Message, r.Since = clusterv1.ReasonDeleting, "the Service is being deleted", s.DeletionTimestamp
	default:
		filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
		class, ours := filter.Class(s)
		switch {
		case !ours && s.Spec.Type == corev1.ServiceTypeNodePort:
			r.Message = "the Service has type NodePort, so it needs an annotation to get a load balancer"
			r.Fix = "Set the annotation " + v1alpha1.AnnotationExposeNodePort + " to \"true\", or spec.type to LoadBalancer."
			return r
		case !ours && s.Spec.Type != corev1.ServiceTypeLoadBalancer:
			r.Message = fmt.Sprintf("the Service has type %s, so it gets no load balancer", s.Spec.Type)
			r.Fix = "Set spec.type to LoadBalancer."
			return r
		case !ours:
			r.State = output.Warning
			r.Message = fmt.Sprintf("spec.loadBalancerClass is %q; the agent handles the Service only if "+
				"the part before the slash equals the agent's --class-prefix", *s.Spec.LoadBalancerClass)
			return r
		}
		r.State, r.Message = output.OK, fmt.Sprintf("type %s, %s", s.Spec.Type, output.Count(len(s.Spec.Ports), "port"))
		if class != "" {
			r.Message += ", class " + class
		}
		c := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed)
		if c != nil && c.Status == metav1.ConditionTrue && c.Reason != clusterv1.ReasonProgrammed {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: c.Reason + ": " + c.Message})
		}
	}
	return r
}

// tenantStages checks the Tenant and, if it has one, its tunnel.
func tenantStages(o *inspect.Objects, namespace string) []output.Stage {
	stages := []output.Stage{tenantStage(o, namespace)}
	if s, found := inspect.TunnelStage(o, o.TenantOf(namespace)); found {
		stages = append(stages, s)
	}
	return stages
}

// tenantStage checks that the Tenant is ready and its agent is connected.
func tenantStage(o *inspect.Objects, namespace string) output.Stage {
	r := output.Stage{Name: "tenant", State: output.OK}
	t := o.TenantOf(namespace)
	switch {
	case t == nil && o.IsForbidden("tenants"):
		r.State, r.Message = output.Skipped, o.Cannot("list Tenants")
		return r
	case t == nil:
		r.Message = fmt.Sprintf("namespace %s does not belong to a Tenant, so there is no Tenant to check", namespace)
		return r
	case t.Spec.Suspend:
		r.State = output.Broken
		r.Reason = clusterv1.ReasonSuspended
		r.Message = fmt.Sprintf("Tenant %s is suspended, so its load balancers are not served", t.Name)
		return r
	}
	r.Message = t.Name
	ready := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionReady, t.Generation)
	if ready != nil && ready.Status != metav1.ConditionTrue {
		r.FromCondition(ready, output.Broken)
		return r
	}
	c := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected, t.Generation)
	degraded := inspect.CurrentCondition(t.Status.Conditions, clusterv1.ConditionDegraded, t.Generation)
	switch {
	case c == nil:
		r.State, r.Message = output.Warning, t.Name+": the manager has not reported the agent's status yet"
	case c.Status != metav1.ConditionTrue:
		// This is only a warning, because existing load balancers keep working without the agent.
		r.FromCondition(c, output.Warning)
	case degraded != nil && degraded.Reason == watchhealth.ReasonWatchFailing:
		r.State, r.Reason, r.Message = output.Warning, degraded.Reason, degraded.Message
		r.Since = &degraded.LastTransitionTime
	default:
		r.Message += ", agent connected"
		if ago, ok := o.LeaseAge(o.Lease(namespace, v1alpha1.AgentLease)); ok {
			r.Message += fmt.Sprintf(" (Lease renewed %s ago)", output.FormatDuration(ago))
		}
	}
	return r
}

// noLoadBalancerStage explains why the hub has no LoadBalancer for a Service.
func noLoadBalancerStage(o *inspect.Objects, namespace string, key types.NamespacedName) output.Stage {
	r := output.Stage{
		Name:    "accepted",
		State:   output.Broken,
		Message: fmt.Sprintf("hub namespace %s has no LoadBalancer for Service %s", namespace, key),
	}
	s, t := findService(o, key), o.TenantOf(namespace)
	r.Fix = "Check that the Service exists with type LoadBalancer and that the agent is running. " +
		"Look for errors in the Service's events and the agent's logs."
	if t != nil {
		c := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected, t.Generation)
		if c != nil && c.Status != metav1.ConditionTrue {
			r.Reason, r.Fix = c.Reason, output.Fix(c.Reason)
		}
	}
	if s != nil {
		if c := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed); c != nil {
			r.Reason, r.Fix = c.Reason, cmp.Or(output.Fix(c.Reason), r.Fix)
			r.Evidence = append(r.Evidence, output.Evidence{
				State: output.Broken,
				Text:  "Service condition: " + c.Message,
				Since: &c.LastTransitionTime,
			})
		} else if len(s.Status.LoadBalancer.Ingress) > 0 && r.Reason == "" {
			r.Fix = "Another load balancer has assigned the Service's address. To move it to Fairlead, see docs/guides/trial.md."
		}
	}
	return r
}

// loadBalancerStages checks the spec, class, address, proxies and targets of l, in that order. Each stage is
// one line of "fairlead explain". After a rejected spec or a missing address, the later stages are shown as
// skipped, so that the output points to the first cause.
func loadBalancerStages(o *inspect.Objects, l *clusterv1.LoadBalancer) []output.Stage {
	accepted := acceptedStage(o, l)
	stages := append([]output.Stage{accepted}, previousClusterStages(o, l)...)
	if held, is := retainedStage(o, l); is {
		stages = append(stages, held)
	}
	stages = append(stages, classStage(o, l))
	if accepted.State.IsFailing() {
		return append(stages, skippedStages("address", "programmed", "targets")...)
	}
	address := addressStage(o, l)
	stages = append(stages, address)
	if address.State.IsFailing() {
		return append(stages, skippedStages("programmed", "targets")...)
	}
	stages = append(append(stages, programmedStage(o, l)), machinesStages(l)...)
	c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDNSResolvable, l.Generation)
	if c != nil && c.Status != metav1.ConditionTrue {
		dns := output.Stage{Name: "dns"}
		dns.FromCondition(c, output.Warning) // Clients may use another resolver than the manager.
		stages = append(stages, dns)
	}
	if translate.HasHTTPPorts(l) {
		stages = append(stages, routesStage(o, l))
	}
	if !translate.HasTargets(l) {
		return stages
	}
	return append(stages, withTrafficFailure(targetsStage(o, l), l)...)
}

// previousClusterStages returns a warning if a LoadBalancer or Route still leads to its Tenant's previous cluster.
func previousClusterStages(o *inspect.Objects, object client.Object) []output.Stage {
	if !inspect.PreviousClusterFilter(o, o.TenantOf(object.GetNamespace()))(object) {
		return nil
	}
	return []output.Stage{{
		Name:    "cluster",
		State:   output.Warning,
		Reason:  feedback.ReasonServedByPreviousCluster,
		Message: "the Tenant's previous cluster still gets the traffic, and its targets are no longer updated",
		Fix:     output.Fix(feedback.ReasonServedByPreviousCluster),
	}}
}

// acceptedStage reports the LoadBalancer's Accepted condition. If the condition is missing or
// stale, the stage waits for the manager.
func acceptedStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "accepted", State: output.OK}
	if l.DeletionTimestamp != nil {
		r.State = output.Broken
		r.Reason = clusterv1.ReasonDeleting
		r.Message = "the LoadBalancer is being deleted and is no longer served"
		r.Since = l.DeletionTimestamp
		return r
	}
	if c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionAccepted, l.Generation); c != nil {
		r.FromCondition(c, output.Broken)
		if r.State == output.OK {
			r.Message = fmt.Sprintf("LoadBalancer %s/%s, %s", l.Namespace, l.Name, output.Count(len(translate.Ports(l)), "port"))
			if ranges := l.Spec.SourceRanges; len(ranges) > 0 {
				r.Message += ", only for clients in " + diagnostic.List(ranges, output.MaxListedNames)
			}
		}
		return r
	}
	r.State = output.Waiting
	r.Reason = clusterv1.ReasonPending
	r.Message = fmt.Sprintf("the manager has not reconciled generation %d yet", l.Generation)
	if ev, dead := inspect.ManagerEvidence(o); dead {
		r.State, r.Evidence, r.Fix = output.Broken, []output.Evidence{ev}, "Check that the manager is running, and check its logs."
	}
	return r
}

// addressStage reports the addresses of l. If allocation has not succeeded, it adds the usage of the AddressPools. It
// also detects an address in the status that no Address object allocates to l.
func addressStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "address", State: output.OK}
	c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionAddressAllocated, l.Generation)
	if c == nil {
		r.State, r.Reason, r.Message = output.Waiting, clusterv1.ReasonPending, "no address is allocated yet"
		return r
	}
	bad := output.Broken
	if c.Reason == clusterv1.ReasonPending {
		bad = output.Waiting
	}
	r.FromCondition(c, bad)
	r.Evidence = publicEvidenceOf(o, l)
	if r.State != output.OK {
		r.Evidence = append(r.Evidence, poolEvidence(o, l)...)
		return r
	}
	if len(l.Status.Addresses) == 0 {
		return r
	}
	var values []string
	for _, a := range l.Status.Addresses {
		values = append(values, a.Value)
		if a.Pool != "" {
			values[len(values)-1] += " from pool " + a.Pool
		}
	}
	r.Message = strings.Join(values, ", ")
	allocated := allocatedAddresses(o, l)
	lost := slices.DeleteFunc(l.Status.DeepCopy().Addresses, func(a clusterv1.LoadBalancerAddress) bool { return allocated[a.Value] })
	if len(lost) > 0 && !o.IsForbidden("addresses") && !o.BackendOf(l).Delegated {
		r.State = output.Broken
		r.Message += ": status shows " + lost[0].Value + ", but no Address object allocates it to this LoadBalancer"
		r.Since = nil
		r.Fix = "Wait for the manager to allocate an address and update the LoadBalancer's status to match. " +
			"The address may change. If this persists, check the manager's logs."
	}
	return r
}

// allocatedAddresses returns the addresses that Address objects allocate to l, including their public names.
// The status of l is only a copy, so callers use the result to detect a lost allocation, or a request that is
// still waiting.
func allocatedAddresses(o *inspect.Objects, l *clusterv1.LoadBalancer) map[string]bool {
	isHolder := func(h v1alpha1.Holder) bool { return h.Namespace == l.Namespace && h.Name == l.Name }
	allocated := map[string]bool{}
	for _, a := range o.Addresses {
		if a.Spec.Phase == v1alpha1.AddressAllocated && slices.ContainsFunc(a.Spec.Holders, isHolder) {
			allocated[a.Spec.Address] = true
			for _, public := range a.Spec.Public {
				allocated[cmp.Or(public.IP, public.Hostname)] = true
			}
			for _, shown := range l.Status.Addresses {
				// If the pool uses the proxy hosts' own IPs, one Address object allocates a port on all hosts,
				// so it covers several addresses in the status.
				at, err := netip.ParseAddr(shown.Value)
				if err == nil && shown.Pool == a.Spec.Pool && coversHostAddress(o, a, privateAddress(o, at)) {
					allocated[shown.Value] = true
				}
			}
		}
	}
	return allocated
}

// poolEvidence reports the usage and pending releases of each AddressPool that l can use. It is shown if l has
// no address, and tells whether its pools are exhausted.
func poolEvidence(o *inspect.Objects, l *clusterv1.LoadBalancer) []output.Evidence {
	pools := l.Spec.AddressPools
	if _, class := o.ClassOf(l); len(pools) == 0 && class != nil {
		pools = class.Spec.AddressPools
	}
	var out []output.Evidence
	for _, name := range pools {
		i := slices.IndexFunc(o.Pools, func(p *v1alpha1.AddressPool) bool { return p.Name == name })
		if i < 0 {
			if !o.IsForbidden("addresspools") {
				out = append(out, output.Evidence{State: output.Broken, Text: fmt.Sprintf("AddressPool %s not found", name)})
			}
			continue
		}
		s := o.Pools[i].Status
		out = append(out, output.Evidence{
			State: output.StateIf(s.Free == 0, output.Broken),
			Text:  fmt.Sprintf("address pool %s: %d free, %d allocated, %d being released", name, s.Free, s.Allocated, s.Releasing),
		})
		for _, a := range o.Addresses {
			if a.Spec.Pool == name && a.Spec.Phase == v1alpha1.AddressReleasing {
				out = append(out, output.Evidence{
					State: output.Waiting,
					Text:  fmt.Sprintf("%s is being released%s", describeAllocation(a), inspect.DescribeReleaseBlockers(o, a)),
					Since: a.Spec.ReleasingSince,
				})
			}
		}
	}
	return out
}

// describeAllocation formats an Address object as an IP address, followed by the port if the object
// allocates a single port.
func describeAllocation(a *v1alpha1.Address) string {
	if w, err := ipam.ParseName(a.Name); err == nil && w.Port != (ipam.Port{}) {
		return w.String()
	}
	return a.Spec.Address
}

// publishedStage is the step of "explain service" that checks whether the agent has copied the addresses of l
// from the hub to the Service. It is skipped if the Service was not read, or if l has no address yet.
func publishedStage(o *inspect.Objects, namespace string, key types.NamespacedName, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "published", State: output.Skipped}
	s := findService(o, key)
	if s == nil || l == nil || len(l.Status.Addresses) == 0 {
		return r
	}
	at, where := publishedIn(s)
	var shown []string
	for _, i := range serviceclaim.PublishedIngress(s, at) {
		shown = append(shown, cmp.Or(i.IP, i.Hostname))
		for _, p := range i.Ports {
			if p.Error != nil {
				r.Evidence = append(r.Evidence, output.Evidence{
					State: output.Broken,
					Text:  fmt.Sprintf("port %d: %s", p.Port, *p.Error),
				})
			}
		}
	}
	var want, missing []string
	for _, a := range l.Status.Addresses {
		want = append(want, a.Value)
		if !slices.Contains(shown, a.Value) {
			missing = append(missing, a.Value)
		}
	}
	switch c := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed); {
	case c != nil && c.Status == metav1.ConditionFalse && (len(missing) == 0 || c.Reason != clusterv1.ReasonPending):
		r.FromCondition(c, output.Broken) // Only the agent knows about some failures, such as an update that the hub rejected.
	case len(missing) == 0:
		r.State, r.Message = output.OK, fmt.Sprintf("the Service's %s shows %s", where, strings.Join(want, ", "))
	default:
		r.State = output.Waiting
		r.Reason = clusterv1.ReasonPending
		r.Message = fmt.Sprintf("the Service's %s does not show %s yet", where, strings.Join(missing, ", "))
		if t := o.TenantOf(namespace); t != nil {
			c := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected, t.Generation)
			if c != nil && c.Status != metav1.ConditionTrue {
				r.State, r.Reason, r.Since = output.Broken, c.Reason, &c.LastTransitionTime
			}
		}
		if c != nil {
			r.Evidence = append(r.Evidence, output.Evidence{
				State: output.Waiting,
				Text:  "Service condition: " + c.Message,
				Since: &c.LastTransitionTime,
			})
		}
	}
	return r
}

// publishedIn returns where the agent publishes the addresses of s, and a name for that place.
func publishedIn(s *corev1.Service) (serviceclaim.PublishMode, string) {
	if s.Spec.Type == corev1.ServiceTypeNodePort || slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer) {
		return serviceclaim.InAnnotation, "annotation " + v1alpha1.AnnotationPublishedAddresses
	}
	return serviceclaim.InStatus, "status"
}
