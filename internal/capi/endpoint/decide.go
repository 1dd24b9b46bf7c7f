package endpoint

import (
	"fmt"
	"slices"
	"strings"
)

// Values of Problem.Reason.
const (
	// ReasonEndpointConflict: two objects specify different endpoints for a Cluster, which keeps its
	// current one. Make them match, or set the Cluster annotation fairlead.dev/accept-endpoint.
	ReasonEndpointConflict = "EndpointConflict"
	// ReasonNoPrimary: the Cluster has several ClusterEndpoints but no single primary. Set
	// spec.primary on exactly one.
	ReasonNoPrimary = "NoPrimary"
	// ReasonNotPrimary: the Cluster gets its endpoint from another object. No action is needed unless
	// it should use this one.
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
	// Create a ClusterEndpoint for it.
	ReasonLegacyEndpoint = "LegacyEndpoint"
)

// Problem describes a misconfiguration. Its message gives the cause, followed by the fix.
type Problem struct {
	Reason, Message string
	// Source is the object whose endpoint has the problem. It is empty for a Cluster or
	// ClusterEndpoint.
	Of Source
}

// Generated describes the ClusterEndpoint that the controller generates for a Cluster.
type Generated struct {
	HostPort
	// Source is the object that owns the ClusterEndpoint.
	Source Source
}

// Plan lists the writes that the controller must perform. A zero HostPort means no write.
type Plan struct {
	// Generated is the desired generated ClusterEndpoint, or nil if none should exist. It must be
	// written before the Cluster.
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
	// ProviderMayStart is true if no endpoint remains to be copied to the provider object, so the
	// provider may create external resources.
	ProviderMayStart bool
	// WaitReason explains why the endpoint cannot be published yet, or is empty.
	Waits string
	// Problems is sorted by reason.
	Problems []Problem
}

func (p *Plan) problem(reason, format string, args ...any) {
	p.Problems = append(p.Problems, Problem{Reason: reason, Message: fmt.Sprintf(format, args...)})
}

func (p *Plan) problemOf(of Source, reason, format string, args ...any) {
	p.Problems = append(p.Problems, Problem{Reason: reason, Message: fmt.Sprintf(format, args...), Of: of})
}

// Decide computes the endpoint to write to each object.
func Decide(f Facts) Plan {
	var p Plan
	gen := f.generated()
	if f.Still != "" {
		p.Waits = f.Still
		if gen != nil {
			p.Generated = &Generated{gen.HostPort, gen.Source}
		}
		return p
	}
	primary := f.primary(&p)
	settled := primary != nil && primary.Lacks == nil
	wanted := f.wanted(&p, primary)
	value := f.surface(&p, wanted, settled)
	if len(f.explicit()) == 0 || primary != nil && !settled {
		f.generate(&p, value)
	}
	f.pushToLoadBalancer(&p, value)
	f.pushToProvider(&p)
	f.pushToInfraCluster(&p, value, settled)
	slices.SortStableFunc(p.Problems, func(a, b Problem) int { return strings.Compare(a.Reason, b.Reason) })
	return p
}

