package gatewaygraph

import (
	"net/netip"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Parent is a Gateway or ListenerSet.
type Parent struct {
	Object
	Kind      string
	Gateway   *Gateway
	Listeners []*Listener
	// Rejected is set if none of the listeners is served.
	Rejected *diagnostic.Problem
}

// HubName returns the name of the LoadBalancer or Route for a parent.
func (p *Parent) HubName() string { return hubname.Hashed(p.GetName(), p.Kind, p.GetNamespace()) }

// HubID identifies the LoadBalancer or Route for a parent.
func (p *Parent) HubID() HubID { return HubID{p.HubName(), hubname.OriginFor(p.Kind, keyOf(p))} }

// Gateway is a Gateway of one of Fairlead's classes, with the settings of its LoadBalancer.
type Gateway struct {
	*Parent
	spec   *gwv1.GatewaySpec
	Status *gwv1.GatewayStatus
	// Current is the Gateway's LoadBalancer in the hub, or nil.
	Current *clusterv1.LoadBalancer
	// ListenerSets holds the ListenerSets that refer to the Gateway, oldest first.
	ListenerSets []*Parent

	// allAnnotations includes those of the GatewayClass and of spec.infrastructure.
	allAnnotations     map[string]string
	invalidAnnotations []lbaddress.Invalid

	Class lbclass.Choice
	// ClassRequest is what class was chosen for. It is nil if the Gateway just keeps its class.
	ClassRequest *lbclass.Request
	// LoadBalancer has no class and no ports yet.
	LoadBalancer clusterv1.LoadBalancerSpec
	// clientCertificate names the RouteCertificate for backends. unresolved says why its Secret is unusable.
	clientCertificate string
	unresolved        *diagnostic.Problem
	// Warning describes a setting that is ignored. UnusableAddress concerns the requested addresses.
	Warning, UnusableAddress *diagnostic.Problem
}

// AllParents returns the Gateway and its ListenerSets, in order of precedence.
func (g *Gateway) AllParents() []*Parent { return append([]*Parent{g.Parent}, g.ListenerSets...) }

// addGateway adds a Gateway and its listeners to the graph if it belongs to Fairlead. An invalid Gateway is
// added too, with the reason in g.rejected, so that its status can report it. class is nil if its GatewayClass
// does not exist.
func (gr *Graph) addGateway(o *gwv1.Gateway, class *gwv1.GatewayClass) {
	g := &Gateway{spec: &o.Spec, Status: &o.Status}
	g.Parent = &Parent{Object: o, Kind: KindGateway, Gateway: g}
	g.Current = FindOwn(gr.hub.LoadBalancers, g.HubID())
	if o.DeletionTimestamp != nil || !g.belongsToFairlead(class) {
		return
	}
	gr.Gateways = append(gr.Gateways, g)
	gr.Parents[ObjectRef{KindGateway, keyOf(o)}] = g.Parent

	if class != nil {
		g.Rejected = gr.configure(g, class)
	} else {
		g.Rejected = gr.configureWithoutClass(g)
	}
	g.Rejected = diagnostic.First(
		UnsupportedVersion(gr.CRDProblems),
		checkReadable(gwv1.GatewayReasonInvalid, KindGateway, o),
		checkDefaultRoutability(o),
		g.Rejected,
	)
	if g.Rejected == nil && g.Current == nil {
		g.Rejected = gr.reserveLoadBalancer(g.HubName())
	}
	if o.Spec.TLS != nil && o.Spec.TLS.Backend != nil && o.Spec.TLS.Backend.ClientCertificateRef != nil {
		ref := *o.Spec.TLS.Backend.ClientCertificateRef
		g.clientCertificate, g.unresolved = gr.addCertificate(g.Parent, ref, string(gwv1.GatewayReasonInvalidClientCertificateRef))
	}
	for _, spec := range o.Spec.Listeners {
		gr.addListener(g.Parent, spec)
	}
}

// reserveLoadBalancer claims the name for a Gateway's new LoadBalancer. Names are hashed and can collide, so it
// returns a problem if another Gateway already has or has claimed the name.
func (gr *Graph) reserveLoadBalancer(name string) *diagnostic.Problem {
	if gr.hub.LoadBalancers[name] != nil || gr.newLoadBalancers.Has(name) {
		return diagnostic.Problemf(clusterv1.ReasonNameConflict, "another Gateway has the load balancer name %s; rename this Gateway", name)
	}
	gr.newLoadBalancers.Insert(name)
	return nil
}

// belongsToFairlead is also true after the GatewayClass was deleted, if the Gateway has a LoadBalancer.
func (g *Gateway) belongsToFairlead(class *gwv1.GatewayClass) bool {
	if class != nil {
		return class.Spec.ControllerName == v1alpha1.GatewayController
	}
	return g.Current != nil && g.Current.Annotations[v1alpha1.AnnotationOriginUID] == string(g.GetUID())
}

// configure derives the settings of the LoadBalancer, and returns why the Gateway cannot be accepted.
func (gr *Graph) configure(g *Gateway, class *gwv1.GatewayClass) *diagnostic.Problem {
	annotations := g.annotations(class.Annotations)
	g.allAnnotations = annotations
	addressProblem := g.setAddresses(annotations)
	rangeProblem := g.setSourceRanges(annotations)
	classProblem := gr.selectClass(g, lbclass.RequestOf(annotations))
	return diagnostic.First(g.checkParameters(), CheckGatewayClass(class), addressProblem, rangeProblem, classProblem)
}

// configureWithoutClass is like configure, for a Gateway whose GatewayClass was deleted. Its restrictions
// and addresses may have come from the annotations of that class, so it keeps those of its LoadBalancer.
func (gr *Graph) configureWithoutClass(g *Gateway) *diagnostic.Problem {
	var closedProblem *diagnostic.Problem
	if len(g.Current.Spec.Ports) == 0 {
		closedProblem = diagnostic.Problemf(gwv1.GatewayReasonInvalidParameters, "GatewayClass %s does not exist; create it", g.spec.GatewayClassName)
	}

	ofClass := map[string]string{
		v1alpha1.AnnotationAddressPool:           strings.Join(g.Current.Spec.AddressPools, ","),
		v1alpha1.AnnotationSharingKey:            g.Current.Spec.SharingKey,
		v1alpha1.AnnotationSharingNamespaces:     strings.Join(g.Current.Spec.SharingNamespaces, ","),
		v1.AnnotationLoadBalancerSourceRangesKey: strings.Join(g.Current.Spec.SourceRanges, ","),
	}
	if len(g.spec.Addresses) == 0 {
		ofClass[v1alpha1.AnnotationAddresses] = strings.Join(g.Current.Spec.Addresses, ",")
	}
	annotations := g.annotations(ofClass)
	g.allAnnotations = annotations
	addressProblem := g.setAddresses(annotations)
	rangeProblem := g.setSourceRanges(annotations)

	var classProblem *diagnostic.Problem
	if request := lbclass.RequestOf(annotations); request.InternalBy() != "" {
		classProblem = gr.selectClass(g, request)
	} else {
		current := lbclass.CurrentOf(g.Current)
		g.Class = lbclass.Choice{Outcome: lbclass.Selected, Class: current.Class, Record: current.Record}
	}
	return diagnostic.First(g.checkParameters(), closedProblem, addressProblem, rangeProblem, classProblem)
}

// annotations merges those of the GatewayClass, the Gateway and its spec.infrastructure. The last wins.
func (g *Gateway) annotations(ofClass map[string]string) map[string]string {
	merged := labels.Merge(ofClass, g.GetAnnotations())
	if g.spec.Infrastructure != nil {
		for key, value := range g.spec.Infrastructure.Annotations {
			merged[string(key)] = string(value)
		}
	}
	return merged
}

// CheckGatewayClass returns why Fairlead cannot accept one of its classes, or nil.
func CheckGatewayClass(class *gwv1.GatewayClass) *diagnostic.Problem {
	if class.Spec.ParametersRef == nil {
		return checkReadable(gwv1.GatewayClassReasonInvalidParameters, KindGatewayClass, class)
	}
	return diagnostic.Problemf(gwv1.GatewayClassReasonInvalidParameters,
		"GatewayClass %s has spec.parametersRef, but Fairlead has no parameters; replace them with annotations and RoutePolicies", class.Name)
}

func (g *Gateway) checkParameters() *diagnostic.Problem {
	if g.spec.Infrastructure == nil || g.spec.Infrastructure.ParametersRef == nil {
		return nil
	}
	return diagnostic.Problemf(gwv1.GatewayReasonInvalidParameters,
		"spec.infrastructure.parametersRef is set, but Fairlead has no parameters; replace them with annotations and RoutePolicies")
}

// setSourceRanges limits the clients of a Gateway's LoadBalancer to the CIDRs in the source ranges annotation
// that Services also use. An invalid entry rejects the Gateway, because ignoring it could admit all clients.
func (g *Gateway) setSourceRanges(annotations map[string]string) *diagnostic.Problem {
	const key = v1.AnnotationLoadBalancerSourceRangesKey
	for text := range strings.FieldsSeq(strings.ReplaceAll(annotations[key], ",", " ")) {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return diagnostic.Problemf(gwv1.GatewayReasonInvalidParameters, "%q in the annotation %s is not a CIDR; correct it", text, key)
		}
		g.LoadBalancer.SourceRanges = append(g.LoadBalancer.SourceRanges, prefix.Masked().String())
	}
	return nil
}

