package endpoint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Values of Problem.Reason.
const (
	// ReasonEndpointConflict: two objects specify different endpoints for a Cluster, so the Cluster
	// keeps its current endpoint. Make the endpoints match or, to change the Cluster's endpoint, set
	// the Cluster annotation fairlead.dev/accept-endpoint to the new one.
	ReasonEndpointConflict = "EndpointConflict"
	// ReasonNoPrimary: the Cluster has several ClusterEndpoints but no single primary. Set
	// spec.primary on exactly one.
	ReasonNoPrimary = "NoPrimary"
	// ReasonNotPrimary: the Cluster gets its endpoint from another object. No action is needed unless
	// the Cluster should use this object's endpoint.
	ReasonNotPrimary = "NotPrimary"
	// ReasonEndpointIncomplete: the endpoint has only a host or only a port. Set both or neither.
	ReasonEndpointIncomplete = "EndpointIncomplete"
	// ReasonInfraManagesEndpoint: the InfraCluster creates its own endpoint. Disable that with the field
	// named in the message.
	ReasonInfraManagesEndpoint = "InfraManagesEndpoint"
	// ReasonInfraEndpointMismatch: the InfraCluster and the Cluster have different endpoints. Make them match.
	ReasonInfraEndpointMismatch = "InfraEndpointMismatch"
	// ReasonLBMatchesConfig: the external load balancer already exists, and its endpoint differs from
	// the LoadBalancer's. Make them match.
	ReasonLBMatchesConfig = "LBMatchesConfig"
	// ReasonLegacyEndpoint: the endpoint comes from the InfraCluster, which is the legacy mechanism.
	// Create a ClusterEndpoint with the same host and port.
	ReasonLegacyEndpoint = "LegacyEndpoint"
	// ReasonLoadBalancerBypassed: the Cluster got its endpoint from its InfraCluster or control plane
	// object, and that endpoint does not lead to the LoadBalancer; follow the fix in the message.
	ReasonLoadBalancerBypassed = "LoadBalancerBypassed"
)

// Problem describes a misconfiguration. Its message gives the cause, followed by the fix.
type Problem struct {
	Reason, Message string
	// Source is the kind of object whose endpoint has the problem. It is empty if that object is the
	// Cluster or a ClusterEndpoint.
	Source Source
	// Advisory is true if the Cluster works regardless.
	Advisory bool
}

// Generated describes the ClusterEndpoint that the controller generates for a Cluster.
type Generated struct {
	HostPort
	// Source is the object that owns the ClusterEndpoint.
	Source Source
}

// Plan lists the writes that the controller must perform. A zero HostPort means no write.
type Plan struct {
	// Generated is the ClusterEndpoint in which the controller records the Cluster's endpoint, or nil
	// if none should exist. It must be written before the Cluster.
	Generated *Generated
	// Primary is the name of the user-created ClusterEndpoint that is in effect.
	Primary string
	// Cluster is the Cluster's new spec.controlPlaneEndpoint. Host and port must be set in a single
	// write with optimistic locking.
	Cluster HostPort
	// Restores is true if the plan restores an endpoint that was cleared from the Cluster.
	Restores bool
	// InfraCluster is the InfraCluster's new spec.controlPlaneEndpoint. It is set only after the
	// Cluster has the endpoint.
	InfraCluster HostPort
	// LoadBalancer is the LoadBalancer's new spec.endpoint.
	LoadBalancer HostPort
	// Provider is the provider object's new spec.endpoint.
	Provider HostPort
	// ProviderMayStart is true if the provider may create the external load balancer. It is false
	// until a user-specified endpoint has been copied to the provider's object.
	ProviderMayStart bool
	// WaitReason explains why the endpoint cannot be published yet, or is empty.
	WaitReason string
	// Problems is sorted by reason.
	Problems []Problem
}

func (p *Plan) addProblem(reason, format string, args ...any) {
	p.Problems = append(p.Problems, Problem{Reason: reason, Message: fmt.Sprintf(format, args...)})
}