// primary returns the user-created ClusterEndpoint that is in effect, or nil if there is none.
func (f *Facts) primary(p *Plan) *ClusterEndpoint {
	all := f.explicit()
	if len(all) > 1 {
		marked := slices.DeleteFunc(slices.Clone(all), func(e ClusterEndpoint) bool { return !e.Primary })
		if len(marked) != 1 {
			var names []string
			for _, e := range all {
				names = append(names, e.Name)
			}
			p.problem(ReasonNoPrimary, "%d of the ClusterEndpoints %s are marked as primary: set spec.primary on exactly one", len(marked), strings.Join(names, ", "))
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
func (f *Facts) wanted(p *Plan, primary *ClusterEndpoint) HostPort {
	gen, l := f.generated(), f.LoadBalancer
	if primary != nil && primary.Lacks != nil {
		p.Problems = append(p.Problems, *primary.Lacks)
		p.Waits = fmt.Sprintf("waiting for the Service of ClusterEndpoint %s, which takes precedence, to provide a host and port", primary.Name)
	}
	switch {
	case primary != nil && primary.Lacks == nil:
		return primary.HostPort
	case f.Cluster.Whole():
		return f.Cluster
	case primary == nil && len(f.explicit()) > 1:
		return HostPort{} // Wait for the user to choose a primary.
	case gen != nil && gen.Whole() && f.had(gen):
		p.Restores = true // Replacing the Cluster object cleared its endpoint.
		return gen.HostPort
	case l == nil, primary != nil:
		return HostPort{}
	case l.Spec.Empty() && l.Granted.Empty():
		p.Waits = fmt.Sprintf("LoadBalancer %s has no address yet", l.Name)
	case !l.Up:
		p.Waits = fmt.Sprintf("LoadBalancer %s is not programmed yet", l.Name)
	case l.Unsure != "":
		p.Waits = fmt.Sprintf("cannot verify that LoadBalancer %s is programmed: %s", l.Name, l.Unsure)
	case l.Spec.Whole():
		return l.Spec
	case l.Spec.Empty():
		return l.Granted
	}
	return HostPort{}
}

// publish plans to write the desired endpoint to the Cluster if that is allowed. It returns the
// endpoint that the Cluster will have afterward.
func (f *Facts) surface(p *Plan, wanted HostPort, explicit bool) HostPort {
	switch {
	case !f.Cluster.Whole() && !f.Cluster.Empty() && !wanted.completes(f.Cluster):
		p.problem(ReasonEndpointIncomplete, "the Cluster's spec.controlPlaneEndpoint (host %q, port %d) is incomplete%s: set both fields or neither", f.Cluster.Host, f.Cluster.Port, other(wanted))
		return HostPort{}
	case !wanted.Whole():
		return HostPort{}
	case !f.Cluster.Whole():
		p.Cluster = wanted
		return wanted
	case f.Cluster.Same(wanted):
		return f.Cluster
	case explicit && (!f.InUse || f.Accepted.Same(wanted)):
		p.Cluster = wanted
		return wanted
	}
	p.problem(ReasonEndpointConflict, "kubeconfigs and nodes already use the Cluster's endpoint %s, but ClusterEndpoint %s specifies %s: make them match, or set the Cluster annotation fairlead.dev/accept-endpoint to %s", f.Cluster, p.Primary, wanted, wanted)
	return f.Cluster
}

func other(h HostPort) string {
	if h.Whole() {
		return fmt.Sprintf(" and does not match %s", h)
	}
	return ""
}

// generate plans a ClusterEndpoint that mirrors the Cluster's endpoint. It is needed while no
// user-created ClusterEndpoint provides a host and port.
func (f *Facts) generate(p *Plan, value HostPort) {
	if !value.Whole() {
		return
	}
	source := f.source(value)
	p.Generated = &Generated{value, source}
	if source == FromInfraCluster {
		from := "the InfraCluster" // The object may be deleted or unreadable.
		if i := f.InfraCluster; i != nil {
			from = i.Kind + " " + i.Name
		}
		p.problem(ReasonLegacyEndpoint, "endpoint %s comes from the legacy field spec.controlPlaneEndpoint of %s: create a ClusterEndpoint, or use a provider that creates one", value, from)
	}
}

// source returns the object that supplied an endpoint. It prefers the recorded source, because all
// objects have the same endpoint once it has been propagated.
func (f *Facts) source(value HostPort) Source {
	gen := f.generated()
	switch {
	case gen != nil && gen.Same(value) && gen.Source != "":
		return gen.Source
	case !f.Cluster.Whole(), f.LoadBalancer != nil && f.LoadBalancer.Granted.Same(value):
		return FromLoadBalancer // This is the only possible source if the Cluster has no endpoint.
	case f.InfraCluster != nil && f.InfraCluster.Endpoint.Same(value):
		return FromInfraCluster
	case f.ControlPlane.Same(value):
		return FromControlPlane
	}
	return FromCluster
}

// pushToLoadBalancer fills in the LoadBalancer's spec.endpoint, or reports a conflict if it has a
// different value.
func (f *Facts) pushToLoadBalancer(p *Plan, value HostPort) {
	l := f.LoadBalancer
	switch {
	case l == nil || !value.Whole() || l.Spec.Same(value) || slices.ContainsFunc(l.Alternates, value.Same):
	case l.Spec.Empty() || value.completes(l.Spec):
		p.LoadBalancer = value
	default:
		p.problemOf(FromLoadBalancer, ReasonEndpointConflict, "the Cluster's endpoint is %s, but LoadBalancer %s has spec.endpoint %s: make them match, or move that value to spec.alternateEndpoints", value, l.Name, l.Spec)
	}
}

// pushToProvider copies the LoadBalancer's endpoint to the provider object. The provider may not
// start until the copy is done.
func (f *Facts) pushToProvider(p *Plan) {
	l := f.LoadBalancer
	if l == nil || l.Provider == nil {
		return
	}
	said := l.Spec
	if p.LoadBalancer.Whole() {
		said = p.LoadBalancer
	}
	switch v := l.Provider; {
	case !said.Whole() || v.Spec.Same(said):
		p.ProviderMayStart = true
	case v.Exists && v.Spec.Whole():
		p.ProviderMayStart = true
		p.problemOf(FromLoadBalancer, ReasonLBMatchesConfig, "the external load balancer already has endpoint %s, but LoadBalancer %s specifies %s: make them match", v.Spec, l.Name, said)
	default:
		p.Provider = said
	}
}

// pushToInfraCluster copies the endpoint to an InfraCluster that would otherwise wait forever or
// create its own.
func (f *Facts) pushToInfraCluster(p *Plan, value HostPort, explicit bool) {
	i := f.InfraCluster
	if i == nil || !value.Whole() || !explicit && f.LoadBalancer == nil {
		return // Fairlead does not provide an endpoint for this InfraCluster.
	}
	push := PushFor(i.Group, i.Kind)
	missing := push.Missing(i.Spec)
	switch {
	case push.Policy == Competes:
		p.problemOf(FromInfraCluster, ReasonInfraManagesEndpoint, "%s %s always creates its own load balancer and endpoint: use %s as an additional endpoint, or use another infrastructure provider", i.Kind, i.Name, value)
	case push.Policy != Tell || i.Endpoint.Same(value):
	case len(missing) > 0:
		p.problemOf(FromInfraCluster, ReasonInfraManagesEndpoint, "%s %s creates its own control plane endpoint: set %s", i.Kind, i.Name, strings.Join(missing, ", "))
	case i.Endpoint.Whole():
		p.problemOf(FromInfraCluster, ReasonInfraEndpointMismatch, "the Cluster's endpoint is %s, but %s %s has %s: set the same spec.controlPlaneEndpoint on both", value, i.Kind, i.Name, i.Endpoint)
	case p.Cluster.Empty(): // Update the Cluster first, or Cluster API copies the InfraCluster's endpoint to it.
		p.InfraCluster = value
	}
}