func (gr *Graph) chooseClass(g *Gateway, request lbclass.Request) lbclass.Choice {
	var current lbclass.Current
	if g.Current != nil && g.Current.DeletionTimestamp == nil {
		current = lbclass.CurrentOf(g.Current)
	}
	settings := lbclass.Settings{Tenant: gr.defaults.Tenant(), Default: gr.defaults.Class(), Check: gr.defaults.CheckClass}
	return lbclass.Select(request, current, settings)
}

// selectClass selects the LoadBalancerClass, and returns why the Gateway cannot be served in any.
func (gr *Graph) selectClass(g *Gateway, request lbclass.Request) *diagnostic.Problem {
	request.Pinned = request.Pinned || len(g.LoadBalancer.Addresses)+len(g.LoadBalancer.AddressPools) > 0
	g.ClassRequest = &request
	g.Class = gr.chooseClass(g, request)

	problem := g.Class.Problem
	switch g.Class.Outcome {
	case lbclass.NoInternalClass:
		return diagnostic.Problemf(gwv1.GatewayReasonInvalidParameters, "the annotation %s requests an internal address, "+
			"and this cluster has no usable internal class; ask the hub administrator to configure one", request.InternalBy())
	case lbclass.Unusable:
		return WithReason(gwv1.GatewayReasonInvalidParameters, problem)
	case lbclass.Blocked:
		g.Warning = diagnostic.Problemf(problem.Reason, "%s. Meanwhile, the Gateway keeps the class %q", problem.Message, g.Class.Class)
	}
	return nil
}