func (p *Plan) addProblemFor(of Source, reason, format string, args ...any) {
	p.Problems = append(p.Problems, Problem{Reason: reason, Message: fmt.Sprintf(format, args...), Source: of})
}

// Decide chooses the control plane endpoint of a Cluster API Cluster, which is the address of its API
// servers. The Plan says which objects to write it to, such as the Cluster and its LoadBalancer, or why it
// must wait. While the Cluster is paused, the Plan changes no endpoint.
func Decide(f Input) Plan {
	var p Plan
	gen := f.generated()
	if f.PauseReason != "" {
		p.WaitReason = f.PauseReason
		if gen != nil {
			p.Generated = &Generated{gen.HostPort, gen.Source}
		}
		if bypass := f.bypass(p.Generated); bypass != nil {
			p.Problems = append(p.Problems, *bypass)
		}
		return p
	}
	primary := f.primary(&p)
	resolved := primary != nil && primary.ServiceProblem == nil
	desired := f.desired(&p, primary)
	value := f.publish(&p, desired, resolved)
	if len(f.explicit()) == 0 || primary != nil && !resolved {
		f.generate(&p, value)
	}
	if bypass := f.bypass(p.Generated); bypass != nil {
		p.Problems = append(p.Problems, *bypass)
	} else {
		f.pushToLoadBalancer(&p, value)
	}
	f.pushToProvider(&p)
	f.pushToInfraCluster(&p, value, resolved)
	slices.SortStableFunc(p.Problems, func(a, b Problem) int { return strings.Compare(a.Reason, b.Reason) })
	return p
}

// primary returns the user-created ClusterEndpoint that is in effect, or nil if there is none. A
// ClusterEndpoint states the address of a Cluster's API servers. If there are several, exactly one must be
// marked as primary. The choice or the problem is recorded in p.
func (f *Input) primary(p *Plan) *ClusterEndpoint {
	all := f.explicit()
	if len(all) > 1 {
		marked := slices.DeleteFunc(slices.Clone(all), func(e ClusterEndpoint) bool { return !e.Primary })
		if len(marked) != 1 {
			var names []string
			for _, e := range all {
				names = append(names, e.Name)
			}
			p.addProblem(ReasonNoPrimary, "the Cluster has several ClusterEndpoints (%s), and %d of them are marked as primary: set spec.primary on exactly one", strings.Join(names, ", "), len(marked))
			return nil
		}
		all = marked
	}
	if len(all) == 0 {
		return nil
	}
	p.Primary = all[0].Name
	return &all[0]
}

// desired returns the endpoint that the Cluster should have, or the zero value if none is available
// yet.
func (f *Input) desired(p *Plan, primary *ClusterEndpoint) HostPort {
	gen, l := f.generated(), f.LoadBalancer
	specified, where := f.specified()
	if primary != nil && primary.ServiceProblem != nil {
		p.Problems = append(p.Problems, *primary.ServiceProblem)
		p.WaitReason = fmt.Sprintf("waiting for the Service referenced by ClusterEndpoint %s to provide the Cluster's API server host and port", primary.Name)
	}
	switch {
	case primary != nil && primary.ServiceProblem == nil:
		return primary.HostPort
	case f.Cluster.IsComplete():
		return f.Cluster
	case primary == nil && len(f.explicit()) > 1:
		return HostPort{} // Wait for the user to set spec.primary on one ClusterEndpoint.
	case gen != nil && gen.IsComplete() && f.wasPublished(gen):
		p.Restores = true // The Cluster lost its endpoint, for example through kubectl replace.
		return gen.HostPort
	case l == nil, primary != nil:
		return HostPort{}
	case f.Missing != "":
		p.WaitReason = fmt.Sprintf("waiting for %s, which does not exist yet", f.Missing)
	case l.Spec.IsEmpty() && l.Allocated.IsEmpty():
		p.WaitReason = fmt.Sprintf("LoadBalancer %s has no address yet", l.Name)
	case !l.Programmed:
		p.WaitReason = fmt.Sprintf("LoadBalancer %s is not programmed yet", l.Name)
	case l.UnusableReason != "":
		p.WaitReason = fmt.Sprintf("the address of LoadBalancer %s is not usable: %s", l.Name, l.UnusableReason)
	case l.Spec.IsEmpty() && specified.IsComplete() && !specified.Equivalent(l.Allocated):
		// Cluster API or the Machines would use that endpoint instead of the allocated address.
		p.WaitReason = fmt.Sprintf("%s specifies the endpoint %q: remove it, or set it as the spec.endpoint of LoadBalancer %s, "+
			"and request any IP address in its spec.addresses", where, specified, l.Name)
	case l.WaitsForDNS:
		p.WaitReason = fmt.Sprintf("%s does not resolve to LoadBalancer %s yet; see its DNSResolvable condition", l.Spec.Host, l.Name)
	case l.UnverifiedReason != "":
		p.WaitReason = fmt.Sprintf("the address of LoadBalancer %s is not final yet: %s", l.Name, l.UnverifiedReason)
	case l.Spec.IsComplete():
		return l.Spec
	case l.Spec.IsEmpty():
		return l.Allocated
	}
	return HostPort{}
}