// addListenerSet adds a ListenerSet, which contributes listeners to a Gateway, if that Gateway belongs to
// Fairlead. A set from a namespace that the Gateway does not allow is added without listeners, so that its
// status can report the refusal.
func (gr *Graph) addListenerSet(o *gwv1.ListenerSet) {
	ref := o.Spec.ParentRef
	owner := gr.findParent(o, gwv1.ParentReference{Group: ref.Group, Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name})
	if owner == nil || owner.Kind != KindGateway {
		return
	}
	g := owner.Gateway
	set := &Parent{Object: o, Kind: KindListenerSet, Gateway: g}
	g.ListenerSets = append(g.ListenerSets, set)
	gr.Parents[ObjectRef{KindListenerSet, keyOf(o)}] = set

	if !gr.allowsListenerSet(g, o.Namespace) {
		set.Rejected = diagnostic.Problemf(gwv1.ListenerSetReasonNotAllowed,
			"Gateway %s does not allow ListenerSets from this namespace; ask its owner to change spec.allowedListeners", keyOf(g))
		return
	}
	set.Rejected = checkReadable(gwv1.ListenerSetReasonInvalid, KindListenerSet, o)
	for _, entry := range o.Spec.Listeners {
		gr.addListener(set, gwv1.Listener(entry))
	}
}

func (gr *Graph) allowsListenerSet(g *Gateway, namespace string) bool {
	if g.spec.AllowedListeners == nil || g.spec.AllowedListeners.Namespaces == nil {
		return false
	}
	allowed := g.spec.AllowedListeners.Namespaces
	return gr.allowsNamespace(ptr.Deref(allowed.From, gwv1.NamespacesFromNone), allowed.Selector, g.GetNamespace(), namespace)
}

// PublishedAddresses returns spec.PublishedAddresses for the Gateway's LoadBalancer. A new LoadBalancer gets
// the IP addresses in the Gateway's status, so that one that was lost in a hub restore gets them back. An
// existing one keeps its value.
func (g *Gateway) PublishedAddresses() (addresses []string) {
	if g.Current != nil {
		return g.Current.Spec.PublishedAddresses
	}
	for _, address := range g.Status.Addresses {
		if ip, err := lbaddress.Parse(address.Value); err == nil { // Another implementation may have left a hostname.
			addresses = append(addresses, ip.String())
		}
	}
	return addresses[:min(len(addresses), lbaddress.MaxRequests)]
}

// WithReason returns problem with a reason of the specification. Nil and Pending stay as they are.
func WithReason[Reason ~string](reason Reason, problem *diagnostic.Problem) *diagnostic.Problem {
	if problem == nil || IsPending(problem) {
		return problem
	}
	return &diagnostic.Problem{Reason: string(reason), Message: problem.Message}
}

// IsPending reports whether problem, which may be nil, only waits for the hub.
func IsPending(problem *diagnostic.Problem) bool {
	return problem != nil && problem.Reason == ReasonPending
}

// ReasonPending is Gateway API's reason for a condition that is not decided yet.
const ReasonPending = "Pending"