// publish plans to write the desired endpoint to the Cluster, unless it conflicts with an endpoint
// that the Cluster must keep. It returns the endpoint that the Cluster will have afterward.
func (f *Input) publish(p *Plan, desired HostPort, explicit bool) HostPort {
	switch {
	case !f.Cluster.IsComplete() && !f.Cluster.IsEmpty() && !desired.completes(f.Cluster):
		p.addProblem(ReasonEndpointIncomplete, "the Cluster's spec.controlPlaneEndpoint (host %q, port %d) is incomplete%s: set both fields or neither", f.Cluster.Host, f.Cluster.Port, mismatchClause(desired))
		return HostPort{}
	case !desired.IsComplete():
		return HostPort{}
	case !f.Cluster.IsComplete():
		p.Cluster = desired
		return desired
	case f.Cluster.Equivalent(desired):
		return f.Cluster
	case explicit && (!f.InUse || f.Accepted.Equivalent(desired)):
		p.Cluster = desired
		return desired
	}
	p.addProblem(ReasonEndpointConflict, "the Cluster already uses %s, but ClusterEndpoint %s differs: "+
		"correct it, or set the Cluster annotation fairlead.dev/accept-endpoint to %s", f.Cluster, p.Primary, desired)
	return f.Cluster
}

func mismatchClause(h HostPort) string {
	if h.IsComplete() {
		return fmt.Sprintf(" and does not match %s", h)
	}
	return ""
}

// generate plans a ClusterEndpoint that records the Cluster's endpoint, so that the endpoint can be
// restored if it is cleared from the Cluster. None is needed if a user-created ClusterEndpoint
// provides a host and port.
func (f *Input) generate(p *Plan, value HostPort) {
	if !value.IsComplete() {
		return
	}
	source := f.source(value)
	p.Generated = &Generated{value, source}
	if source == FromInfraCluster {
		from := "the InfraCluster" // The object may be deleted or unreadable.
		if i := f.InfraCluster; i != nil {
			from = i.Kind + " " + i.Name
		}
		p.addProblem(ReasonLegacyEndpoint, "endpoint %s comes from the legacy field spec.controlPlaneEndpoint of %s: create a ClusterEndpoint, or use a provider that creates one", value, from)
	}
}

// source returns the kind of object that originally supplied an endpoint. It prefers the source
// recorded on the generated ClusterEndpoint: once the endpoint is copied to the other objects,
// comparing their values no longer identifies the original.
func (f *Input) source(value HostPort) Source {
	gen := f.generated()
	switch {
	case gen != nil && gen.Equivalent(value) && gen.Source != "":
		return gen.Source
	case !f.Cluster.IsComplete(), f.LoadBalancer != nil && f.LoadBalancer.Allocated.Equivalent(value):
		return FromLoadBalancer
	case f.InfraCluster != nil && f.InfraCluster.Endpoint.Equivalent(value):
		return FromInfraCluster
	case f.ControlPlane.Equivalent(value):
		return FromControlPlane
	}
	return FromCluster
}

// pushToLoadBalancer fills in the LoadBalancer's spec.endpoint, or reports a conflict if it has a
// different value.
func (f *Input) pushToLoadBalancer(p *Plan, value HostPort) {
	l := f.LoadBalancer
	switch {
	case l == nil || !value.IsComplete() || l.Spec.Equivalent(value) || slices.ContainsFunc(l.Alternates, value.Equivalent):
	case l.Spec.IsEmpty() || value.completes(l.Spec):
		p.LoadBalancer = value
	default:
		p.addProblemFor(FromLoadBalancer, ReasonEndpointConflict, "the Cluster's endpoint is %s, but LoadBalancer %s has spec.endpoint %s: make them match, or add the Cluster's endpoint to the LoadBalancer's spec.alternateEndpoints", value, l.Name, l.Spec)
	}
}

// pushToProvider plans copying the LoadBalancer's endpoint to the provider's custom resource. The
// provider must not create its load balancer until the endpoint has been copied.
func (f *Input) pushToProvider(p *Plan) {
	l := f.LoadBalancer
	if l == nil || l.Provider == nil {
		return
	}
	desired := l.Spec
	if p.LoadBalancer.IsComplete() {
		desired = p.LoadBalancer
	}
	switch v := l.Provider; {
	case !desired.IsComplete() || v.Spec.Equivalent(desired):
		p.ProviderMayStart = true
	case v.Exists && v.Spec.IsComplete():
		p.ProviderMayStart = true
		p.addProblemFor(FromLoadBalancer, ReasonLBMatchesConfig, "the external load balancer already has endpoint %s, but LoadBalancer %s specifies %s: make them match", v.Spec, l.Name, desired)
	default:
		p.Provider = desired
	}
}

// pushToInfraCluster copies the endpoint to an InfraCluster whose provider would otherwise wait
// forever for an endpoint or create its own.
func (f *Input) pushToInfraCluster(p *Plan, value HostPort, explicit bool) {
	i := f.InfraCluster
	if i == nil || !value.IsComplete() || !explicit && f.LoadBalancer == nil {
		return // Without a LoadBalancer or a user's ClusterEndpoint, there is no endpoint to copy.
	}
	rule := InfraRuleFor(i.Group, i.Kind)
	missing := i.missingSettings()
	switch {
	case rule.Policy == PolicySelfManaged:
		fix := cmp.Or(rule.Alternative, fmt.Sprintf("use %s only as an additional endpoint, or use another infrastructure provider", value))
		p.addProblemFor(FromInfraCluster, ReasonInfraManagesEndpoint,
			"%s %s always creates its own load balancer and endpoint, which Fairlead cannot replace: %s", i.Kind, i.Name, fix)
	case rule.Policy != PolicyPropagate || i.Endpoint.Equivalent(value):
	case len(missing) > 0 && i.Endpoint.IsComplete():
		p.Problems = append(p.Problems, Problem{
			Reason:   ReasonInfraManagesEndpoint,
			Source:   FromInfraCluster,
			Advisory: true,
			Message: fmt.Sprintf("%s %s created its own endpoint %s: no action is needed, because the Cluster uses %s",
				i.Kind, i.Name, i.Endpoint, value),
		})
	case len(missing) > 0:
		fix := rule.withCaveat("to use Fairlead's endpoint instead, set " + strings.Join(missing, ", "))
		p.addProblemFor(FromInfraCluster, ReasonInfraManagesEndpoint, "%s %s creates its own control plane endpoint: %s", i.Kind, i.Name, fix)
	case i.Endpoint.IsComplete():
		p.addProblemFor(FromInfraCluster, ReasonInfraEndpointMismatch, "the Cluster's endpoint is %s, but %s %s has %s: set the same spec.controlPlaneEndpoint on both", value, i.Kind, i.Name, i.Endpoint)
	case p.Cluster.IsEmpty(): // Set the InfraCluster's endpoint only after the Cluster's. Otherwise Cluster API would copy it to the Cluster before Fairlead writes it.
		p.InfraCluster = value
	}
}
